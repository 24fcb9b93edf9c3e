/**
 * One deployment of an app, from the command to its last instance.
 *
 * The server that accepts a command runs `preparing`. It ends with a conditional write, and a draft
 * that has become stale is drafted again. The leader then enters the chart at `running`, and
 * decides when candidates may take traffic, and whether the deployment succeeds or is rolled back.
 *
 * A blue/green rollout has two phases: every candidate must be ready before any slot switches, so
 * one failure leaves all active instances untouched. `stop_first` proceeds slot by slot instead.
 * Once all slots of the app and its Procfile processes are serving, they are watched for `stableMs`,
 * so that a release that crashes in its first seconds does not replace a working one.
 *
 * The final state of `running` is always the outcome that the fabric recorded. That may differ from the outcome
 * this machine requested, and the watcher may report it before the request returns. Bound by
 * `actors/workload/rollout.actor.ts`.
 */
import { assign, not, setup } from 'xstate';
import { crash, unbound, unboundWatch } from '../kernel/unbound.ts';
import type {
  Assignment,
  Outcome,
  Permission,
  Reason,
  Slot,
  SlotReport,
  Strategy,
} from './plan.ts';

export interface RolloutInput {
  readonly app: string;
  readonly generation: number;
  readonly strategy: Strategy;
  /** How long all slots must serve before the deployment succeeds. */
  readonly stableMs: number;
  /** The ID of a request, to start at `preparing`. `generation` is then 0. */
  readonly request?: string;
}

export interface RolloutContext extends RolloutInput {
  readonly assignments: readonly Assignment[];
  readonly reports: readonly SlotReport[];
  readonly reason: Reason | null;
  /**
   * False until the slots have been reported, and while the plan's instances have no slot. An empty
   * list then does not mean that there is nothing to wait for.
   */
  readonly isSeen: boolean;
  /** True while a process that is deployed together with this one does not serve yet. */
  readonly isAhead?: boolean;
}

export type RolloutEvent =
  | {
      type: 'slots.changed';
      assignments: readonly Assignment[];
      reports: readonly SlotReport[];
      /** True if the plan asks for instances, but no agent can run one. */
      isUnplaced?: boolean;
      isAhead?: boolean;
    }
  | { type: 'deployment.ended'; outcome: Outcome }
  | { type: 'mesh.stop' };

export interface RolloutOutput {
  readonly outcome: Exclude<Outcome, 'pending'>;
}

/**
 * A fallback for an agent that stops reporting. Verifying, starting, warming up and draining each
 * have their own timeout.
 */
export const PHASE_TIMEOUT_MS = 600_000;

/** A fallback for a step of `preparing`. The longest one is a release command, which has half of this. */
const STEP_TIMEOUT_MS = 3_600_000;

/** The fabric normally answers in milliseconds. After this long it is stuck. */
const FABRIC_TIMEOUT_MS = 30_000;

const FAILED: ReadonlySet<SlotReport['state']> = new Set([
  'failed',
  'backing_off',
  'crash_looping',
]);

const isSlotOf = (slot: Slot, report: SlotReport): boolean =>
  slot.node === report.node && slot.ordinal === report.ordinal;

/** A slot's report for this generation. */
const reportFor = (context: RolloutContext, slot: Slot): SlotReport | undefined =>
  context.reports.find(
    (report) => isSlotOf(slot, report) && report.generation === context.generation,
  );

const isServing = (context: RolloutContext, slot: Slot): boolean =>
  reportFor(context, slot)?.state === 'serving';

/** Every slot either serves the new revision or has a ready candidate. */
const areCandidatesReady = (context: RolloutContext): boolean =>
  context.isSeen &&
  context.assignments.every((slot) => {
    const state = reportFor(context, slot)?.state;
    return state === 'serving' || state === 'candidate_ready';
  });

/** Every slot serves the revision of this generation. */
const areAllServing = (context: RolloutContext): boolean =>
  context.isSeen && context.assignments.every((slot) => isServing(context, slot));

