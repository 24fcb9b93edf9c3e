/** The test models of the workload machines. */
import {
  CRASH_LOOP_FAILURES,
  hasFailed,
  type AgentAppContext,
  type Goal,
  type SlotInstance,
  type agentAppMachine,
} from '../../../machines/workload/agent-app.machine.ts';
import type { agentMachine } from '../../../machines/workload/agent.machine.ts';
import type { edgeMachine } from '../../../machines/workload/edge.machine.ts';
import {
  DEFAULT_SETTINGS,
  type InstanceContext,
} from '../../../machines/workload/instance-rules.ts';
import type { instanceMachine } from '../../../machines/workload/instance.machine.ts';
import type {
  Permission,
  SlotReport,
  SlotState,
  Strategy,
} from '../../../machines/workload/plan.ts';
import type { RolloutEvent, rolloutMachine } from '../../../machines/workload/rollout.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';
import { DIGEST_B, SLOT, assignment, instanceRecord } from './workload-samples.ts';

/** A running process. */
export const PROCESS = { pid: 7, startTicks: 7, bootId: 'b', token: '00'.repeat(16) };
/** The instance that a slot adopts when it starts. */
export const SERVED = instanceRecord({
  instance: 'hello-old',
  role: 'active',
  process: PROCESS,
  port: 9,
});

/** The suffix of an instance id, which differs for each digest. */
export const suffixOf = ({ digest }: Pick<Goal, 'digest'>): string => digest.slice(0, 1);
const INSTANCES = [SERVED.instance, 'hello-a', 'hello-b'];

const toB = (permission: Permission, strategy: Strategy = 'blue_green') =>
  assignment({ digest: DIGEST_B, generation: 2, permission, strategy });
/** The trial period outlasts every other timer of the machine. */
const TRIAL_MS = 600_000;
const SWITCHED = { trialMs: 0, holdsPort: false };
const EXITED = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It exited.' };

/** Failures are counted exactly only in these states, because counting them everywhere would make
 * the graph five times as large. */
const isAlone = ({ desired, active, candidate, lastServed, retiring }: AgentAppContext): boolean =>
  desired?.generation === 1 &&
  [active, candidate, lastServed].every((one) => one === null) &&
  retiring.length === 0;

/** Likewise, only the first generation tracks whether a serving instance is in a crash loop. */
const isFirst = ({ desired, retiring }: AgentAppContext): boolean =>
  desired?.generation === 1 && retiring.length === 0;

/** A slot that is assigned the first revision, with or without an instance to adopt. */
export const agentAppModel: ModelOptions<typeof agentAppMachine> = {
  input: { slot: SLOT, desired: assignment() },
  samples: [
    { type: 'assign', desired: null },
    { type: 'assign', desired: toB('hold') },
    { type: 'assign', desired: toB('launch') },
    { type: 'assign', desired: toB('serve') },
    { type: 'assign', desired: toB('serve', 'stop_first') },
    { type: 'assign', desired: assignment({ generation: 3 }) },
    ...INSTANCES.map((instance) => ({ type: 'instance.ready', instance, port: 9 }) as const),
    ...INSTANCES.map(
      (instance) => ({ type: 'instance.ended', instance, reason: EXITED, jitter: 0 }) as const,
    ),
    { type: 'instance.lost', instance: 'hello-a' },
    { type: 'report.failed', message: 'The disk is full.' },
    { type: 'mesh.stop' },
  ],
  outputs: {
    recoverSlot: [[], [SERVED]].map((found) => ({ found, lastGood: null })),
    switchTraffic: ({ to, from }: { to: SlotInstance | null; from: SlotInstance | null }) =>
      to?.digest === DIGEST_B && from !== null
        ? [SWITCHED, { ...SWITCHED, trialMs: TRIAL_MS }]
        : [SWITCHED],
    recordInstance: ({ goal }: { goal: Goal | null }) =>
      goal === null ? [] : [instanceRecord({ ...goal, instance: `hello-${suffixOf(goal)}` })],
  },
  serialize: (context: AgentAppContext, inputOf) => ({
    desired: context.desired && [
      context.desired.permission,
      context.desired.strategy,
      context.desired.digest,
    ],
    active: context.active?.digest,
    candidate: context.candidate?.digest,
    isRetiring: context.retiring.length > 0,
    hasFailed: hasFailed(context),
    failures: Math.min(context.failures, isAlone(context) ? CRASH_LOOP_FAILURES : 1),
    isLooping: isFirst(context) && context.failures >= CRASH_LOOP_FAILURES,
    goal: (inputOf('recordInstance') as { goal: Goal | null } | undefined)?.goal?.digest,
  }),
};

const FILES = { settings: DEFAULT_SETTINGS, command: '/x', args: [], env: {}, folder: '/' };
const CERTIFIED_FILES = { ...FILES, settings: { ...DEFAULT_SETTINGS, identity: 'required' } };

