/** Takes single steps of a machine without effects, and checks the state that each one reaches. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { copyOf } from '../in-place.ts';
import { handlerOf } from '../model-coverage.ts';
import { checkInvariants } from '../invariants.ts';
import { fieldsOf, type AnyModel } from '../model-paths.ts';
import { pinned, type Moment } from '../pinned.ts';
import { awaitedAfter, mayOccur } from '../start-with.ts';
import { takeStep, type StepOptions, type TakenStep } from '../take-step.ts';
import type { Guess, Guesser, Spied } from './guesser.ts';
import { learnFromAction, learnFromContext } from './shape.ts';
import { EndlessStep } from './watchdog.ts';

/** Watching a step costs more than taking it, so only the first steps with each event type and shape are watched. */
const WATCHED_MAX = 8;
export { INIT } from '../take-step.ts';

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
  /** The field of the context that the step changed in place. */
  mutated?: string | undefined;
  /** The events of `startWith` that the path has yet to take after this step. */
  awaited?: readonly string[] | undefined;
  /** For a failure, the last step of the same failure under `createActor`. */
  real?: Visit;
  /** In a replay, the custom actions and the children other than promises that the step left out. */
  omitted?: readonly string[];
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

  /**
   * With `spied`, guesses are spies, and the step only serves to learn their shapes. Returns `before`
   * if `startWith` rules the step out.
   */
  take(before: Visit | undefined, stimulus: Stimulus, spied?: Spied): Visit {
    if (before?.state && !mayOccur(before.state, before.awaited, stimulus.event.type))
      return before;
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
    const visit = newVisit(before, stimulus, event, moment);
    const from = before?.state;
    const key = `${kind} ${guess?.shape.summary()}`;
    const count = this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1).get(key) ?? 0;
    const compute = () => this.#compute(visit, count <= WATCHED_MAX, spied !== undefined);
    if (spied) withClonableProxies(compute);
    else compute();
    if (before && visit.fault?.error instanceof EndlessStep) this.#endless.set(kind, visit);
    const awaited = before ? before.awaited : this.#model.startWith;
    visit.awaited = visit.taken.length > 0 ? awaitedAfter(awaited, event.type) : awaited;
    if (visit.state && spied) learnFromContext(visit.state.context, from?.context);
    return visit;
  }

  /** Takes one or more steps, and stops at the first that fails. */
  follow(from: Visit | undefined, stimuli: readonly Stimulus[]): Visit {
    let visit = from;
    for (const stimulus of stimuli) if (!visit?.fault) visit = this.take(visit, stimulus);
    return visit as Visit;
  }

  #compute(visit: Visit, isWatched: boolean, isSpied: boolean): void {
    const from = visit.before?.state;
    const step = runStep(this.#machine, this.#model, visit, { isWatched });
    if (!isSpied) visit.mutated = step.mutated;
    for (const { type, params } of step.effects)
      if (type.startsWith('xstate.')) learnFromAction(type, params as object);
    this.cost +=
      1 + (from ? activeNodesOf(from).length : 0) / 12 + step.size / 30 + visit.taken.length / 3;
  }
}

/** A step that has yet to run. */
export function newVisit(
  before: Visit | undefined,
  stimulus: Stimulus,
  event: AnyEventObject,
  moment: Moment,
): Visit {
  const depth = before ? before.depth + 1 : 0;
  const ended = new Set([...(before?.ended ?? []), ...subjectOf(event)]);
  return { before, stimulus, event, moment, depth, state: undefined, taken: [], ended };
}

/** Takes the step of a new visit. Sets its state, and its fault if it throws or the state is wrong. */
export function runStep(
  machine: AnyStateMachine,
  model: AnyModel,
  visit: Visit,
  options: Pick<StepOptions, 'isWatched' | 'onBegin' | 'onTaken'>,
): TakenStep {
  const { before, event, moment } = visit;
  const step = takeStep(machine, before?.state, event, {
    ...options,
    moment,
    id: model.id,
    onEnd: (state, { taken }) => checkState(visit, state, taken, model),
  });

  visit.state = step.state;
  visit.taken.push(...step.taken);
  if (step.thrown) pinned(moment, () => fail(visit, step.thrown?.error));
  if (step.missingActor !== undefined) visit.missingActor = step.missingActor;
  if (step.readsChild) visit.readsChild = true;

  for (const { type, params } of step.effects) {
    if (type === 'xstate.sendTo') visit.hasSent = true;
    // Starting or stopping a timer or an actor makes its earlier end irrelevant.
    if (type.startsWith('xstate.')) visit.ended.delete(Object(params).id ?? Object(params).sendId);
  }
  return step;
}

function checkState(visit: Visit, state: AnyMachineSnapshot, taken: string[], model: AnyModel) {
  if (state.status === 'error' || (visit.before && taken.length === 0)) return;
  let kind: NonNullable<Visit['fault']>['kind'] = 'NaN';
  try {
    const [path] = fieldsOf(state.context, 'context', 5, true).find(isNaNField) ?? [];
    if (path !== undefined) throw new Error(`${path} is NaN.`);
    kind = 'invariant';
    checkInvariants(state, model);
  } catch (error) {
    visit.fault = { kind, error };
  }
}

function fail(visit: Visit, error: unknown): void {
  const { event, taken, before } = visit;
  visit.fault = { kind: 'exception', error };
  if (before?.state && taken.length === 0)
    taken.push(...handlerOf(before.state, event, error instanceof EndlessStep));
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
