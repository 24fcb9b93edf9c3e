/**
 * One agent/app pair: a slot of an app on a node. Decides which instance serves, when a candidate
 * replaces it, and what follows from an end: respawn with back-off, or a report that lets the
 * rollout revert. At most one active instance exists at any time, and beside it a candidate or the one that it
 * has just replaced; those on their way out are only remembered until they are gone.
 * `mesh.stop` lets go and leaves everything running, for a successor to find; an assignment of null is
 * what ends instances. Source: the state machine per agent and app in the workload domain's flows:
 * idle, launching, ready, draining, stopped. Bound by `actors/workload/agent.actor.ts`.
 */
import { and, assertEvent, assign, not, or, setup } from 'xstate';
import type { ErrorCause } from '../kernel/coded-error.ts';
import { causeIn, crash, unbound, unboundAction } from '../kernel/unbound.ts';
import type { InstanceRecord } from './instance-record.ts';
import { reasonOf, type InstanceChange } from './instance-rules.ts';
import type { Assignment, Reason, Revision, Slot, SlotReport, SlotState } from './plan.ts';

/** An instance of this slot. */
export interface Live extends Revision {
  readonly instance: string;
  readonly generation: number;
  readonly version: string;
}

/** What the slot should run now, and whether it may take traffic as soon as it is ready. */
export interface Goal extends Revision {
  readonly generation: number;
  readonly version: string;
  readonly mayServe: boolean;
}

/** Where the slot stands, from which its report is made. */
type Phase = Exclude<SlotState, 'failed'>;

/** What a slot knew before its actor or the runtime died, as far as its records do not say it. */
interface Remembered extends Pick<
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
  readonly remembered?: Remembered;
}

export interface AgentAppContext extends Omit<AgentAppInput, 'remembered'> {
  /** The newest one that was assigned, also after it was taken back. */
  readonly generation: number;
  readonly active: Live | null;
  readonly candidate: Live | null;
  /** It served before the active one, and does so again if that one fails its trial. */
  readonly standby: Live | null;
  /** How long that trial lasts. */
  readonly trialMs: number;
  /** No other instance can start while the active one has its port. */
  readonly holdsPort: boolean;
  readonly lastServed: Live | null;
  /** Ids of instances that were told to end and have not yet. */
  readonly retiring: readonly string[];
  /** In a row; see STABLE_AFTER_MS. */
  readonly failures: number;
  /** The last failure was the end of an instance that had served. */
  readonly hadServed: boolean;
  /** How long that instance had lived. */
  readonly livedMs?: number;
  readonly jitter: number;
  /** What was left of the back-off in which a predecessor died; null: wait for all of it. */
  readonly waitMs: number | null;
  readonly restarts: number;
  readonly failedGeneration: number;
  readonly reason: Reason | null;
  readonly phase: Phase;
  /** What was said last, so that a report is made exactly when there is news. */
  readonly reported: string;
}

type AgentAppCommand = { type: 'assign'; desired: Assignment | null } | { type: 'mesh.stop' };
type AgentAppFact =
  | InstanceChange
  | { type: 'instance.lost'; instance: string }
  | ({ type: 'report.failed' } & ErrorCause);
type AgentAppEvent = AgentAppCommand | AgentAppFact;

type Ending = Pick<
  Extract<InstanceChange, { type: 'instance.ended' }>,
  'reason' | 'jitter' | 'livedMs'
>;

/** How an instance is to go: with its requests finished, or at once. */
export type StopEvent = 'drain' | 'abort';

/** What follows from giving an instance the traffic. */
export type Switch = Pick<AgentAppContext, 'trialMs' | 'holdsPort'>;

type UnsentReport = Omit<SlotReport, 'updatedAtMs'>;

