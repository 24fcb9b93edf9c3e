/** A step on a path, and the checks of the state that it reaches. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { handlerOf } from '../model-coverage.ts';
import { checkInvariants } from '../invariants.ts';
import { fieldsOf, type AnyModel } from '../model-paths.ts';
import { pinned, type Moment } from '../pinned.ts';
import { takeStep, type StepOptions, type TakenStep } from '../take-step.ts';
import { PRIVATE, isDoubtful, type Guess, type Part } from './invented.ts';
import { EndlessStep } from './watchdog.ts';

/** What is sent to the machine. The start is an `xstate.init` event with the input. */
export interface Stimulus {
  readonly event: AnyEventObject;
  /** The invented data: the event's `field`, or all its fields if there is no such one. */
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
  /** The invented values in `event`. */
  parts?: readonly Part[] | undefined;
  /** Whether the search has changed a value on the path to one that its type may rule out. */
  isDoubtful?: boolean | undefined;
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
  /** The types of the actions that XState would execute. */
  effects?: string;
  /** The identity of the state that it reaches. Only one visit with a key is continued. */
  key?: string;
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

export const isIgnored = ({ before, taken }: Visit): boolean =>
  before !== undefined && taken.length === 0;

/** The message of a failure, without the event that XState quotes in some. */
export const faultText = ({ fault }: Visit): string =>
  fault ? errorMessage(fault.error).replace(/\{"type":.*\}/, '') : '';

/** Failures with the same key count as one. */
export const faultKey = (visit: Visit): string =>
  visit.fault
    ? `${visit.taken[0]} ${faultText(visit)
        .slice(0, 1_000)
        .replace(/[\w$]+-\d+/g, '')}`
    : '';

/** Whether the path has an invented value that its type may rule out, such as null or a negative number. */
export const hasDoubtfulData = (visit: Visit): boolean =>
  pathTo(visit).some(({ parts }) => parts?.some(isDoubtful));

/** The values on the path that may be secrets, and those from the fields of the context that are `omitted`. */
export const secretsOf = (visit: Visit, omitted?: ReadonlySet<string>): unknown[] =>
  pathTo(visit)
    .flatMap(({ parts = [] }) => parts)
    .filter(
      ({ choice: { origin } }) => origin === PRIVATE || origin?.some((key) => omitted?.has(key)),
    )
    .map(({ value }) => value);

/** Up to `max` items for each key, in their order. */
export function firstOfEach<Item>(
  items: readonly Item[],
  max: number,
  key: (item: Item) => string,
): Item[] {
  const counts = new Map<string, number>();
  return items.filter((item) => {
    const name = key(item);
    return (counts.set(name, (counts.get(name) ?? 0) + 1).get(name) ?? 0) <= max;
  });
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

const isNaNField = ([, value]: readonly [string, unknown]): boolean => Number.isNaN(value);
