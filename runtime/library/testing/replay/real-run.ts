/**
 * Runs a machine under XState's `createActor`, on a clock that its caller moves. Timers and the messages that
 * the machine sends to itself are real. Custom actions and other actors do not run, because they have effects.
 */
import {
  createActor,
  type AnyActor,
  type AnyActorLogic,
  type AnyActorScope,
  type AnyEventObject,
  type AnyMachineSnapshot,
  type AnyStateMachine,
} from 'xstate';
import { REPLY_BUILDERS } from '../../../../supervisor/reply.ts';
import { setSnapshot, snapshotOf } from '../../../../supervisor/xstate/internals.ts';
import { internals } from '../../../../supervisor/xstate/shape.ts';
import { actorName } from '../behaviour/values.ts';
import { isPromiseLogic } from '../explore/stubs.ts';
import { keyOf, type AnyModel } from '../model-paths.ts';
import { pinned } from '../pinned.ts';
import { newVisit, runStep, type Visit } from '../search/steps.ts';
import { EndlessStep } from '../search/watchdog.ts';
import { SESSION_ID, type Effect } from '../take-step.ts';

/** Enough for a timer of a second to fire until one of two hours does. It takes under a second. */
const STEPS_MAX = 10_000;
/** Watching for an endless function costs more than a step, so only the first steps that no search has taken are watched. */
const WATCHED_MAX = 20;

export type PlannedStep = Pick<Visit, 'event' | 'stimulus' | 'moment' | 'fault'>;

export interface Goal {
  /** Recognizes the step that ends the run. */
  isWanted(visit: Visit): boolean;
  /** Whether a message that the machine sends to itself counts as the next step, even if its data differs. */
  readonly ignoresData?: boolean;
}

export const isTimeout = ({ event }: PlannedStep): boolean =>
  event.type.startsWith('xstate.after.');

/** A message that a machine sends with `sendTo`, `sendParent`, `forwardTo` or `reply`. */
export interface SentMessage {
  /** The path passed to `system.get`, the id of a child or another actor ref, or `parent`. */
  readonly to: string;
  readonly event: AnyEventObject;
}

interface Delayed {
  readonly type: string;
  readonly event: AnyEventObject;
  readonly id: string | undefined;
  /** The recipient, unless it is the machine itself. */
  readonly to: string | undefined;
  readonly delayMs: number;
  readonly dueMs: number;
}

export type Timer = Delayed & { readonly fire: () => void };

interface RunOptions extends Partial<Goal> {
  /** Whether to list the messages for other actors in `sent`, and to set timers for the delayed ones. */
  readonly checkSent?: boolean | undefined;
  /** Whether the path alone decides the steps. It can then end any child, and messages to the machine itself are only listed. */
  readonly obeysPath?: boolean;
  /** A run to continue in place of a path's start. That run stays as it is. */
  readonly from?: RealRun | undefined;
}

export class RealRun {
  /** The running timers, in the order in which they were set. */
  readonly timers = new Set<Timer>();
  readonly sent: SentMessage[] = [];
  nowMs: number;
  last: Visit | undefined;
  /** The first step that `isWanted`, which ends the run. */
  wanted: Visit | undefined;
  /** The position in the path of the step after the last one that was taken. */
  next = 0;
  /** Why the run may differ from one in production. */
  doubt: string | undefined;
  readonly #actor: AnyActor;
  readonly #model: AnyModel;
  readonly #machine: AnyStateMachine;
  readonly #path: readonly PlannedStep[];
  readonly #options: RunOptions;
  readonly #startMs: number;
  /** What XState is about to set a timer for. */
  #delayed: Delayed | undefined;
  #planned: PlannedStep | undefined;
  #isComputing = false;