/** First wait of a respawn, doubling: a single crash must not be felt. */
const BACKOFF_MIN_MS = 50;
/** Longest wait after a launch that never served: a broken program costs two starts a minute. */
const BACKOFF_MAX_MS = 30_000;
/** Longest wait after an instance that served: it works, and whatever ends it, its users wait. */
const SERVED_BACKOFF_MAX_MS = 1_000;
/** What the machine or the runtime lacks; it keeps a service from starting and says nothing of it. */
const OWN_TROUBLE: ReadonlySet<string> = new Set([
  'MESH_ERR_FABRIC_UNAVAILABLE',
  'MESH_ERR_PROCESS_SPAWN_FAILED',
  'MESH_ERR_SPORE_NO_SPACE',
  'MESH_ERR_FILE_NO_SPACE',
]);
/** Failures in a row from which on a slot is said to be crash-looping. */
export const CRASH_LOOP_FAILURES = 3;
/**
 * An instance that served for this long has proved itself; its next crash counts as the first. Shorter,
 * and a service that ends every few minutes would look healthy most of the time.
 */
const STABLE_AFTER_MS = 600_000;
/** A crash loop is over when an instance has served this long, and this many times as long as the last one lived. */
const RECOVERED = { afterMs: 10_000, lives: 3 } as const;
/** Instances of one slot on their way out; a rollout a second for a whole drain stays below. */
const RETIRING_MAX = 64;

const isSameRevision = (a: Revision, b: Revision): boolean =>
  a.digest === b.digest && a.restart === b.restart;

/**
 * What a slot should run. While it is told to hold, that is what it served last, so that a crash
 * during somebody else's turn is repaired with the old revision.
 */
export function goalOf({
  desired,
  lastServed,
}: Pick<AgentAppContext, 'desired' | 'lastServed'>): Goal | null {
  if (desired === null) return null;
  const { digest, restart, generation, version, permission } = desired;
  if (permission !== 'hold')
    return { digest, restart, generation, version, mayServe: permission === 'serve' };
  return lastServed === null ? null : { ...lastServed, mayServe: true };
}

/** The candidate of this very generation failed, and must not be tried again by this slot alone. */
export const hasFailed = (context: AgentAppContext): boolean =>
  context.desired !== null &&
  context.desired.permission === 'launch' &&
  context.failedGeneration === context.desired.generation;

/** A new instance is to be launched: there is none of the wanted revision. */
function isLaunchDue(context: AgentAppContext): boolean {
  const goal = goalOf(context);
  if (goal === null || hasFailed(context)) return false;
  return context.active === null || !isSameRevision(context.active, goal);
}

/** A candidate is of no use any more: another revision is wanted, or none. */
function isObsolete(context: AgentAppContext): boolean {
  if (context.candidate === null) return false;
  const goal = goalOf(context);
  return goal === null || !isSameRevision(context.candidate, goal);
}

/** The deployment was reverted: what stands by is wanted again. */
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
  failures >= CRASH_LOOP_FAILURES && !OWN_TROUBLE.has(reason?.code ?? '');

/** How long an instance has to serve until the failures before it are forgotten. */
export function stableAfterMs(
  context: Pick<AgentAppContext, 'failures' | 'reason' | 'hadServed' | 'livedMs'>,
): number {
  if (!isCrashLooping(context)) return STABLE_AFTER_MS;
  const livedMs = context.hadServed ? (context.livedMs ?? 0) : 0;
  return Math.min(STABLE_AFTER_MS, Math.max(RECOVERED.afterMs, RECOVERED.lives * livedMs));
}

/** Where a slot begins: fresh, or with what its predecessor knew. */
const knownOf = ({ desired, remembered }: AgentAppInput): Remembered => {
  const known = remembered ?? NOTHING;
  return desired === null ? known : { ...known, ...newGeneration(known, desired) };
};