/** The first slot that failed in this generation. */
const failureOf = (context: RolloutContext): SlotReport | undefined =>
  context.assignments
    .map((slot) => reportFor(context, slot))
    .find((report) => report !== undefined && FAILED.has(report.state));

/** The first slot whose instance has failed or exited, even if a replacement is serving by now. */
const lossOf = (context: RolloutContext): SlotReport | undefined =>
  failureOf(context) ??
  context.assignments
    .map((slot) => reportFor(context, slot))
    .find((report) => report !== undefined && report.reason !== null);

/** The slot whose turn it is, for `stop_first`. */
const nextPausedSlot = (context: RolloutContext): Assignment | undefined =>
  context.assignments.find((slot) => slot.permission === 'hold');

const areAllowedServing = (context: RolloutContext): boolean =>
  context.assignments
    .filter((slot) => slot.permission !== 'hold')
    .every((slot) => isServing(context, slot));

const NO_PROGRESS: Reason = {
  code: 'MESH_ERR_ROLLOUT_TIMEOUT',
  message: 'The deployment made no progress for ten minutes.',
};

const UNPLACED: Reason = {
  code: 'MESH_ERR_ROLLOUT_TIMEOUT',
  message: 'No server was able to run an instance before the deployment timed out.',
};

/** The transitions to the final state for a recorded outcome. `failed` is a revert with no earlier version to return to. */
const finishAs = <Args>(outcomeIn: (args: Args) => Outcome) => {
  const params = (args: Args) => ({ outcome: outcomeIn(args) });
  return [
    { guard: { type: 'hasSucceeded', params }, target: '#rollout.succeeded' },
    { guard: { type: 'wasReverted', params }, target: '#rollout.reverted' },
    { guard: { type: 'wasStopped', params }, target: '#rollout.stopped' },
    { target: '#rollout.superseded' },
  ] as const;
};
const finishAsReported = finishAs(({ event }: { event: { outcome: Outcome } }) => event.outcome);
const finishAsReturned = finishAs(({ event }: { event: { output: Outcome } }) => event.output);

/** What a request does after `queued` or `publishing`. */
export type NextStep = 'release' | 'publish' | 'draft' | 'end';

export interface Step {
  readonly request: string | undefined;
}

const stepInput = ({ context: { request } }: { context: RolloutContext }): Step => ({ request });

const isNext = (wanted: NextStep) =>
  ({
    type: 'isNext',
    params: ({ event }: { event: { output: NextStep } }) => ({ wanted, next: event.output }),
  }) as const;

