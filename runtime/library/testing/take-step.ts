/**
 * Takes one step of a machine without effects. The search, the behaviour file and the stepper all use it, so they
 * agree on what the machine sees: a parent, a system that has only its own children, ids, time and randomness.
 */
import { types } from 'node:util';
import {
  createEmptyActor,
  type AnyActor,
  type AnyActorRef,
  type AnyActorScope,
  type AnyEventObject,
  type AnyMachineSnapshot,
  type AnyStateMachine,
  type InspectionEvent,
} from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { isPromiseLogic } from '../../../supervisor/calls/call-policy.ts';
import {
  setIdGenerator,
  setInspector,
  setParent,
  snapshotOf,
  transitionsIn,
  unregister,
} from '../../../supervisor/xstate/internals.ts';
import { internals } from '../../../supervisor/xstate/shape.ts';
import { transitionIdOf } from '../charts/chart.ts';
import { protect } from './in-place.ts';
import { pinned, type Moment } from './pinned.ts';
import { EndlessStep, MICROSTEPS_MAX, watched } from './search/watchdog.ts';

/** The type of the event that starts a machine. Its field `input` is the input. */
export const INIT = 'xstate.init';
/** Each step has its own `self`, but they all stand for one actor. */
export const SESSION_ID = 'x:0';

/** An action that XState would execute. A message to the parent goes to an actor with the id `parent`. */
export type Effect = Parameters<AnyActorScope['actionExecutor']>[0] & {
  /** For a message to an actor that `system.get` did not find, the path that was looked up. `params.to` is then undefined. */
  readonly absentTarget?: string;
};

export interface StepOptions {
  readonly moment: Moment;
  /** What the machine reads as `self.id` and `self.sessionId`. */
  readonly id?: string | undefined;
  readonly sessionId?: string | undefined;
  /** Interrupts a function of the machine that never returns. That costs more than most steps. */
  readonly isWatched?: boolean;
  /** Called first, and again if a watched step starts over because the computer was busy. */
  readonly onBegin?: () => void;
  /** Called with the id of each transition, before XState selects the next ones. */
  readonly onTaken?: (id: string) => void;
  readonly onEffect?: (effect: Effect) => void;
  /** Called last, at the step's moment and before its changes in place are undone. If it throws, so has the step. */
  readonly onEnd?: (state: AnyMachineSnapshot, step: TakenStep) => void;
}

export interface TakenStep {
  /** Undefined if the machine threw. */
  state: AnyMachineSnapshot | undefined;
  /** The ids of the transitions that were completed. */
  readonly taken: string[];
  readonly effects: Effect[];
  /** The events that a guard or an `assign` has passed to `self.send`. */
  readonly sentToSelf: AnyEventObject[];
  thrown: { readonly error: unknown } | undefined;
  /** The last path for which `system.get` found no actor. */
  missingActor: string | undefined;
  /** Whether the step read the snapshot of a child that is no promise. Such a child never runs here. */
  readsChild: boolean;
  /** The field of the context that the step changed in place. That change has been undone. */
  mutated: string | undefined;
  /** The number of objects in the context before the step. */
  size: number;
}

/** What the steps up to a state have left behind. */
interface Past {
  /** The number of actors so far. XState's own counter depends on what else the process has run. */
  actors: number;
  /** The paths of the absent actors whose refs the context may hold. */
  stored: readonly string[];
}

const pasts = new WeakMap<AnyMachineSnapshot, Past>();
const PARENT = Object.assign(createEmptyActor(), { id: 'parent', send: nothing });
const ABSENT = {};
let running: TakenStep | undefined;

function nothing(): void {}

