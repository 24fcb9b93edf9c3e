/**
 * Manages one slot of an app on one agent. Decides which instance serves, when a candidate replaces
 * it, and what happens when an instance exits: a restart with backoff, or a report that makes the
 * rollout roll back. A slot has at most one active instance, plus either a candidate or the
 * instance that was just replaced. Retiring instances are only tracked until they exit.
 *
 * `mesh.stop` detaches and leaves the instances running for the next runtime to adopt; a null
 * assignment stops them.
 * Source: the per-agent, per-app state machine in the workload flows (idle, launching, ready,
 * draining, stopped). Bound by `actors/workload/agent.actor.ts`.
 */
import { and, assertEvent, assign, not, or, setup } from 'xstate';
import type { ErrorCause } from '../kernel/coded-error.ts';
import { causeIn, crash, unbound, unboundAction } from '../kernel/unbound.ts';
import type { InstanceRecord } from './instance-record.ts';
import { reasonOf, type InstanceChange } from './instance-rules.ts';
import type { Assignment, Reason, Revision, Slot, SlotReport, SlotState } from './plan.ts';

/** An instance of this slot. */
export interface SlotInstance extends Revision {
  readonly instance: string;
  readonly generation: number;
  readonly version: string;
}

/** The revision that the slot should run now, and whether it may take traffic as soon as it is ready. */
export interface Goal extends Revision {
  readonly generation: number;
  readonly version: string;
  readonly mayServe: boolean;
}

/** The slot's current phase, from which its report is derived. */
type Phase = Exclude<SlotState, 'failed'>;

/**
 * State restored after the actor or runtime restarts, because the instance records do not contain
 * it.
 */
interface RestoredState extends Pick<
  AgentAppContext,
  | 'generation'
  | 'lastServed'
  | 'failures'
  | 'hadServed'
  | 'livedMs'
  | 'jitter'
  | 'restarts'
  | 'failedGeneration'
  | 'reason'
  | 'waitMs'
> {}

export interface AgentAppInput {
  readonly slot: Slot;
  readonly desired: Assignment | null;
  readonly remembered?: RestoredState;
}

export interface AgentAppContext extends Omit<AgentAppInput, 'remembered'> {
  /** The most recently assigned generation, even if the assignment was withdrawn. */
  readonly generation: number;
  readonly active: SlotInstance | null;
  readonly candidate: SlotInstance | null;
  /** The previous active instance, which takes over again if the new one fails its trial. */
  readonly standby: SlotInstance | null;
  /** Duration of the trial. */
  readonly trialMs: number;
  /** The active instance holds a fixed port, so no other instance can start while it runs. */
  readonly holdsPort: boolean;
  readonly lastServed: SlotInstance | null;
  /**
   * The revision to start before the assigned one, because a restart during a deployment left the
   * slot empty. It gets one attempt, and its failure does not count against the deployment.
   */
  readonly lastGood: Goal | null;
  /** IDs of instances that were told to stop and have not exited yet. */
  readonly retiring: readonly string[];
  /** Consecutive failures; see STABLE_AFTER_MS. */
  readonly failures: number;
  /** The last failure was the exit of an instance that had served traffic. */
  readonly hadServed: boolean;
  /** How long the last failed instance ran. */
  readonly livedMs?: number;
  readonly jitter: number;
  /** The remaining backoff when the previous actor died; null means the full backoff. */
  readonly waitMs: number | null;
  readonly restarts: number;
  readonly failedGeneration: number;
  readonly reason: Reason | null;
  readonly phase: Phase;
  /** The key of the last report, so that only changes are reported. */
  readonly reported: string;
}

type AgentAppCommand = { type: 'assign'; desired: Assignment | null } | { type: 'mesh.stop' };
type AgentAppFact =
  | InstanceChange
  | { type: 'instance.lost'; instance: string }
  | ({ type: 'report.failed' } & ErrorCause);
type AgentAppEvent = AgentAppCommand | AgentAppFact;

type InstanceEnd = Pick<
  Extract<InstanceChange, { type: 'instance.ended' }>,
  'reason' | 'jitter' | 'livedMs'
>;