const NOTHING: Remembered = {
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

/** A new generation starts with a clean slate: its predecessor's failures are not its own. */
const newGeneration = (
  { generation }: Pick<AgentAppContext, 'generation'>,
  desired: Assignment,
): Partial<AgentAppContext> =>
  desired.generation === generation
    ? {}
    : { generation: desired.generation, failures: 0, reason: null, waitMs: null };

/** Of a past context what is still true; `waitMs` as its back-off's deadline has it. */
export function rememberedOf(context: AgentAppContext, waitMs: number | null): Remembered {
  const kept = Object.entries(context).filter(([field]) => field in NOTHING);
  return { ...NOTHING, ...Object.fromEntries(kept), waitMs };
}

/** Exponential, with up to 50 % jitter on top, so that slots that fell together rise apart. */
function backoffMs({
  failures,
  jitter,
  hadServed,
}: Pick<AgentAppContext, 'failures' | 'jitter' | 'hadServed'>): number {
  const maxMs = hadServed ? SERVED_BACKOFF_MAX_MS : BACKOFF_MAX_MS;
  const doublings = Math.min(20, Math.max(0, failures - 1));
  return Math.min(maxMs, BACKOFF_MIN_MS * 2 ** doublings) * (1 + jitter / 2);
}

/** An instance as its slot remembers it. */
const live = (record: InstanceRecord): Live => ({
  instance: record.instance,
  generation: record.generation,
  version: record.version,
  digest: record.digest,
  restart: record.restart,
});

/** The ids of those on their way out, bounded to RETIRING_MAX. */
export const retire = (
  retiring: readonly string[],
  ...leaving: readonly (Live | null)[]
): readonly string[] =>
  [...retiring, ...leaving.flatMap((one) => (one === null ? [] : [one.instance]))].slice(
    -RETIRING_MAX,
  );

/** Of what a restarted runtime finds, the newest serving instance is kept; everything else goes. */
function foundOf(
  found: readonly InstanceRecord[],
  lastServed: Live | null,
): Pick<AgentAppContext, 'active' | 'candidate' | 'lastServed' | 'retiring'> {
  const [kept] = found
    .filter(({ role, process }) => role === 'active' && process !== null)
    .toSorted((a, b) => b.generation - a.generation || b.createdAtMs - a.createdAtMs);
  const active = kept === undefined ? null : live(kept);
  const retiring = found.filter((one) => one !== kept).map(({ instance }) => instance);
  return {
    active,
    candidate: null,
    lastServed: active ?? lastServed,
    retiring: retiring.slice(-RETIRING_MAX),
  };
}

/** The fact is about this instance. */
const isOf = (one: Live | null, event: AgentAppEvent): boolean =>
  'instance' in event && one?.instance === event.instance;

/** The serving instance has ended. One that was lost with the machine or its runtime is no failure of the app. */
export const forgetActive = (
  { failures, restarts }: Pick<AgentAppContext, 'failures' | 'restarts'>,
  { reason, jitter, livedMs = 0 }: Ending,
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

/** The candidate has ended, or was never started. */
const failCandidate = (
  context: Pick<AgentAppContext, 'desired' | 'lastServed' | 'failures'>,
  { reason, jitter }: Ending,
) => ({
  candidate: null,
  failures: context.failures + 1,
  waitMs: null,
  hadServed: false,
  failedGeneration: goalOf(context)?.generation ?? 0,
  jitter,
  reason,
});

function stateOf(context: AgentAppContext): SlotState {
  const { phase, desired, active } = context;
  if (phase === 'stopped' || phase === 'draining') return phase;
  if (hasFailed(context)) return 'failed';
  // Also while an instance serves: the next end is seconds away.
  if (isCrashLooping(context)) return 'crash_looping';
  if (phase !== 'serving') return phase;
  const isDesired = desired !== null && active !== null && isSameRevision(active, desired);
  return isDesired ? 'serving' : 'pending';
}

/** What the agent says of the slot now. */
export const reportOf = (context: AgentAppContext): UnsentReport => ({
  ...context.slot,
  generation: context.generation,
  state: stateOf(context),
  reason: context.reason,
  restarts: context.restarts,
});

/** Two contexts with the same key have nothing new to say. */
function reportKeyOf(context: AgentAppContext): string {
  const { generation, state, restarts, reason } = reportOf(context);
  return `${generation} ${state} ${restarts} ${reason?.code ?? ''} ${reason?.message ?? ''}`;
}

/** An instance ends by its own deadlines; these are for one that says nothing any more. */
const CANDIDATE_TIMEOUT_MS = 600_000;
/** Longer than the longest drain and stop that a manifest can ask for, an hour each. */
export const LEAVE_TIMEOUT_MS = 7_500_000;
/** A living process answers its health path, or its own start timeout ends it. */
const ADOPT_TIMEOUT_MS = 300_000;
/** The fabric answers in milliseconds; beyond this it hangs, and the supervisor tries anew. */
const FABRIC_TIMEOUT_MS = 30_000;

const SILENT: Ending = {
  reason: {
    code: 'MESH_ERR_INSTANCE_SILENT',
    message: 'The candidate neither became ready nor ended in ten minutes.',
  },
  jitter: 0,
};

const endingOf = (event: AgentAppEvent): Ending => {
  assertEvent(event, 'instance.ended');
  return event;
};

interface Given {
  readonly context: AgentAppContext;
}

const idsOf = (one: Live | null): string[] => (one === null ? [] : [one.instance]);

/** Ends the serving instance after its requests. */
const drainActive = {
  type: 'stopInstances',
  params: ({ context }: Given) => ({
    instances: idsOf(context.active),
    how: 'drain' as const,
  }),
} as const;

/** Ends the one that stood by. */
const dismissStandby = [
  {
    type: 'stopInstances',
    params: ({ context }: Given) => ({ instances: idsOf(context.standby), how: 'drain' as const }),
  },
  'retireStandby',
] as const;

/** Ends the candidate at once: nobody was sent to it. */
const abortCandidate = {
  type: 'stopInstances',
  params: ({ context }: Given) => ({
    instances: idsOf(context.candidate),
    how: 'abort' as const,
  }),
} as const;

/** Says how the slot stands. */
const report = {
  type: 'report',
  params: ({ context }: Given) => ({ report: reportOf(context) }),
} as const;

/** One that was told to end has ended. */
const forgetRetired = {
  type: 'forgetRetired',
  params: ({ event }: { readonly event: { readonly instance: string } }) => ({
    instance: event.instance,
  }),
} as const;

const switchOf = ({ event }: { readonly event: { readonly output: Switch } }) => event.output;
const takeSwitch = { type: 'assignSwitch', params: switchOf } as const;

/** What a slot says it is in, from there on. */
const phase = <Name extends Phase>(name: Name) =>
  ({ type: 'assignPhase', params: { phase: name } }) as const;

export const agentAppMachine = setup({
  types: {} as { input: AgentAppInput; context: AgentAppContext; events: AgentAppEvent },
  actors: {
    crash,
    recoverSlot: unbound<readonly InstanceRecord[], { slot: Slot }>('recoverSlot'),
    recordInstance: unbound<InstanceRecord, { slot: Slot; goal: Goal | null }>('recordInstance'),
    switchTraffic: unbound<Switch, { slot: Slot; to: Live | null; from: Live | null }>(
      'switchTraffic',
    ),
  },
  actions: {
    adoptFound: unboundAction<{ active: Live | null }>('adoptFound'),
    startInstance: unboundAction<{ record: InstanceRecord }>('startInstance'),
    stopInstances: unboundAction<{ instances: readonly string[]; how: StopEvent }>('stopInstances'),
    report: unboundAction<{ report: UnsentReport }>('report'),

    assignReported: assign(({ context }) => ({ reported: reportKeyOf(context) })),
    assignPhase: assign((_, { phase }: { phase: Phase }) => ({ phase })),
    assignDesired: assign(({ context }, { desired }: { desired: Assignment | null }) => ({
      desired,
      ...(desired && newGeneration(context, desired)),
    })),
    assignFound: assign(({ context }, { found }: { found: readonly InstanceRecord[] }) =>
      foundOf(found, context.lastServed),
    ),
    assignCandidate: assign((_, { record }: { record: InstanceRecord }) => ({
      candidate: live(record),
    })),
    promoteCandidate: assign(({ context }) => ({
      active: context.candidate,
      lastServed: context.candidate,
      candidate: null,
      retiring: retire(context.retiring, context.active),
      reason: isCrashLooping(context) ? context.reason : null,
    })),
    assignSwitch: assign((_, done: Switch) => done),
    beginTrial: assign(({ context }) => ({
      active: context.candidate,
      lastServed: context.candidate,
      candidate: null,
      standby: context.active,
      reason: isCrashLooping(context) ? context.reason : null,
    })),
    // The reason stays: by it the rollout learns of the failure.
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
    forgetActive: assign(({ context, event }) => forgetActive(context, endingOf(event))),
    failCandidate: assign(({ context, event }) => failCandidate(context, endingOf(event))),
    failLaunch: assign(({ context }, { error }: { error: unknown }) =>
      failCandidate(context, { reason: reasonOf(error), jitter: 0 }),
    ),
    failSilent: assign(({ context }) => failCandidate(context, SILENT)),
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
    // A singleton's earlier instances, including aborted candidates, must be gone before a new one starts.
    mustStopFirst: ({ context }) =>
      isLaunchDue(context) &&
      (context.desired?.strategy === 'stop_first'
        ? context.active !== null || context.retiring.length > 0
        : context.active !== null && context.holdsPort),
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
    CANDIDATE_TIMEOUT_MS,
    LEAVE_TIMEOUT_MS,
    FABRIC_TIMEOUT_MS,
    ADOPT_TIMEOUT_MS,
  },
}).createMachine({
  id: 'agent-app',
  context: ({ input }) => ({
    ...knownOf(input),
    slot: input.slot,
    desired: input.desired,
    active: null,
    candidate: null,
    standby: null,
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
    // An instance's actor that crashed is a defect; its process lives on. A restart finds it again.
    'instance.lost': '.crashing',
    'report.failed': '.crashing',
    'mesh.stop': '.detached',
  },
  states: {
    recovering: {
      // Without its records a slot can decide nothing: a failure is the supervisor's to repeat.
      invoke: {
        src: 'recoverSlot',
        input: ({ context: { slot } }) => ({ slot }),
        onDone: {
          target: 'adopting',
          actions: [
            { type: 'assignFound', params: ({ event }) => ({ found: event.output }) },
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
      // No onError: a fabric that refuses is read anew by the supervisor's restart.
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
    // From a launch to the switch; the same with and without an active instance beside it.
    launching: {
      entry: phase('launching'),
      initial: 'starting',
      on: {
        'instance.ended': [
          { guard: 'isOfCandidate', target: 'settling', actions: 'failCandidate' },
          // The candidate goes on: it is what comes next in any case.
          { guard: 'isOfActive', actions: 'forgetActive' },
          { actions: forgetRetired },
        ],
      },
      states: {
        // An effect under way is never left: its outcome is awaited, then judged.
        starting: {
          invoke: {
            src: 'recordInstance',
            input: ({ context }) => ({ slot: context.slot, goal: goalOf(context) }),
            onDone: {
              target: 'probing',
              // Started only now: what it tells finds a machine that knows it.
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
            // With a candidate at hand, a fabric that refuses is read anew by the supervisor's restart.
            onError: { guard: not('hasCandidate'), target: '#agent-app.registering' },
          },
          on: {
            'instance.ended': [
              // The switch may be done by now: the active one is registered anew.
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
    // A new version serves. The old instance gets no request, and is there in case the new one fails.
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
        { guard: 'isLeaving', target: 'draining' },
        { guard: 'mustStopFirst', target: 'draining' },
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
        // It serves, and ended too often before to be called steady.
        crashLooping: { always: { guard: not('isCrashLooping'), target: 'steady' } },
        // Only a switch adds one that has to go, and enters this state anew.
        steady: {},
      },
    },
    backingOff: {
      always: [
        { guard: 'isLeaving', target: 'draining' },
        { guard: 'isRetryMoot', target: 'settling' },
      ],
      after: { backoff: 'launching' },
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