  constructor(
    machine: AnyStateMachine,
    model: AnyModel,
    path: readonly PlannedStep[],
    options: RunOptions = {},
  ) {
    const [start, { from }] = [path[0] as PlannedStep, options];
    this.#machine = machine;
    this.#path = path;
    this.#model = model;
    this.#options = options;
    this.#planned = start;
    this.#startMs = from ? from.#startMs : start.moment.nowMs;
    this.nowMs = from?.nowMs ?? 0;
    this.last = from?.last;

    const logic: AnyActorLogic = {
      getInitialSnapshot: (scope) => {
        for (const timer of from?.timers ?? []) this.#schedule(timer, scope);
        return this.last?.state ?? this.#step(start.event, scope);
      },
      transition: (_, event, scope) => this.#step(event, scope),
      getPersistedSnapshot: (state) => state,
    };
    const clock = {
      setTimeout: (deliver: () => void): Timer => {
        const { to, event } = this.#delayed as Delayed;
        const fire = to === undefined ? deliver : () => void this.sent.push({ to, event });
        const timer = { ...(this.#delayed as Delayed), fire };
        this.timers.add(timer);
        return timer;
      },
      clearTimeout: (timer: Timer) => void this.timers.delete(timer),
    };
    this.#actor = createActor(logic, { clock });
    // The last visit has the error.
    this.#actor.subscribe({ error() {} });
    this.#actor.start();
  }

  get isOver(): boolean {
    return this.wanted !== undefined || this.#actor.getSnapshot().status !== 'active';
  }

  fire(timer: Timer, planned?: PlannedStep): void {
    this.#planned = planned;
    this.timers.delete(timer);
    this.nowMs = Math.max(this.nowMs, timer.dueMs);
    timer.fire();
  }

  /** Returns false for the event of a child that is not running. */
  send(planned: PlannedStep): boolean {
    const { type, output, error } = planned.event;
    const [, what, id] = /^xstate\.(done|error|snapshot)\.(?:actor\.)?(.*)/s.exec(type) ?? [];
    const { state, ended } = this.last as Visit;
    const children: Record<string, AnyActor | undefined> = state?.children ?? {};
    if (id !== undefined && (!(id in children) || ended.has(id)) && !this.#options.obeysPath)
      return false;

    const child = id === undefined ? undefined : children[id];
    if (child) this.#doubtReadsOf(child);
    if (child && what !== 'snapshot')
      setSnapshot(internals(child), { ...snapshotOf(child), status: what, output, error } as never);
    this.#planned = planned;
    this.#actor.send(planned.event);
    return true;
  }

  /** A child that does not run keeps its first snapshot, although it would have changed by now. */
  #doubtReadsOf(child: AnyActor): void {
    if (isPromiseLogic(child.logic)) return;
    child.getSnapshot = () => {
      if (this.#isComputing)
        this.doubt ??= `the machine reads its child ${child.id}, which does not run`;
      return snapshotOf(child);
    };
  }

  /** The next step of the path, if the machine has sent its event without being asked. */
  #sentByItself(event: AnyEventObject): PlannedStep | undefined {
    const step = this.#path[this.next];
    if (step?.event.type !== event.type || isTimeout(step)) return undefined;
    return this.#options.ignoresData || keyOf(step.event) === keyOf(event) ? step : undefined;
  }

  /** A promise is not listed, because a path says how it ends. */
  #omitted({ type, params, exec }: Effect): string | [] {
    if (type === 'xstate.spawnChild') {
      const { actorRef } = Object(params);
      return actorRef && !isPromiseLogic(actorRef.logic) ? `the actor ${actorName(actorRef)}` : [];
    }
    if (type.startsWith('xstate.')) return [];
    const isInline = exec && this.#machine.implementations.actions[type] !== exec;
    return isInline ? 'an inline action' : `the action ${type}`;
  }

  #step(event: AnyEventObject, scope: AnyActorScope): AnyMachineSnapshot {
    const before = this.last;
    const depth = before ? before.depth + 1 : 0;
    const planned = this.#planned ?? this.#sentByItself(event);
    this.#planned = undefined;
    if (planned) this.next = this.#path.indexOf(planned, this.next) + 1;
    if (depth > STEPS_MAX) this.doubt ??= `the path has over ${STEPS_MAX} steps`;
    if (depth > STEPS_MAX || this.wanted) throw new Error('The replay is over.');

    const moment = {
      nowMs: this.#startMs + Math.floor(this.nowMs),
      seed: planned?.moment.seed ?? -depth,
    };
    const stimulus = planned?.stimulus ?? { event };
    const visit = newVisit(before, stimulus, event, moment);
    const isWatched = planned ? planned.fault?.error instanceof EndlessStep : depth <= WATCHED_MAX;
    this.#isComputing = true;
    const { effects, sentToSelf } = runStep(this.#machine, this.#model, visit, { isWatched });
    this.#isComputing = false;

    // Each step has its own system, which does not refuse the id of an earlier child.
    const ids = Object.values<AnyActor | undefined>(visit.state?.children ?? {}).flatMap((child) =>
      child?.systemId && snapshotOf(child).status === 'active' ? child.systemId : [],
    );
    const twice = ids.find((id, at) => ids.indexOf(id) < at);
    if (twice)
      this.doubt ??= `${event.type} starts a second actor with the system id ${twice}, which XState refuses`;

    this.last = visit;
    visit.omitted = effects.flatMap((effect) => this.#omitted(effect));
    if (this.#options.isWanted?.(visit)) this.wanted = visit;
    if (!visit.state) throw visit.fault?.error;

    for (const sent of this.#options.obeysPath ? [] : sentToSelf) scope.self.send(sent);
    for (const effect of effects) this.#perform(effect, scope, visit);
    return visit.state;
  }

  #perform(effect: Effect, scope: AnyActorScope, { state, moment }: Visit): void {
    const { type, params, info, exec, absentTarget } = effect;
    const { to: actor, event, delay, id, sendId } = Object(params);
    const { checkSent, obeysPath } = this.#options;
    const reply = checkSent && exec && REPLY_BUILDERS.get(exec);
    const { replyTo } = Object(info.event);
    if (reply && typeof replyTo === 'string')
      this.sent.push({ to: replyTo, event: pinned(moment, () => reply(info as never)) });
    if (type === 'xstate.cancel')
      scope.defer(() => scope.system.scheduler.cancel(scope.self, sendId));
    if (type !== 'xstate.raise' && type !== 'xstate.sendTo') return;

    if (actor && state?.children[actor.id] === actor) this.#doubtReadsOf(actor);
    const isOwn = type === 'xstate.raise' || (actor?.sessionId === SESSION_ID && !obeysPath);
    if (!isOwn && !checkSent) return;

    const to = isOwn ? undefined : String(absentTarget ?? actor?.id);
    const delayMs = Math.max(0, delay) || 0;
    const dueMs = this.nowMs + delayMs;
    if (typeof delay === 'number')
      this.#schedule({ type: event.type, event, id, to, delayMs, dueMs }, scope);
    else if (to !== undefined) this.sent.push({ to, event });
    else if (type === 'xstate.sendTo') scope.defer(() => scope.self.send(event));
  }

  #schedule(delayed: Delayed, { self, system, defer }: AnyActorScope): void {
    defer(() => {
      this.#delayed = delayed;
      system.scheduler.schedule(self, self, delayed.event, delayed.delayMs, delayed.id);
    });
  }
}