/** An instance that launches a new process or adopts a running one. */
export const instanceModel = (adopt: boolean): ModelOptions<typeof instanceMachine> => ({
  input: {
    record: instanceRecord({ port: 9, ...(adopt && { process: PROCESS, role: 'active' }) }),
    adopt,
  },
  samples: [
    { type: 'process.exited', exit: { exitCode: 1, signal: null } },
    { type: 'process.exited', exit: { exitCode: null, signal: 'SIGKILL' } },
    { type: 'health.passed' },
    { type: 'health.failed', message: 'It answered 503.' },
    { type: 'port.found', port: 9 },
    { type: 'port.hijacked' },
    { type: 'port.exposed' },
    { type: 'drain' },
    { type: 'abort' },
    { type: 'mesh.stop' },
  ],
  outputs: {
    prepareFiles: [FILES, CERTIFIED_FILES],
    certifyInstance: [{ env: { MESH_CERT_FILE: '/c' } }],
    startProcess: [{ process: PROCESS, port: 9, toldPort: 9 }],
    prepareRetry: [null, []],
    adoptProcess: [{ process: PROCESS, port: 9, settings: DEFAULT_SETTINGS }],
    reapProcess: ({ context: { failure, lastProbe } }: { context: InstanceContext }) => [
      failure && { ...failure, lastProbe: failure.lastProbe ?? lastProbe, logTail: [] },
    ],
  },
  serialize: ({
    files,
    failedProbes,
    failure,
    exit,
    isAsked,
    process,
    mayRetry,
  }: InstanceContext) => ({
    mayRetry,
    // Once the process has started, its certificate does not affect any transition.
    isCertified: process === null && files?.settings.identity === 'required',
    failedProbes: Math.min(failedProbes, 3),
    failure: failure?.code,
    exit: exit?.signal ?? exit?.exitCode,
    isAsked,
    isStarted: process !== null,
  }),
});

/** An agent without resource limits. */
export const agentModel: ModelOptions<typeof agentMachine> = {
  input: { node: SLOT.node, cpuMilli: 0, memoryMb: 0 },
  samples: [
    { type: 'assignments.changed', assignments: [assignment()] },
    { type: 'heartbeat.failed', message: 'The disk is full.' },
    { type: 'pairs.gone' },
    { type: 'retire' },
    { type: 'mesh.stop' },
  ],
};

export const edgeModel: ModelOptions<typeof edgeMachine> = {
  input: undefined,
  samples: [
    { type: 'routes.published', apps: 1, targets: 1 },
    { type: 'routes.failed', message: 'The table is full.' },
    { type: 'mesh.stop' },
  ],
  outputs: { openEdge: [{ port: 8080 }] },
};

const reportOf = (ordinal: number, state: SlotState): SlotReport => ({
  ...SLOT,
  ordinal,
  generation: 1,
  state,
  reason: null,
  restarts: 0,
  updatedAtMs: 0,
});

const seen = (permissions: Permission[], states: SlotState[], isAhead = false): RolloutEvent => ({
  type: 'slots.changed',
  ...(isAhead && { isAhead }),
  assignments: permissions.map((permission, ordinal) => assignment({ ordinal, permission })),
  reports: states.map((state, ordinal) => reportOf(ordinal, state)),
});

const ENDINGS = ['succeeded', 'reverted', 'failed', 'superseded', 'stopped'] as const;

/** A command, until it has published its plan. */
export const requestModel: ModelOptions<typeof rolloutMachine> = {
  input: { app: 'hello', generation: 0, strategy: 'blue_green', stableMs: 0, request: 'a1' },
  samples: [{ type: 'mesh.stop' }],
  outputs: {
    awaitTurn: ['release', 'publish', 'draft'],
    publishPlan: ['end', 'draft'],
    recordFailure: ['failed', 'superseded'],
  },
};

/** A deployment over two slots. */
export const rolloutModel = (strategy: Strategy): ModelOptions<typeof rolloutMachine> => ({
  input: { app: 'hello', generation: 1, strategy, stableMs: 5_000 },
  samples: [
    seen(['launch', 'launch'], ['launching', 'launching']),
    seen(['launch', 'launch'], ['candidate_ready', 'serving']),
    seen(['launch', 'launch'], ['candidate_ready', 'failed']),
    seen(['serve', 'serve'], ['serving', 'candidate_ready']),
    seen(['serve', 'serve'], ['serving', 'serving']),
    seen(['serve', 'serve'], ['serving', 'serving'], true),
    seen(['serve', 'serve'], ['serving', 'backing_off']),
    seen(['serve', 'hold'], ['serving', 'pending']),
    seen(['hold', 'hold'], ['pending', 'pending']),
    seen(['serve', 'hold'], ['crash_looping', 'pending']),
    ...ENDINGS.map((outcome) => ({ type: 'deployment.ended', outcome }) as const),
    { type: 'mesh.stop' },
  ],
  outputs: { endDeployment: ENDINGS },
  serialize: ({ assignments, reports, isSeen, isAhead }) => [
    isSeen,
    isAhead === true,
    assignments.map(({ permission }) => permission),
    reports.map(({ state }) => state),
  ],
});