/** How to stop an instance: after its requests finish, or immediately. */
export type StopEvent = 'drain' | 'abort';

/** The result of switching traffic to an instance. */
export type Switch = Pick<AgentAppContext, 'trialMs' | 'holdsPort'>;

/** What a slot finds in the fabric when its actor starts. */
type Recovery = Pick<AgentAppContext, 'lastGood'> & { readonly found: readonly InstanceRecord[] };

type UnsentReport = Omit<SlotReport, 'updatedAtMs'>;

/** Initial restart backoff, which doubles. It is short so that a single crash goes unnoticed. */
const BACKOFF_MIN_MS = 50;
/**
 * Maximum backoff if the instance never served, so that a broken program starts about twice a
 * minute.
 */
const BACKOFF_MAX_MS = 30_000;
/** Maximum backoff if the instance had served. The program works, and its users are waiting. */
const SERVED_BACKOFF_MAX_MS = 1_000;
/**
 * Failures of the server or runtime. They prevent a start, but do not count as an app's crash loop.
 */
const INFRASTRUCTURE_ERRORS: ReadonlySet<string> = new Set([
  'MESH_ERR_FABRIC_UNAVAILABLE',
  'MESH_ERR_PROCESS_SPAWN_FAILED',
  'MESH_ERR_SPORE_NO_SPACE',
  'MESH_ERR_FILE_NO_SPACE',
]);
/** A slot is crash-looping after this many consecutive failures. */
export const CRASH_LOOP_FAILURES = 3;
/**
 * The failure count resets after an instance has served this long. With a shorter time, an app that
 * crashes every few minutes would mostly look healthy.
 */
const STABLE_AFTER_MS = 600_000;
/**
 * A crash loop is over once an instance has served for `afterMs` and for `lives` times the previous
 * instance's lifetime.
 */
const RECOVERED = { afterMs: 10_000, lives: 3 } as const;
/** Retiring instances per slot. One rollout per second for a whole drain stays below this. */
const RETIRING_MAX = 64;

const isSameRevision = (a: Revision, b: Revision): boolean =>
  a.digest === b.digest && a.restart === b.restart;

/**
 * The revision that a slot should run. While the slot is on hold, this is the revision it last
 * served, so that a crash during another slot's turn restarts the old revision.
 */
export function goalOf({
  desired,
  lastServed,
  lastGood,
}: Pick<AgentAppContext, 'desired' | 'lastServed' | 'lastGood'>): Goal | null {
  if (desired === null) return null;
  if (lastGood) return lastGood;
  const { digest, restart, generation, version, permission } = desired;
  if (permission !== 'hold')
    return { digest, restart, generation, version, mayServe: permission === 'serve' };
  return lastServed === null ? null : { ...lastServed, mayServe: true };
}

/** This generation's candidate failed, and the slot must not retry it on its own. */
export const hasFailed = (context: AgentAppContext): boolean =>
  context.desired !== null &&
  context.desired.permission === 'launch' &&
  context.failedGeneration === context.desired.generation;

/** Whether to launch an instance because none runs the desired revision. */
function isLaunchDue(context: AgentAppContext): boolean {
  const goal = goalOf(context);
  if (goal === null || hasFailed(context)) return false;
  return context.active === null || !isSameRevision(context.active, goal);
}

/** A singleton's earlier instances, including aborted candidates, must be gone before a new one starts. */
const mustStopFirst = (context: AgentAppContext): boolean =>
  isLaunchDue(context) &&
  (context.desired?.strategy === 'stop_first'
    ? context.active !== null || context.retiring.length > 0
    : context.active !== null && context.holdsPort);

/** Whether the candidate's revision is no longer desired. */
function isObsolete(context: AgentAppContext): boolean {
  if (context.candidate === null) return false;
  const goal = goalOf(context);
  return goal === null || !isSameRevision(context.candidate, goal);
}

/** Whether the deployment was rolled back to the standby instance's revision. */
function isStandbyWanted(context: AgentAppContext): boolean {
  const goal = goalOf(context);
  return (
    context.standby !== null && goal?.mayServe === true && isSameRevision(context.standby, goal)
  );
}

