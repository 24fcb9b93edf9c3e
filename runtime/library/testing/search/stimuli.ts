/** Lists what can be sent to a machine in a state: the user's samples, and guesses for the rest. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { effectName } from '../../charts/chart.ts';
import { eventsIn, isCrashing, type AnyModel } from '../model-paths.ts';
import { accepts } from '../start-with.ts';
import type { Guesser } from './guesser.ts';
import type { SourceText } from './source-text.ts';
import { INIT, subjectOf, type Stimulus } from './steps.ts';

/** The stimuli for one search. Without `guesser`, events that have no sample have only a type. */
export class Stimuli {
  readonly starts: readonly Stimulus[];
  readonly #events: readonly Stimulus[];
  readonly #results = new Map<string, Stimulus[]>();
  readonly #model: AnyModel;
  readonly #guesser: Guesser | undefined;

  constructor(machine: AnyStateMachine, model: AnyModel, source: SourceText, guesser?: Guesser) {
    this.#model = model;
    this.#guesser = guesser;
    const event = { type: INIT, input: model.input };
    const inputs = 'input' in model ? undefined : guesser?.samples('input', '');
    this.starts = inputs?.map((guess) => ({ event, guess, field: 'input' })) ?? [{ event }];
    const given = (model.samples ?? []) as readonly AnyEventObject[];
    const descriptors = nodesOf(machine)
      .flatMap(({ transitions }) => [...transitions.keys()])
      .concat(model.startWith ?? [])
      .filter(
        (one) =>
          !model.onlySamples &&
          !one.startsWith('xstate.') &&
          !given.some(({ type }) => accepts(one, type) && one !== '*'),
      );
    const written = source
      .find(String.raw`\btype\s*[!=]==?\s*['"]([^'"]+)|\bcase ['"]([^'"]+)`)
      .flat();
    const guessed = [...new Set(descriptors)].flatMap((descriptor): Stimulus[] => {
      const isInvented = descriptor.endsWith('*');
      const matching = written.filter(
        (type) => type && descriptor !== '*' && accepts(descriptor, type),
      );
      const types = isInvented
        ? [...new Set(matching), descriptor.replace('*', 'other')]
        : [descriptor];
      return types.flatMap((type) => {
        const bare = { event: { type }, isInvented: isInvented && !matching.includes(type) };
        return guesser?.samples('event', type).map((guess) => ({ ...bare, guess })) ?? [bare];
      });
    });
    this.#events = [...given.map((one) => ({ event: one })), ...guessed];
  }

  /** Leaves out the events for which no active state has a transition. */
  in(state: AnyMachineSnapshot, ended: ReadonlySet<string>): Stimulus[] {
    if (state.status !== 'active') return [];
    const descriptors = activeNodesOf(state).flatMap(({ transitions }) => [...transitions.keys()]);
    const own = eventsIn(state, { ...this.#model, input: undefined, samples: [] });
    if (this.#model.onlySamples && isCrashing(state)) return own.map((event) => ({ event }));
    const invoked = activeNodesOf(state).flatMap(({ invoke }) => invoke.map(({ id }) => id));
    const spawned = Object.keys(state.children)
      .filter((id) => !invoked.includes(id))
      .flatMap((actorId) =>
        ['done', 'error'].map((end) => ({ type: `xstate.${end}.actor.${actorId}`, actorId })),
      )
      .filter(({ type }) => descriptors.includes(type));
    return [
      ...this.#events.filter(({ event }) => descriptors.some((one) => accepts(one, event.type))),
      ...[...own, ...spawned]
        .filter((event) => !subjectOf(event).some((id) => ended.has(id)))
        .flatMap((event) => this.#resultsFor(state, event)),
    ];
  }

  #resultsFor(state: AnyMachineSnapshot, event: AnyEventObject): Stimulus[] {
    const [, end] = /^xstate\.(done|error)\.actor\./.exec(event.type) ?? [];
    if (end === undefined || !this.#guesser) return [{ event }];
    const [field, name] = [end === 'done' ? 'output' : 'error', actorNameOf(state, event)] as const;
    const isSampled = this.#events.some((one) => one.event.type === event.type);
    if (field in event && this.#model[`${field}s`]?.[name]) return [{ event }];
    const key = `${event.type} ${name}`;
    const results =
      this.#results.get(key) ??
      this.#guesser.samples(field, name).map((guess) => ({ event, guess, field }));
    this.#results.set(key, results);
    return isSampled ? [] : results;
  }
}

/** The name by which `outputs` and `errors` refer to the actor that sent `event`. */
export function actorNameOf(state: AnyMachineSnapshot, { actorId }: AnyEventObject): string {
  for (const node of activeNodesOf(state))
    for (const invoked of node.invoke)
      if (invoked.id === actorId) return effectName(invoked) ?? node.key;
  return String(actorId);
}
