/** Takes single steps of a machine without effects, and checks the state that each one reaches. */
import { types } from 'node:util';
import type { AnyActor, AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { activeNodesOf, transitionsIn } from '../../../../supervisor/xstate/internals.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { isPromiseLogic } from '../explore/stubs.ts';
import { EndlessStep, handlerOf, inertScope } from '../model-coverage.ts';
import { checkInvariants } from '../invariants.ts';
import { fieldsOf, type AnyModel } from '../model-paths.ts';
import { pinned, type Moment } from '../pinned.ts';
import type { Guess, Guesser, Spied } from './guesser.ts';
import { learnFromAction, learnFromContext } from './shape.ts';
import { watched } from './watchdog.ts';

/** Watching a step costs more than taking it, so only the first steps with each event type and shape are watched. */
const WATCHED_MAX = 8;
export const INIT = 'xstate.init';

/** What is sent to the machine. The start is an `xstate.init` event with the input. */
export interface Stimulus {
  readonly event: AnyEventObject;
  /** Becomes the event's `field`, or the whole event if there is no such field. */
  readonly guess?: Guess;
  readonly field?: 'input' | 'output' | 'error';
  /** Selects other random numbers, and lets time pass before the step. */
  readonly chance?: number;
  /** Whether the event's type was made up for a wildcard. */
  readonly isInvented?: boolean;
}

/** A step, and through `before` the path that leads to it. */
export interface Visit {
  readonly before: Visit | undefined;
  readonly stimulus: Stimulus;
  readonly event: AnyEventObject;
  readonly moment: Moment;
  readonly depth: number;
  /** Undefined if the step threw. */
  state: AnyMachineSnapshot | undefined;
  /** The ids of the transitions. A step that throws lists the one that it was about to take. */
  readonly taken: string[];
  fault?: { readonly kind: 'exception' | 'NaN' | 'invariant' | 'stuck'; readonly error: unknown };
  /** An actor that the step looked up in its system, and that exists only in a real one. */
  missingActor?: string;
  hasSent?: boolean;
  /** Whether the step read the snapshot of a child, which a stub cannot provide. */
  readsChild?: boolean;
  /** The timers and invoked actors that have ended and not started again, by their event's subject. */
  readonly ended: Set<string>;
}

/** The id of the timer or the actor whose end an event announces. */
export const subjectOf = ({ type }: AnyEventObject): string[] =>
  /^xstate\.after\..*|(?<=^xstate\.(?:done|error)\.actor\.).*/s.exec(type) ?? [];

export function pathTo(visit: Visit): Visit[] {
  const path = [];
  for (let at: Visit | undefined = visit; at; at = at.before) path.push(at);
  return path.toReversed();
}

export class Steps {
  /** An estimate of the work so far. Unlike time, it is the same in every run. */
  cost = 0;
  readonly #machine: AnyStateMachine;
  readonly #model: AnyModel;
  readonly #guesser: Guesser;
  readonly #nowMs: number;
  readonly #counts = new Map<string, number>();
  /** An endless step is slow to find, so it stands for all later steps with its event type. */
  readonly #endless = new Map<string, Visit>();

  constructor(machine: AnyStateMachine, model: AnyModel, guesser: Guesser, nowMs: number) {
    this.#machine = machine;
    this.#model = model;
    this.#guesser = guesser;
    this.#nowMs = nowMs;
  }

  /** With `spied`, guesses are spies, and the step only serves to learn their shapes. */
  take(before: Visit | undefined, stimulus: Stimulus, spied?: Spied): Visit {
    const { guess, field, chance = 0 } = stimulus;
    const kind = `${stimulus.event.type} ${spied !== undefined}`;
    const endless = this.#endless.get(kind);
    if (endless) return endless;
    const value =
      guess && (spied ? this.#guesser.spy(guess, spied) : this.#guesser.build(guess).value);
    const filled = field ? { ...stimulus.event, [field]: value } : (value as AnyEventObject);
    const event = guess ? filled : stimulus.event;
    const depth = before ? before.depth + 1 : 0;
    const nowMs = (before?.moment.nowMs ?? this.#nowMs) + (chance && 10 ** (chance % 11));
    const moment = { nowMs, seed: depth + 1000 * chance };
    const ended = new Set([...(before?.ended ?? []), ...subjectOf(event)]);
    const visit: Visit = {
      before,
      stimulus,
      event,
      moment,
      depth,
      state: undefined,
      taken: [],
      ended,
    };
    const from = before?.state;
    const { size, restore } = protect(from?.context ?? this.#machine.config.context);
    const key = `${kind} ${guess?.shape.summary()}`;
    const count = this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1).get(key) ?? 0;
    const compute = () => this.#compute(visit, from, count <= WATCHED_MAX);
    pinned(moment, spied ? () => withClonableProxies(compute) : compute);
    if (before && visit.fault?.error instanceof EndlessStep) this.#endless.set(kind, visit);
    const { state } = visit;
    visit.state = restore(state);
    if (state && spied) learnFromContext(state.context, from?.context);
    this.cost +=
      1 + (from ? activeNodesOf(from).length : 0) / 12 + size / 30 + visit.taken.length / 3;
    return visit;
  }

  /** Takes one or more steps, and stops at the first that fails. */
  follow(from: Visit | undefined, stimuli: readonly Stimulus[]): Visit {
    let visit = from;
    for (const stimulus of stimuli) if (!visit?.fault) visit = this.take(visit, stimulus);
    return visit as Visit;
  }

  #compute(visit: Visit, from: AnyMachineSnapshot | undefined, isWatched: boolean): void {
    const { event, taken } = visit;
    const scope = inertScope(from, this.#model.id, (seen) => {
      if (seen.type === '@xstate.microstep') taken.push(...transitionsIn(seen).map(transitionIdOf));
    });
    scope.actionExecutor = ({ type, params }) => {
      if (type === 'xstate.sendTo') visit.hasSent = true;
      if (!type.startsWith('xstate.')) return;
      // Starting or stopping a timer or an actor makes its earlier end irrelevant.
      visit.ended.delete(Object(params).id ?? Object(params).sendId);
      learnFromAction(type, params as object);
    };
    const { get } = scope.system;
    scope.system.get = (id) => get(id) ?? void (visit.missingActor = String(id));
    const children = Object.values<AnyActor | undefined>(from?.children ?? {}).flatMap((child) =>
      child && !isPromiseLogic(child.logic) ? child : [],
    );
    for (const child of children)
      child.getSnapshot = () => {
        visit.readsChild = true;
        return Object.getPrototypeOf(child).getSnapshot.call(child);
      };

    let kind: NonNullable<Visit['fault']>['kind'] = 'exception';
    try {
      const step = (): AnyMachineSnapshot =>
        from
          ? this.#machine.transition(from, event, scope)
          : this.#machine.getInitialSnapshot(scope, event['input']);
      const state = isWatched ? watched(step) : step();
      if (!from && state.status === 'error') throw state.error;
      visit.state = state;
      if (state.status === 'error' || (from && taken.length === 0)) return;
      kind = 'NaN';
      const [path] = fieldsOf(state.context, 'context', 5, true).find(isNaNField) ?? [];
      if (path !== undefined) throw new Error(`${path} is NaN.`);
      kind = 'invariant';
      checkInvariants(state, this.#model);
    } catch (error) {
      visit.fault = { kind, error };
      if (from && taken.length === 0)
        taken.push(...handlerOf(from, event, error instanceof EndlessStep));
    }
    for (const child of children) Reflect.deleteProperty(child, 'getSnapshot');
  }
}

/**
 * A machine that changes its context in place must not change the states that share it. After a step,
 * `restore` undoes such changes to `shared`, and gives the new state its own copy.
 */
export function protect(shared: unknown) {
  const parts = partsOf(shared);
  const restore = (state: AnyMachineSnapshot | undefined): AnyMachineSnapshot | undefined => {
    const changed = [...parts].filter(([part, content]) => !isSame(contentOf(part), content));
    const own = state && changed.length > 0 ? { ...state, context: copyOf(state.context) } : state;
    for (const [part, content] of changed) fill(part, content);
    return own;
  };
  return { size: parts.size, restore };
}

/** The real `structuredClone` throws on a proxy, which would hide how the copy is used. */
export function withClonableProxies(run: () => unknown): void {
  const real = globalThis.structuredClone;
  globalThis.structuredClone = <Value>(value: Value): Value => {
    try {
      return real(value);
    } catch {
      return copyOf(value) as Value;
    }
  };
  try {
    run();
  } finally {
    globalThis.structuredClone = real;
  }
}

const isNaNField = ([, value]: readonly [string, unknown]): boolean => Number.isNaN(value);

type Content = readonly (readonly [unknown, unknown])[];

/** Larger contexts are only partly protected from changes in place. */
const PARTS_MAX = 2_000;
const CONTAINERS = new Set<unknown>([Object, Array, Map, Set].map(({ prototype }) => prototype));

const isContainer = (value: unknown): value is object =>
  typeof value === 'object' &&
  value !== null &&
  !types.isProxy(value) &&
  CONTAINERS.has(Object.getPrototypeOf(value));

const contentOf = (part: object): Content =>
  part instanceof Map || part instanceof Set ? [...part.entries()] : Object.entries(part);

const isSame = (a: Content, b: Content): boolean =>
  a.length === b.length &&
  a.every(([key, value], at) => key === b[at]?.[0] && Object.is(value, b[at]?.[1]));

/** The plain objects and collections in `value`, with what they hold now. */
export function partsOf(value: unknown, parts = new Map<object, Content>()): Map<object, Content> {
  if (!isContainer(value) || parts.has(value) || parts.size >= PARTS_MAX) return parts;
  const content = contentOf(value);
  parts.set(value, content);
  for (const [, item] of content) partsOf(item, parts);
  return parts;
}

function fill(part: object, content: Content): object {
  if (part instanceof Map || part instanceof Set) part.clear();
  else if (Array.isArray(part)) part.length = 0;
  else for (const key of Object.keys(part)) Reflect.deleteProperty(part, key);
  for (const [key, value] of content)
    if (part instanceof Map) part.set(key, value);
    else if (part instanceof Set) part.add(value);
    else Reflect.set(part, key as string, value);
  return part;
}

export function copyOf(whole: unknown): unknown {
  const parts = partsOf(whole);
  const copies = new Map<unknown, object>(
    parts.keys().map((part) => [part, new (Object.getPrototypeOf(part).constructor)()]),
  );
  for (const [part, content] of parts)
    fill(
      copies.get(part) as object,
      content.map(([key, value]) => [key, copies.get(value) ?? value]),
    );
  return copies.get(whole) ?? whole;
}