export const isCrashLooping = ({
  failures,
  reason,
}: Pick<AgentAppContext, 'failures' | 'reason'>): boolean =>
  failures >= CRASH_LOOP_FAILURES && !INFRASTRUCTURE_ERRORS.has(reason?.code ?? '');

/** How long an instance must serve before the failure count resets. */
export function stableAfterMs(
  context: Pick<AgentAppContext, 'failures' | 'reason' | 'hadServed' | 'livedMs'>,
): number {
  if (!isCrashLooping(context)) return STABLE_AFTER_MS;
  const livedMs = context.hadServed ? (context.livedMs ?? 0) : 0;
  return Math.min(STABLE_AFTER_MS, Math.max(RECOVERED.afterMs, RECOVERED.lives * livedMs));
}

/** The slot's initial state: empty, or restored from the previous actor. */
const initialStateOf = ({ desired, remembered }: AgentAppInput): RestoredState => {
  const known = remembered ?? EMPTY_STATE;
  return desired === null ? known : { ...known, ...newGeneration(known, desired) };
};

const EMPTY_STATE: RestoredState = {
  generation: 0,
  lastServed: null,
  failures: 0,
  hadServed: false,
  livedMs: 0,
  jitter: 0,
  waitMs: null,
  restarts: 0,
  failedGeneration: 0,
  reason: null,
};

/** A new generation does not inherit the previous generation's failures. */
const newGeneration = (
  { generation }: Pick<AgentAppContext, 'generation'>,
  desired: Assignment,
): Partial<AgentAppContext> =>
  desired.generation === generation
    ? {}
    : { generation: desired.generation, failures: 0, reason: null, waitMs: null };

/** Extracts the state to restore from an earlier context. `waitMs` is the remaining backoff. */
export function restoredStateOf(context: AgentAppContext, waitMs: number | null): RestoredState {
  const kept = Object.entries(context).filter(([field]) => field in EMPTY_STATE);
  return { ...EMPTY_STATE, ...Object.fromEntries(kept), waitMs };
}

/**
 * Exponential backoff plus up to 50% jitter, so that slots that failed together restart at
 * different times.
 */
function backoffMs({
  failures,
  jitter,
  hadServed,
}: Pick<AgentAppContext, 'failures' | 'jitter' | 'hadServed'>): number {
  const maxMs = hadServed ? SERVED_BACKOFF_MAX_MS : BACKOFF_MAX_MS;
  const doublings = Math.min(20, Math.max(0, failures - 1));
  return Math.min(maxMs, BACKOFF_MIN_MS * 2 ** doublings) * (1 + jitter / 2);
}

const slotInstanceOf = (record: InstanceRecord): SlotInstance => ({
  instance: record.instance,
  generation: record.generation,
  version: record.version,
  digest: record.digest,
  restart: record.restart,
});

/** Adds instances to the retiring list, which is limited to RETIRING_MAX. */
export const retire = (
  retiring: readonly string[],
  ...leaving: readonly (SlotInstance | null)[]
): readonly string[] =>
  [...retiring, ...leaving.flatMap((one) => (one === null ? [] : [one.instance]))].slice(
    -RETIRING_MAX,
  );

/**
 * After a runtime restart, keeps the newest active instance and retires all others. A singleton
 * that is still starting is kept too, because it may be initializing or migrating its data.
 */
function recoveredFrom(
  found: readonly InstanceRecord[],
  { desired, lastServed }: AgentAppContext,
): Pick<AgentAppContext, 'active' | 'candidate' | 'lastServed' | 'retiring'> {
  const isStarting = (one: InstanceRecord): boolean =>
    found.length === 1 &&
    one.role === 'candidate' &&
    desired?.strategy === 'stop_first' &&
    desired.permission === 'serve' &&
    desired.generation === one.generation;
  const [kept] = found
    .filter((one) => one.process !== null && (one.role === 'active' || isStarting(one)))
    .toSorted((a, b) => b.generation - a.generation || b.createdAtMs - a.createdAtMs);
  const active = kept === undefined ? null : slotInstanceOf(kept);
  const retiring = found.filter((one) => one !== kept).map(({ instance }) => instance);
  return {
    active,
    candidate: null,
    lastServed: active ?? lastServed,
    retiring: retiring.slice(-RETIRING_MAX),
  };
}