export const rolloutMachine = setup({
  types: {} as {
    input: RolloutInput;
    context: RolloutContext;
    events: RolloutEvent;
    output: RolloutOutput;
  },
  actors: {
    crash,
    checkRequest: unbound<void, Step>('checkRequest'),
    rescueDatabases: unbound<void, Step>('rescueDatabases'),
    awaitTurn: unbound<NextStep, Step>('awaitTurn'),
    runRelease: unbound<void, Step>('runRelease'),
    publishPlan: unbound<NextStep, Step>('publishPlan'),
    recordFailure: unbound<Outcome, Step>('recordFailure'),
    watchSlots: unboundWatch<RolloutEvent, { app: string; generation: number }>('watchSlots'),
    permitSlots: unbound<
      void,
      { app: string; generation: number; slots: readonly Slot[]; permission: Permission }
    >('permitSlots'),
    endDeployment: unbound<
      Outcome,
      {
        app: string;
        generation: number;
        outcome: 'succeeded' | 'reverted';
        reason: Reason | null;
      }
    >('endDeployment'),
  },
  actions: {
    assignSlots: assign((_, seen: Extract<RolloutEvent, { type: 'slots.changed' }>) => ({
      assignments: seen.assignments,
      reports: seen.reports,
      isSeen: seen.isUnplaced !== true,
      isAhead: seen.isAhead === true,
    })),
    assignFailure: assign(({ context }) => {
      const failure = lossOf(context);
      return {
        reason:
          failure === undefined
            ? context.isSeen
              ? NO_PROGRESS
              : UNPLACED
            : {
                ...(failure.reason ?? {
                  code: 'MESH_ERR_INSTANCE_FAILED',
                  message: 'An instance failed.',
                }),
                node: failure.node,
              },
      };
    }),
  },
  guards: {
    isRequest: ({ context }) => context.request !== undefined,
    isNext: (_, { wanted, next }: { wanted: NextStep; next: NextStep }) => wanted === next,
    isInStep: ({ context }) => context.isAhead !== true,
    isStopFirst: ({ context }) => context.strategy === 'stop_first',
    isFailed: ({ context }) => failureOf(context) !== undefined,
    isLost: ({ context }) => lossOf(context) !== undefined,
    areCandidatesReady: ({ context }) => areCandidatesReady(context),
    areAllServing: ({ context }) => areAllServing(context),
    hasNewSlot: (_, { assignments }: { assignments: readonly Assignment[] }) =>
      assignments.some((slot) => slot.permission === 'launch'),
    isNextDue: ({ context }) => nextPausedSlot(context) !== undefined && areAllowedServing(context),
    hasSucceeded: (_, { outcome }: { outcome: Outcome }) => outcome === 'succeeded',
    wasReverted: (_, { outcome }: { outcome: Outcome }) =>
      outcome === 'reverted' || outcome === 'failed',
    wasStopped: (_, { outcome }: { outcome: Outcome }) => outcome === 'stopped',
  },
  delays: {
    PHASE_TIMEOUT_MS,
    STEP_TIMEOUT_MS,
    FABRIC_TIMEOUT_MS,
    stableTime: ({ context }) => context.stableMs,
  },
}).createMachine({
  id: 'rollout',
  context: ({ input }) => ({ ...input, assignments: [], reports: [], reason: null, isSeen: false }),
  initial: 'entering',
  on: { 'mesh.stop': '.detached' },
  states: {
    entering: { always: [{ guard: 'isRequest', target: 'preparing' }, { target: 'running' }] },
    preparing: {
      initial: 'checking',
      states: {
        checking: {
          after: { STEP_TIMEOUT_MS: 'recording' },
          invoke: {
            src: 'checkRequest',
            input: stepInput,
            onDone: 'rescuing',
            onError: 'recording',
          },
        },
        rescuing: {
          after: { STEP_TIMEOUT_MS: 'recording' },
          invoke: {
            src: 'rescueDatabases',
            input: stepInput,
            onDone: 'queued',
            onError: 'recording',
          },
        },
        queued: {
          after: { STEP_TIMEOUT_MS: 'recording' },
          invoke: {
            src: 'awaitTurn',
            input: stepInput,
            onDone: [
              { guard: isNext('release'), target: 'releasing' },
              { guard: isNext('publish'), target: 'publishing' },
              { target: 'checking' },
            ],
            onError: 'recording',
          },
        },
        releasing: {
          after: { STEP_TIMEOUT_MS: 'recording' },
          invoke: {
            src: 'runRelease',
            input: stepInput,
            onDone: 'publishing',
            onError: 'recording',
          },
        },
        publishing: {
          after: { STEP_TIMEOUT_MS: 'recording' },
          invoke: {
            src: 'publishPlan',
            input: stepInput,
            onDone: [{ guard: isNext('end'), target: '#rollout.detached' }, { target: 'checking' }],
            onError: 'recording',
          },
        },
        recording: {
          // The deployment controller closes a request that is left open here.
          after: { FABRIC_TIMEOUT_MS: '#rollout.detached' },
          invoke: {
            src: 'recordFailure',
            input: stepInput,
            onDone: [finishAsReturned[1], finishAsReturned[3]],
            onError: '#rollout.detached',
          },
        },
      },
    },
    running: {
      invoke: {
        src: 'watchSlots',
        input: ({ context: { app, generation } }) => ({ app, generation }),
      },
      on: {
        'slots.changed': { actions: { type: 'assignSlots', params: ({ event }) => event } },
        'deployment.ended': finishAsReported,
      },
      initial: 'choosing',
      states: {
        choosing: {
          always: [{ guard: 'isStopFirst', target: 'replacing' }, { target: 'proving' }],
        },
        proving: {
          always: [
            { guard: 'isFailed', target: 'reverting', actions: 'assignFailure' },
            { guard: 'areCandidatesReady', target: 'permitting' },
          ],
          after: { PHASE_TIMEOUT_MS: { target: 'reverting', actions: 'assignFailure' } },
        },
        permitting: {
          // No onError: if the fabric rejects this, the supervisor restarts the actor, which
          // rereads the fabric.
          after: { FABRIC_TIMEOUT_MS: '#rollout.crashing' },
          invoke: {
            src: 'permitSlots',
            input: ({ context: { app, generation, assignments } }) => ({
              app,
              generation,
              slots: assignments,
              permission: 'serve',
            }),
            onDone: 'switching',
          },
        },
        switching: {
          on: {
            // A slot that replaces one of a lost server has not been permitted to serve yet.
            'slots.changed': {
              guard: { type: 'hasNewSlot', params: ({ event }) => event },
              target: 'proving',
              actions: { type: 'assignSlots', params: ({ event }) => event },
            },
          },
          always: [
            { guard: 'isFailed', target: 'reverting', actions: 'assignFailure' },
            { guard: 'areAllServing', target: 'waiting' },
          ],
          after: { PHASE_TIMEOUT_MS: { target: 'reverting', actions: 'assignFailure' } },
        },
        waiting: {
          // The other processes have deadlines of their own, and a failure of one reverts all.
          always: [
            { guard: 'isLost', target: 'reverting', actions: 'assignFailure' },
            { guard: not('areAllServing'), target: 'choosing' },
            { guard: 'isInStep', target: 'watching' },
          ],
        },
        watching: {
          always: { guard: 'isLost', target: 'reverting', actions: 'assignFailure' },
          after: {
            stableTime: [{ guard: 'areAllServing', target: 'succeeding' }, { target: 'choosing' }],
          },
        },
        replacing: {
          always: [
            { guard: 'isFailed', target: 'reverting', actions: 'assignFailure' },
            { guard: 'areAllServing', target: 'waiting' },
            { guard: 'isNextDue', target: 'permittingNext' },
          ],
          after: { PHASE_TIMEOUT_MS: { target: 'reverting', actions: 'assignFailure' } },
        },
        permittingNext: {
          // No onError, as in `permitting`.
          after: { FABRIC_TIMEOUT_MS: '#rollout.crashing' },
          invoke: {
            src: 'permitSlots',
            input: ({ context }) => ({
              app: context.app,
              generation: context.generation,
              slots: [nextPausedSlot(context)].filter((slot) => slot !== undefined),
              permission: 'serve',
            }),
            onDone: 'replacing',
          },
        },
        succeeding: {
          // No onError, as in `permitting`.
          after: { FABRIC_TIMEOUT_MS: '#rollout.crashing' },
          invoke: {
            src: 'endDeployment',
            input: ({ context: { app, generation } }) => ({
              app,
              generation,
              outcome: 'succeeded',
              reason: null,
            }),
            onDone: finishAsReturned,
          },
        },
        reverting: {
          // No onError, as in `permitting`.
          after: { FABRIC_TIMEOUT_MS: '#rollout.crashing' },
          invoke: {
            src: 'endDeployment',
            input: ({ context: { app, generation, reason } }) => ({
              app,
              generation,
              outcome: 'reverted',
              reason,
            }),
            onDone: finishAsReturned,
          },
        },
      },
    },
    succeeded: { type: 'final' },
    reverted: { type: 'final' },
    superseded: { type: 'final' },
    stopped: { type: 'final' },
    crashing: {
      invoke: {
        src: 'crash',
        input: { message: 'The control plane did not respond within 30 s.' },
      },
    },
    detached: { type: 'final' },
  },
});