/** Without `from`, the step is the start, and `event` has the type `INIT`. It never throws. */
export function takeStep(
  machine: AnyStateMachine,
  from: AnyMachineSnapshot | undefined,
  event: AnyEventObject,
  options: StepOptions,
  /** For a second attempt, the numbers of the lookups that `forwardTo` makes. */
  forwarded: readonly number[] = [],
): TakenStep {
  const step: TakenStep = {
    state: undefined,
    taken: [],
    effects: [],
    sentToSelf: [],
    thrown: undefined,
    missingActor: undefined,
    readsChild: false,
    mutated: undefined,
    size: 0,
  };
  const past: Past = { actors: 0, stored: [] };
  let lookups: Lookups | undefined;
  const run = (): void => {
    step.taken.length = step.effects.length = step.sentToSelf.length = 0;
    Object.assign(past, from && pasts.get(from));
    options.onBegin?.();

    lookups = new Lookups(past, forwarded);
    const scope = scopeFor(step, past, lookups, from, event, options);
    const state: AnyMachineSnapshot = from
      ? machine.transition(from, event, scope)
      : machine.getInitialSnapshot(scope, event['input']);
    // Older versions of XState throw the error of a start, and newer ones return it.
    if (!from && state.status === 'error') throw state.error;
    step.state = state;
    lookups.nextAction();
    options.onEnd?.(state, step);
  };

  const shared = protect(from ? from.context : machine.config.context, event);
  const outer = running;
  running = step;
  try {
    pinned(options.moment, options.isWatched ? () => watched(run) : run);
  } catch (error) {
    step.thrown = { error };
  }
  running = outer;

  step.state = shared.restore(step.state);
  // Only the development build of XState refuses this. The next attempt gives that lookup a target.
  const last = lookups?.count ?? 0;
  const isRefused =
    step.thrown && /forward event to undefined/.test(errorMessage(step.thrown.error));
  if (isRefused && last > 0 && !forwarded.includes(last))
    return takeStep(machine, from, event, options, [...forwarded, last]);

  step.missingActor = lookups?.last;
  step.mutated = shared.changedField;
  step.size = shared.size;
  if (step.state && step.state !== from) pasts.set(step.state, past);
  return step;
}

/** The calls of `system.get` that find no actor, from which the target of a message follows. */
class Lookups {
  count = 0;
  last: string | undefined;
  readonly #past: Past;
  readonly #forwarded: readonly number[];
  /** The paths of the latest action that has any, and whether that is the current action. */
  #paths: string[] = [];
  #isCurrent = false;

  constructor(past: Past, forwarded: readonly number[]) {
    this.#past = past;
    this.#forwarded = forwarded;
  }