/** Whether the event concerns this instance. */
const isOf = (one: SlotInstance | null, event: AgentAppEvent): boolean =>
  'instance' in event && one?.instance === event.instance;

/**
 * Records the active instance's exit. Losing it with the server or runtime does not count as an app
 * failure.
 */
export const forgetActive = (
  { failures, restarts }: Pick<AgentAppContext, 'failures' | 'restarts'>,
  { reason, jitter, livedMs = 0 }: InstanceEnd,
) => ({
  active: null,
  failures: reason?.code === 'MESH_ERR_INSTANCE_GONE' ? failures : failures + 1,
  waitMs: null,
  hadServed: true,
  livedMs,
  restarts: restarts + 1,
  jitter,
  reason,
});

/** Records that the candidate exited or never started. */
function failCandidate(
  context: Pick<AgentAppContext, 'desired' | 'lastServed' | 'lastGood' | 'failures'>,
  { reason, jitter }: InstanceEnd,
): Partial<AgentAppContext> {
  if (context.lastGood) return { candidate: null, lastGood: null };
  return {
    candidate: null,
    failures: context.failures + 1,
    waitMs: null,
    hadServed: false,
    failedGeneration: goalOf(context)?.generation ?? 0,
    jitter,
    reason,
  };
}

function stateOf(context: AgentAppContext): SlotState {
  const { phase, desired, active } = context;
  if (phase === 'stopped' || phase === 'draining') return phase;
  if (hasFailed(context)) return 'failed';
  // This applies even while an instance is serving, because it is likely to crash again within
  // seconds.
  if (isCrashLooping(context)) return 'crash_looping';
  // The rollout would take this for the new revision, and let the other slots switch.
  if (phase === 'candidate_ready' && context.lastGood) return 'launching';
  if (phase !== 'serving') return phase;
  const isDesired = desired !== null && active !== null && isSameRevision(active, desired);
  return isDesired ? 'serving' : 'pending';
}

/** The slot's current status report. */
export const reportOf = (context: AgentAppContext): UnsentReport => ({
  ...context.slot,
  generation: context.generation,
  state: stateOf(context),
  reason: context.reason,
  restarts: context.restarts,
});

/** A new report is sent only when this key changes. */
function reportKeyOf(context: AgentAppContext): string {
  const { generation, state, restarts, reason } = reportOf(context);
  return `${generation} ${state} ${restarts} ${reason?.code ?? ''} ${reason?.message ?? ''}`;
}

/**
 * Instances enforce their own timeouts. This is a fallback for an instance actor that stops
 * reporting.
 */
const CANDIDATE_TIMEOUT_MS = 600_000;
/** The last good revision must leave most of the rollout's PHASE_TIMEOUT_MS to the new one. */
const LAST_GOOD_TIMEOUT_MS = 180_000;
/** Longer than the maximum drain and stop timeouts in a manifest (one hour each). */
export const LEAVE_TIMEOUT_MS = 7_500_000;
/**
 * A fallback: an adopted process normally passes its health check or hits its own start timeout.
 */
const ADOPT_TIMEOUT_MS = 300_000;
/** Longer than an instance may take to unpack its package. */
const UNPACK_TIMEOUT_MS = 300_000;
/**
 * The fabric normally answers in milliseconds. After this long it is stuck, and the supervisor
 * retries.
 */
const FABRIC_TIMEOUT_MS = 30_000;

const CANDIDATE_TIMED_OUT: InstanceEnd = {
  reason: {
    code: 'MESH_ERR_INSTANCE_SILENT',
    message: 'The new instance neither became ready nor exited within ten minutes.',
  },
  jitter: 0,
};

const instanceEndOf = (event: AgentAppEvent): InstanceEnd => {
  assertEvent(event, 'instance.ended');
  return event;
};

interface Args {
  readonly context: AgentAppContext;
}

const idsOf = (one: SlotInstance | null): string[] => (one === null ? [] : [one.instance]);

