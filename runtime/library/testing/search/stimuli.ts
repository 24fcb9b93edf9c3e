/** Lists what can be sent to a machine in a state: the user's samples, and invented data for the rest. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { effectName } from '../../charts/chart.ts';
import { eventsIn, isCrashing, type AnyModel } from '../model-paths.ts';
import { accepts, mayOccur } from '../start-with.ts';
import { INIT } from '../take-step.ts';
import { codeFor, constantsOf } from './constants.ts';
import type { Guess, Inventor } from './invented.ts';
import { subjectOf, type Stimulus, type Visit } from './steps.ts';

/** Each variant of an event multiplies the states. Twice as many are sent if they take new transitions. */
const VARIANTS_MAX = 10;

/** With `guess: false`, events that have no sample have only a type. */
export class Stimuli {
  /** The variants that are sent besides the usual data. */
  readonly offered = new Set<Guess>();
  readonly #start: Stimulus;
  readonly #events: readonly Stimulus[];
  readonly #model: AnyModel;
  readonly #inventor: Inventor | undefined;
  readonly #usual = new WeakMap<Visit, Stimulus[]>();
  readonly #results = new Map<string, Stimulus>();
  readonly #variants = new Map<unknown, Guess[]>();
  readonly #varied = new Map<Stimulus, Stimulus[]>();

  constructor(machine: AnyStateMachine, model: AnyModel, inventor: Inventor) {
    this.#model = model;
    this.#inventor = model.guess === false ? undefined : inventor;
    const start = { type: INIT, input: model.input };
    this.#start = 'input' in model ? { event: start } : this.#invent(start, '', 'input');

    const given = (model.samples ?? []) as readonly AnyEventObject[];
    const handlers = nodesOf(machine).flatMap(({ transitions }) => [...transitions]);
    const descriptors = [...handlers.map(([type]) => type), ...(model.startWith ?? [])].filter(
      (one) =>
        !model.onlySamples &&
        !one.startsWith('xstate.') &&
        !given.some(({ type }) => accepts(one, type) && one !== '*'),
    );
    // The code that handles a wildcard may name some of its events.
    const namedFor = (descriptor: string): string[] =>
      [...constantsOf(codeFor(machine, descriptor), machine).values].flatMap(([type, isSpelled]) =>
        isSpelled && typeof type === 'string' && accepts(descriptor, type) ? type : [],
      );
    const types = new Map<string, boolean>();
    for (const descriptor of new Set(descriptors)) {
      if (descriptor.endsWith('.*') && this.#inventor)
        for (const type of namedFor(descriptor)) types.set(type, false);
      types.set(descriptor.replace(/\*$/, 'other'), descriptor.endsWith('*'));
    }
    this.#events = [
      ...given.map((event) => ({ event })),
      ...[...types].map(([type, isInvented]) => ({ ...this.#invent({ type }, type), isInvented })),
    ];
  }

  /** Returns false if the event has enough variants. */
  offer(guess: Guess, isNeeded: boolean): boolean {
    const others = this.#variants.get(guess.root) ?? [];
    if (others.length >= VARIANTS_MAX * (isNeeded ? 2 : 1) || this.offered.has(guess)) return false;
    this.#variants.set(guess.root, [...others, guess]);
    this.offered.add(guess);
    return true;
  }

  /** Without `visit`, the starts. Leaves out the events for which no active state has a transition. */
  after(visit: Visit | undefined): Stimulus[] {
    const usual = visit ? this.#usualAfter(visit) : [this.#start];
    return usual.flatMap((one) => {
      const varied = this.#varied.get(one) ?? [one];
      for (const guess of this.#variants.get(one.guess?.root)?.slice(varied.length - 1) ?? [])
        this.#varied.set(one, (varied.push({ ...one, guess }), varied));
      return varied;
    });
  }

  /** Whether a stimulus from another path can occur after this step. */
  allows(visit: Visit, { event: { type } }: Stimulus): boolean {
    return this.#usualAfter(visit).some(({ event }) => event.type === type);
  }

  #usualAfter(visit: Visit): Stimulus[] {
    const { state, ended, awaited } = visit;
    if (state?.status !== 'active') return [];
    const usual =
      this.#usual.get(visit) ??
      this.#in(state, ended).filter(({ event }) => mayOccur(state, awaited, event.type));
    this.#usual.set(visit, usual);
    return usual;
  }

  #in(state: AnyMachineSnapshot, ended: ReadonlySet<string>): Stimulus[] {
    const descriptors = activeNodesOf(state).flatMap(({ transitions }) => [...transitions.keys()]);
    const own = eventsIn(state, { ...this.#model, input: undefined, samples: [] });
    if (this.#model.onlySamples && isCrashing(state)) return own.map((event) => ({ event }));
    const invoked = activeNodesOf(state).flatMap(({ invoke }) => invoke.map(({ id }) => id));
    const spawned = Object.keys(state.children)
      .filter((id) => !invoked.includes(id))
      .flatMap((actorId) =>
        ['done', 'error'].map((end) => ({ type: `xstate.${end}.actor.${actorId}`, actorId })),
      )
      .filter(({ type }) => descriptors.some((one) => one !== '*' && accepts(one, type)));
    return [
      ...this.#events.filter(({ event }) => descriptors.some((one) => accepts(one, event.type))),
      ...[...own, ...spawned]
        .filter((event) => !subjectOf(event).some((id) => ended.has(id)))
        .flatMap((event) => this.#resultsFor(state, event)),
    ];
  }

  #resultsFor(state: AnyMachineSnapshot, event: AnyEventObject): Stimulus | [] {
    const [, end] = /^xstate\.(done|error)\.actor\./.exec(event.type) ?? [];
    if (end === undefined || !this.#inventor) return { event };
    const [field, name] = [end === 'done' ? 'output' : 'error', actorNameOf(state, event)] as const;
    if (field in event && this.#model[`${field}s`]?.[name]) return { event };
    if (this.#events.some((one) => one.event.type === event.type)) return [];
    const key = `${event.type} ${name}`;
    const result =
      this.#results.get(key) ?? this.#invent({ ...event, [field]: undefined }, name, field);
    this.#results.set(key, result);
    return result;
  }

  #invent(event: AnyEventObject, name: string, field?: Stimulus['field']): Stimulus {
    const guess = this.#inventor?.guessFor(name, field);
    return { event, ...(guess && { guess }), ...(guess && field && { field }) };
  }
}

/** The name by which `outputs` and `errors` refer to the actor that sent `event`. */
export function actorNameOf(state: AnyMachineSnapshot, { actorId }: AnyEventObject): string {
  for (const node of activeNodesOf(state))
    for (const invoked of node.invoke)
      if (invoked.id === actorId) return effectName(invoked) ?? node.key;
  return String(actorId);
}