  /** Returns whether `forwardTo` makes this lookup. */
  add(path: string): boolean {
    if (!this.#isCurrent) this.#paths = [];
    this.#isCurrent = true;
    this.#paths.push((this.last = path));
    return this.#forwarded.includes(++this.count);
  }

  nextAction(): void {
    if (this.#isCurrent) this.#past.stored = [...new Set([...this.#past.stored, ...this.#paths])];
    this.#isCurrent = false;
  }

  /** Empty if the machine has looked up no absent actor. */
  target(): string {
    // An action computes its target last.
    if (this.#isCurrent) return this.#paths.splice(0).at(-1) ?? '';
    // `enqueueActions` looks up all its targets first, and `assign` may have stored one in an earlier step.
    if (this.#paths.length > 1) return this.#paths.shift() ?? '';
    return this.#paths[0] ?? this.#past.stored.join(' or ');
  }
}

function scopeFor(
  step: TakenStep,
  past: Past,
  lookups: Lookups,
  from: AnyMachineSnapshot | undefined,
  event: AnyEventObject,
  { id = 'actor', sessionId = SESSION_ID, onTaken, onEffect }: StepOptions,
): AnyActorScope {
  const self = setParent(Object.assign(createEmptyActor(), { id, sessionId }), PARENT);
  if (from) self.getSnapshot = () => from;
  self.send = (sent) => void running?.sentToSelf.push(sent);
  setIdGenerator(internals(self), () => `x:${++past.actors}`);
  observeStep(self, (seen) => {
    if (seen.type !== '@xstate.microstep') return;
    for (const transition of transitionsIn(seen).map(transitionIdOf)) {
      step.taken.push(transition);
      onTaken?.(transition);
    }
  });

  const { system } = self;
  const spawned = system.get;
  /** The children that have left the system. One that reports its end has done so already. */
  const stopped: unknown[] = /^xstate\.(done|error)\.actor\./.test(event.type)
    ? [from?.children[event['actorId']]]
    : [];
  system.get = (path) =>
    spawned(path) ??
    descendantsOf(from, stopped).find(({ systemId }) => systemId === path) ??
    (lookups.add(String(path)) ? ABSENT : undefined);

  const stop = (child: AnyActor): void => {
    for (const one of [child, ...descendantsOf(snapshotOf(child), stopped)])
      if (one.system === system) unregister(internals(one));
    stopped.push(child);
  };

  // `sendTo` replaces an undefined target with `self`. The only trace of that is a second read of `self`, after
  // the reads of `self` and `system` with which XState prepares every action.
  let isSelfLast = false;
  const actionExecutor = (action: Effect): void => {
    const params = Object(action.params);
    // A proxy is invented data, which must not learn the fields that are read here.
    if (action.type === 'xstate.stopChild' && !types.isProxy(params)) stop(params);

    const hasNoTarget =
      action.type === 'xstate.sendTo' &&
      (params.to === ABSENT || (isSelfLast && params.targetId === undefined));
    const absentTarget = hasNoTarget && lookups.target();
    const effect = absentTarget
      ? { ...action, params: { ...params, to: undefined }, absentTarget }
      : action;
    step.effects.push(effect);
    onEffect?.(effect);
  };

  return {
    get self() {
      isSelfLast = true;
      return self;
    },
    get system() {
      isSelfLast = false;
      lookups.nextAction();
      return system;
    },
    id,
    sessionId,
    logger: nothing,
    defer: nothing,
    emit: nothing,
    stopChild: nothing,
    actionExecutor,
  };
}

function descendantsOf(state: object | undefined, stopped: readonly unknown[]): AnyActor[] {
  const children = Object.values<AnyActor | undefined>(Object(state).children ?? {});
  return children.flatMap((child) =>
    child && !stopped.includes(child) && snapshotOf(child).status === 'active'
      ? [child, ...descendantsOf(snapshotOf(child), stopped)]
      : [],
  );
}

/** Makes a new child tell a later step that it reads the child's snapshot. */
function reportReads(child: AnyActor, creator: TakenStep): void {
  const { getSnapshot } = Object.getPrototypeOf(child) as AnyActor;
  const value = (): unknown => {
    if (running && running !== creator) running.readsChild = true;
    return getSnapshot.call(child);
  };
  Object.defineProperty(child, 'getSnapshot', { value, configurable: true, writable: true });
}

/** Reports what `self` does in its next step, and throws `EndlessStep` in one that does not end. */
function observeStep(self: AnyActorRef, inspect: (seen: InspectionEvent) => void): void {
  let microsteps = 0;
  setInspector(self.system, (seen) => {
    if (seen.type === '@xstate.microstep' && ++microsteps > MICROSTEPS_MAX) {
      const { machine, value } = seen.snapshot as AnyMachineSnapshot;
      if (machine.config.options?.maxIterations === undefined)
        throw new EndlessStep(
          `after ${MICROSTEPS_MAX} eventless transitions or raised events, the machine is in ${JSON.stringify(value)}. ` +
            "Break the loop, or set the machine's `options.maxIterations` if the loop is finite.",
        );
    }
    const actor = seen.actorRef as AnyActor;
    if (seen.type === '@xstate.actor' && running && !isPromiseLogic(actor.logic))
      reportReads(actor, running);
    // A child machine reports the steps of its own start to the same system.
    if (actor === self) inspect(seen);
  });
}