/** Stops the active instance once its requests have finished. */
const drainActive = {
  type: 'stopInstances',
  params: ({ context }: Args) => ({
    instances: idsOf(context.active),
    how: 'drain' as const,
  }),
} as const;

/** Stops the standby instance. */
const dismissStandby = [
  {
    type: 'stopInstances',
    params: ({ context }: Args) => ({ instances: idsOf(context.standby), how: 'drain' as const }),
  },
  'retireStandby',
] as const;

/** Stops the candidate immediately, because it has received no traffic. */
const abortCandidate = {
  type: 'stopInstances',
  params: ({ context }: Args) => ({
    instances: idsOf(context.candidate),
    how: 'abort' as const,
  }),
} as const;

const report = {
  type: 'report',
  params: ({ context }: Args) => ({ report: reportOf(context) }),
} as const;

/** Removes a retiring instance that has exited. */
const forgetRetired = {
  type: 'forgetRetired',
  params: ({ event }: { readonly event: { readonly instance: string } }) => ({
    instance: event.instance,
  }),
} as const;

const switchOf = ({ event }: { readonly event: { readonly output: Switch } }) => event.output;
const takeSwitch = { type: 'assignSwitch', params: switchOf } as const;

/** Sets the phase that the slot reports. */
const phase = <Name extends Phase>(name: Name) =>
  ({ type: 'assignPhase', params: { phase: name } }) as const;

export const agentAppMachine = setup({
  types: {} as { input: AgentAppInput; context: AgentAppContext; events: AgentAppEvent },
  actors: {
    crash,
    recoverSlot: unbound<Recovery, { slot: Slot }>('recoverSlot'),
    unpackFiles: unbound<void, { slot: Slot; goal: Goal | null }>('unpackFiles'),
    recordInstance: unbound<InstanceRecord, { slot: Slot; goal: Goal | null }>('recordInstance'),
    switchTraffic: unbound<
      Switch,
      { slot: Slot; to: SlotInstance | null; from: SlotInstance | null }
    >('switchTraffic'),
  },
  actions: {
    adoptFound: unboundAction<{ active: SlotInstance | null }>('adoptFound'),
    startInstance: unboundAction<{ record: InstanceRecord }>('startInstance'),
    stopInstances: unboundAction<{ instances: readonly string[]; how: StopEvent }>('stopInstances'),
    report: unboundAction<{ report: UnsentReport }>('report'),

    assignReported: assign(({ context }) => ({ reported: reportKeyOf(context) })),
    assignPhase: assign((_, { phase }: { phase: Phase }) => ({ phase })),
    assignDesired: assign(({ context }, { desired }: { desired: Assignment | null }) => ({
      desired,
      ...(desired && newGeneration(context, desired)),
    })),
    assignFound: assign(({ context }, { found, lastGood }: Recovery) => ({
      ...recoveredFrom(found, context),
      lastGood,
    })),
    assignCandidate: assign((_, { record }: { record: InstanceRecord }) => ({
      candidate: slotInstanceOf(record),
    })),
    promoteCandidate: assign(({ context }) => ({
      active: context.candidate,
      lastServed: context.candidate,
      candidate: null,
      retiring: retire(context.retiring, context.active),
      reason: isCrashLooping(context) ? context.reason : null,
    })),
    assignSwitch: assign((_, done: Switch) => ({ ...done, lastGood: null })),
    beginTrial: assign(({ context }) => ({
      active: context.candidate,
      lastServed: context.candidate,
      candidate: null,
      standby: context.active,
      reason: isCrashLooping(context) ? context.reason : null,
    })),
    // Keep `reason`, which tells the rollout about the failure.
    activateStandby: assign(({ context: { standby } }) => ({
      active: standby,
      lastServed: standby,
      standby: null,
    })),
    proposeStandby: assign(({ context }) => ({ candidate: context.standby, standby: null })),
    retireStandby: assign(({ context }) => ({
      standby: null,
      retiring: retire(context.retiring, context.standby),
    })),
    forgetStandby: assign({ standby: null }),
    retireAll: assign(({ context }) => ({
      active: null,
      candidate: null,
      lastGood: null,
      retiring: retire(context.retiring, context.active, context.candidate),
    })),
    retireCandidate: assign(({ context }) => ({
      candidate: null,
      retiring: retire(context.retiring, context.candidate),
    })),

    forgetRetired: assign(({ context }, { instance }: { instance: string }) => ({
      retiring: context.retiring.filter((one) => one !== instance),
    })),
    forgetAllRetired: assign({ retiring: [] }),
    forgetActive: assign(({ context, event }) => forgetActive(context, instanceEndOf(event))),
    failCandidate: assign(({ context, event }) => failCandidate(context, instanceEndOf(event))),
    failLaunch: assign(({ context }, { error }: { error: unknown }) =>
      failCandidate(context, { reason: reasonOf(error), jitter: 0 }),
    ),
    failSilent: assign(({ context }) => failCandidate(context, CANDIDATE_TIMED_OUT)),
    forgetFailures: assign({ failures: 0, reason: null }),
  },
  guards: {
    isReportDue: ({ context }) => context.reported !== reportKeyOf(context),
    isLeaving: ({ context }) => context.desired === null,
    isGone: ({ context }) => context.retiring.length === 0,
    isLaunchDue: ({ context }) => isLaunchDue(context),
    isRetryDue: ({ context }) => isLaunchDue(context) && context.failures > 0,
    isRetryMoot: ({ context }) => context.failures === 0 || !isLaunchDue(context),
    isObsolete: ({ context }) => isObsolete(context),
    hasCandidate: ({ context }) => context.candidate !== null,
    isServing: ({ context }) => context.active !== null,
    mayServe: ({ context }) => goalOf(context)?.mayServe ?? false,
    mustStopFirst: ({ context }) => mustStopFirst(context),
    mustUnpackFirst: ({ context }) =>
      mustStopFirst(context) &&
      context.active !== null &&
      context.active.digest !== goalOf(context)?.digest,
    isCrashLooping: ({ context }) => isCrashLooping(context),
    isOfActive: ({ context, event }) => isOf(context.active, event),
    isOnTrial: ({ context }, { trialMs }: Switch) =>
      trialMs > 0 && context.candidate !== null && context.active !== null,
    isStandbyWanted: ({ context }) => isStandbyWanted(context),
    isOfStandby: ({ context, event }) => isOf(context.standby, event),
    isOfCandidate: ({ context, event }) => isOf(context.candidate, event),
  },
  delays: {
    backoff: ({ context }) => context.waitMs ?? backoffMs(context),
    trial: ({ context }) => context.trialMs,
    STABLE_AFTER_MS: ({ context }) => stableAfterMs(context),
    CANDIDATE_TIMEOUT_MS: ({ context }) =>
      context.lastGood ? LAST_GOOD_TIMEOUT_MS : CANDIDATE_TIMEOUT_MS,
    LEAVE_TIMEOUT_MS,
    UNPACK_TIMEOUT_MS,
    FABRIC_TIMEOUT_MS,
    ADOPT_TIMEOUT_MS,
  },
}).createMachine({
  id: 'agent-app',
  context: ({ input }) => ({
    ...initialStateOf(input),
    slot: input.slot,
    desired: input.desired,
    active: null,
    candidate: null,
    standby: null,
    lastGood: null,
    trialMs: 0,
    holdsPort: false,
    retiring: [],
    phase: 'pending',
    reported: '',
  }),
  initial: 'recovering',
  always: { guard: 'isReportDue', actions: [report, 'assignReported'] },
  on: {
    assign: {
      actions: { type: 'assignDesired', params: ({ event: { desired } }) => ({ desired }) },
    },
    'instance.ended': [
      { guard: 'isOfActive', target: '.settling', actions: 'forgetActive' },
      { actions: forgetRetired },
    ],
    // A crashed instance actor is a bug. Its process keeps running, and is adopted after this actor
    // restarts.
    'instance.lost': '.crashing',
    'report.failed': '.crashing',
    'mesh.stop': '.detached',
  },
  states: {
    recovering: {
      // No onError: a slot cannot work without its records, so the supervisor retries.
      invoke: {
        src: 'recoverSlot',
        input: ({ context: { slot } }) => ({ slot }),
        onDone: {
          target: 'adopting',
          actions: [
            { type: 'assignFound', params: ({ event }) => event.output },
            { type: 'adoptFound', params: ({ context }) => ({ active: context.active }) },
            {
              type: 'stopInstances',
              params: ({ context }) => ({ instances: context.retiring, how: 'drain' }),
            },
          ],
        },
      },
      after: { FABRIC_TIMEOUT_MS: 'crashing' },
    },
    adopting: {
      always: [
        { guard: 'isLeaving', target: 'draining' },
        { guard: not('isServing'), target: 'settling' },
      ],
      on: { 'instance.ready': { guard: 'isOfActive', target: 'registering' } },
      after: { ADOPT_TIMEOUT_MS: 'crashing' },
    },
    registering: {
      always: { guard: not('isServing'), target: 'settling' },
      // No onError: if the fabric rejects the switch, the supervisor restarts this actor, which
      // rereads it.
      invoke: {
        src: 'switchTraffic',
        input: ({ context: { slot, active } }) => ({ slot, to: active, from: null }),
        onDone: { target: 'ready', actions: takeSwitch },
      },
      on: {
        'instance.ended': [
          { guard: 'isOfActive', actions: 'forgetActive' },
          { actions: forgetRetired },
        ],
      },
      after: { FABRIC_TIMEOUT_MS: 'crashing' },
    },
    settling: {
      always: [
        { guard: or(['isLeaving', 'mustStopFirst']), target: 'draining' },
        { guard: 'isServing', target: 'ready' },
        { guard: 'isRetryDue', target: 'backingOff' },
        { guard: 'isLaunchDue', target: 'launching' },
        { target: 'idle' },
      ],
    },
    idle: {
      entry: phase('pending'),
      always: [
        { guard: or(['isLeaving', 'mustStopFirst']), target: 'draining' },
        { guard: 'isLaunchDue', target: 'launching' },
      ],
    },
    // Covers launch to traffic switch, with or without an active instance.
    launching: {
      entry: phase('launching'),
      initial: 'starting',
      on: {
        'instance.ended': [
          { guard: 'isOfCandidate', target: 'settling', actions: 'failCandidate' },
          // Keep the candidate, which is the next instance in any case.
          { guard: 'isOfActive', actions: 'forgetActive' },
          { actions: forgetRetired },
        ],
      },
      states: {
        // Never leave this state while the effect is running. Wait for its result, then decide.
        starting: {
          invoke: {
            src: 'recordInstance',
            input: ({ context }) => ({ slot: context.slot, goal: goalOf(context) }),
            onDone: {
              target: 'probing',
              // Start the instance only now, so that its events arrive after the machine knows
              // about it.
              actions: [
                { type: 'assignCandidate', params: ({ event }) => ({ record: event.output }) },
                { type: 'startInstance', params: ({ event }) => ({ record: event.output }) },
              ],
            },
            onError: {
              target: '#agent-app.settling',
              actions: { type: 'failLaunch', params: ({ event: { error } }) => ({ error }) },
            },
          },
          after: { FABRIC_TIMEOUT_MS: '#agent-app.crashing' },
        },
        probing: {
          always: { guard: 'isObsolete', target: 'abandoning' },
          on: { 'instance.ready': { guard: 'isOfCandidate', target: 'proven' } },
          after: {
            CANDIDATE_TIMEOUT_MS: {
              target: '#agent-app.settling',
              actions: [abortCandidate, 'retireCandidate', 'failSilent'],
            },
          },
        },
        proven: {
          entry: phase('candidate_ready'),
          always: [
            { guard: 'isObsolete', target: 'abandoning' },
            { guard: 'mayServe', target: 'promoting' },
          ],
        },
        promoting: {
          invoke: {
            src: 'switchTraffic',
            input: ({ context: { slot, candidate, active } }) => ({
              slot,
              to: candidate,
              from: active,
            }),
            onDone: [
              {
                guard: { type: 'isOnTrial', params: switchOf },
                target: '#agent-app.onTrial',
                actions: ['beginTrial', takeSwitch],
              },
              {
                guard: 'hasCandidate',
                target: '#agent-app.ready',
                actions: [drainActive, 'promoteCandidate', takeSwitch],
              },
              { target: '#agent-app.registering' },
            ],
            // If the candidate still exists, the error crashes this actor, which rereads the fabric
            // after its restart.
            onError: { guard: not('hasCandidate'), target: '#agent-app.registering' },
          },
          on: {
            'instance.ended': [
              // The switch may already have happened, so the active instance is registered again
              // afterwards.
              { guard: 'isOfCandidate', actions: 'failCandidate' },
              { guard: 'isOfActive', actions: 'forgetActive' },
              { actions: forgetRetired },
            ],
          },
          after: { FABRIC_TIMEOUT_MS: '#agent-app.crashing' },
        },
        abandoning: {
          entry: [abortCandidate, 'retireCandidate'],
          always: '#agent-app.settling',
        },
      },
    },
    // The new version is serving. The old instance receives no requests, but stays in case the new
    // one fails.
    onTrial: {
      entry: phase('serving'),
      always: [
        { guard: 'isStandbyWanted', target: 'launching.promoting', actions: 'proposeStandby' },
        { guard: or(['isLeaving', 'isLaunchDue']), target: 'ready', actions: dismissStandby },
      ],
      on: {
        'instance.ended': [
          {
            guard: 'isOfActive',
            target: 'registering',
            actions: ['forgetActive', 'activateStandby'],
          },
          { guard: 'isOfStandby', target: 'ready', actions: 'forgetStandby' },
          { actions: forgetRetired },
        ],
      },
      after: { trial: { target: 'ready', actions: dismissStandby } },
    },
    ready: {
      entry: phase('serving'),
      always: [
        { guard: 'mustUnpackFirst', target: 'unpacking' },
        { guard: or(['isLeaving', 'mustStopFirst']), target: 'draining' },
        { guard: 'isRetryDue', target: 'backingOff' },
        { guard: 'isLaunchDue', target: 'launching' },
      ],
      after: { STABLE_AFTER_MS: { actions: 'forgetFailures' } },
      initial: 'relieving',
      states: {
        relieving: {
          always: [
            { guard: and(['isGone', 'isCrashLooping']), target: 'crashLooping' },
            { guard: 'isGone', target: 'steady' },
          ],
        },
        // The instance is serving, but has crashed too often to count as steady.
        crashLooping: { always: { guard: not('isCrashLooping'), target: 'steady' } },
        // No transitions: only a traffic switch adds a retiring instance, and that re-enters
        // `ready`.
        steady: {},
      },
    },
    // The old instance serves while the new package is unpacked, which can take minutes for an image.
    unpacking: {
      entry: phase('launching'),
      always: { guard: not('mustUnpackFirst'), target: 'settling' },
      invoke: {
        src: 'unpackFiles',
        input: ({ context }) => ({ slot: context.slot, goal: goalOf(context) }),
        onDone: 'draining',
        onError: {
          target: 'backingOff',
          actions: { type: 'failLaunch', params: ({ event: { error } }) => ({ error }) },
        },
      },
      after: { UNPACK_TIMEOUT_MS: 'draining' },
    },
    backingOff: {
      always: [
        { guard: 'isLeaving', target: 'draining' },
        { guard: 'isRetryMoot', target: 'settling' },
      ],
      after: {
        backoff: [{ guard: 'mustUnpackFirst', target: 'unpacking' }, { target: 'launching' }],
      },
      initial: 'waiting',
      states: {
        waiting: {
          entry: phase('backing_off'),
          always: { guard: 'isCrashLooping', target: 'crashLooping' },
        },
        crashLooping: { entry: phase('crash_looping') },
      },
    },
    draining: {
      entry: [drainActive, abortCandidate, 'retireAll', phase('draining')],
      always: { guard: 'isGone', target: 'leaving' },
      after: { LEAVE_TIMEOUT_MS: { target: 'leaving', actions: 'forgetAllRetired' } },
    },
    leaving: { always: [{ guard: 'isLeaving', target: 'stopped' }, { target: 'settling' }] },
    stopped: { type: 'final', entry: [phase('stopped'), report] },
    crashing: {
      invoke: { src: 'crash', input: causeIn },
    },
    detached: { type: 'final' },
  },
});
