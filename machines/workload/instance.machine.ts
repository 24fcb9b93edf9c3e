/**
 * The lifecycle of one instance (an OS process), from unpacking its files to cleaning up. Decides
 * when the instance is ready, when it has failed, and how it stops: drain, SIGTERM, then SIGKILL to
 * the process group after a timeout. The agent/app machine decides whether to restart or roll back.
 *
 * `mesh.stop` detaches and leaves the process running for the next runtime to adopt; only `drain`
 * and `abort` stop it.
 * Source: the instance launch in workload flows B and E. Bound by
 * `actors/workload/instance.actor.ts`.
 */
import { and, assertEvent, assign, setup } from 'xstate';
import { unbound, unboundAction, unboundWatch } from '../kernel/unbound.ts';
import { diagnoseProbe, probeText } from './diagnosis.ts';
import type { InstanceRecord, ProcessExit, ProcessIdentity } from './instance-record.ts';
import {
  DEFAULT_SETTINGS,
  QUEUE_MS_MAX,
  reasonOf,
  type HealthWatch,
  type InstanceContext,
  type InstanceEvent,
  type InstanceFact,
  type InstanceInput,
  type InstanceOutput,
  type LaunchSettings,
  type PreparedFiles,
  type ProcessWatch,
  type StartedProcess,
} from './instance-rules.ts';
import type { StopSignal } from './manifest.schema.ts';
import type { Reason } from './plan.ts';

/** Queue time plus two minutes. Verifying and extracting even a large spore takes only seconds. */
const PREPARE_TIMEOUT_MS = QUEUE_MS_MAX + 120_000;
/** A fallback: the wait for the first mesh certificate has its own, shorter timeout. */
const CERTIFY_TIMEOUT_MS = 60_000;
/** fork and exec take milliseconds, unless the server is out of memory or otherwise broken. */
const SPAWN_TIMEOUT_MS = 15_000;
/** A process that survives SIGKILL this long is stuck in the kernel (state D) and is abandoned. */
const KILL_TIMEOUT_MS = 10_000;
/** A fallback in case the drain effect misses its own deadline. */
const DRAIN_GRACE_MS = 2_000;
/** Cleaning up an exited instance's files and records is not worth a long wait. */
const REAP_TIMEOUT_MS = 10_000;
/**
 * Replacing the app's other instances first takes minutes at most. After this, the instance is
 * re-evaluated.
 */
const TURN_TIMEOUT_MS = 600_000;
const hasTooManyFailures = (failedProbes: number, failuresMax: number): boolean =>
  failedProbes >= failuresMax;

/** Describes an unexpected exit for the operator. */
function exitReason(instance: string, exit: ProcessExit, lastProbe: string | null): Reason {
  const how = exit.isOverMemory
    ? 'was killed for exceeding its memory limit (nutrients.memory_mb in its manifest)'
    : exit.signal !== null
      ? `was killed by ${exit.signal}`
      : exit.exitCode !== null
        ? `exited with code ${exit.exitCode}`
        : 'is no longer running';
  const { exitCode, signal } = exit;
  return {
    code: 'MESH_ERR_INSTANCE_EXITED',
    message: `The process ${how}.`,
    instance,
    exitCode,
    signal,
    lastProbe,
  };
}

type FailureCode = keyof typeof FAILURES;

const FAILURES = {
  MESH_ERR_INSTANCE_PREPARE_TIMEOUT: 'Verifying and unpacking the package timed out.',
  MESH_ERR_CERTIFICATE_TIMEOUT: 'The Coordinator did not issue a mesh certificate in time.',
  MESH_ERR_INSTANCE_SPAWN_TIMEOUT: 'The process could not be started in time.',
  MESH_ERR_INSTANCE_NOT_HEALTHY: 'The instance passed no health check in time.',
  MESH_ERR_INSTANCE_PORT_HIJACKED: "Another process is listening on this instance's port.",
  MESH_ERR_INSTANCE_PORT_EXPOSED:
    'The app listens on a public address, where clients could bypass the proxy.',
  MESH_ERR_INSTANCE_UNHEALTHY: 'The instance stopped passing its health checks.',
};

function failureMessage(code: FailureCode, { settings, lastProbe }: InstanceContext): string {
  const limit =
    code === 'MESH_ERR_INSTANCE_NOT_HEALTHY'
      ? ` The limit is ${settings.startTimeoutMs / 1000} s (health.startTimeoutMs).`
      : '';
  const status = diagnoseProbe(lastProbe)?.value ?? '';
  const isPlainStatus = lastProbe === probeText('http_status', status);
  const hint =
    isPlainStatus && /^(?:40[45]|5\d\d)$/.test(status)
      ? ` GET ${settings.healthPath} returned ${lastProbe}.`
      : '';
  return FAILURES[code] + limit + hint;
}

function healthWatchOf({
  context: { record, process, port, toldPort, settings },
}: Args): HealthWatch {
  const { app, node, instance, digest, version, restart } = record;
  return {
    owner: { app, node, instance, digest, version, restart },
    process,
    port,
    toldPort,
    settings,
  };
}

const messageOf = (event: InstanceEvent): string => {
  assertEvent(event, 'health.failed');
  return event.message;
};

interface Args {
  readonly context: InstanceContext;
}

/** Records a failure that the machine detected itself. */
const fail = (code: FailureCode) => ({ type: 'assignFailure', params: { code } }) as const;

const takeFiles = {
  type: 'assignFiles',
  params: ({ event }: { readonly event: { readonly output: PreparedFiles } }) => ({
    files: event.output,
  }),
} as const;

const takeExit = {
  type: 'assignExit',
  params: ({ event }: { readonly event: { readonly exit: ProcessExit } }) => ({ exit: event.exit }),
} as const;

const takenOf = ({ event }: { readonly event: { readonly output: readonly number[] | null } }) => ({
  taken: event.output,
});

/** Records the error of a failed effect. */
const failError = {
  type: 'assignError',
  params: ({ event }: { readonly event: { readonly error: unknown } }) => ({ error: event.error }),
} as const;

/** Signals go to the whole process group. */
const sendStopSignal = {
  type: 'signalProcess',
  params: ({ context: { process, settings } }: Args) => ({
    process,
    signal: settings.stopSignal ?? 'SIGTERM',
  }),
} as const;

const kill = {
  type: 'signalProcess',
  params: ({ context: { process } }: Args) => ({ process, signal: 'SIGKILL' as const }),
} as const;

/** The proxy prefers available instances over unavailable ones. */
const setAvailable = (isAvailable: boolean) =>
  ({
    type: 'setAvailable',
    params: ({ context: { record } }: Args) => ({ instance: record.instance, isAvailable }),
  }) as const;

/** The instance is responding again. */
const recover = ['forgetFailedProbes', setAvailable(true)] as const;

/** Tells the slot that the instance can receive traffic. */
const notifyReady = {
  type: 'tellReady',
  params: ({ context: { record, port } }: Args) => ({ record, port }),
} as const;

/** Tells the slot that the instance has exited and been cleaned up, and why. */
const notifyEnded = {
  type: 'tellEnded',
  params: ({ context: { record, failure } }: Args) => ({ record, reason: failure }),
} as const;

export const instanceMachine = setup({
  types: {} as {
    input: InstanceInput;
    context: InstanceContext;
    events: InstanceEvent;
    output: InstanceOutput;
  },
  actors: {
    prepareFiles: unbound<PreparedFiles, { record: InstanceRecord }>('prepareFiles'),
    certifyInstance: unbound<
      { readonly env: Readonly<Record<string, string>> },
      { record: InstanceRecord; settings: LaunchSettings }
    >('certifyInstance'),
    startProcess: unbound<
      StartedProcess,
      { record: InstanceRecord; files: PreparedFiles | null; taken: readonly number[] | null }
    >('startProcess'),
    adoptProcess: unbound<
      StartedProcess & { settings: LaunchSettings },
      { record: InstanceRecord }
    >('adoptProcess'),
    watchProcess: unboundWatch<InstanceFact, ProcessWatch>('watchProcess'),
    watchStart: unboundWatch<InstanceFact, HealthWatch>('watchStart'),
    watchHealth: unboundWatch<InstanceFact, HealthWatch>('watchHealth'),
    drainRequests: unbound<unknown, { instance: string; deadlineMs: number }>('drainRequests'),
    awaitTurn: unbound<void, { record: InstanceRecord }>('awaitTurn'),
    prepareRetry: unbound<readonly number[] | null, { context: InstanceContext }>('prepareRetry'),
    reapProcess: unbound<Reason | null, { context: InstanceContext }>('reapProcess'),
  },
  guards: {
    isAdopting: ({ context }) => context.adopt,
    wasServing: ({ context }) => context.adopt && context.record.role !== 'candidate',
    wantsCertificate: (_, { files }: { files: PreparedFiles }) =>
      (files.settings.identity ?? 'none') !== 'none',
    isAsked: ({ context }) => context.isAsked,
    mayRetry: ({ context }) => context.mayRetry && !context.isAsked,
    isPortTaken: (_, { taken }: { taken: readonly number[] | null }) => taken !== null,
    isWarm: ({ context }) => context.adopt || context.settings.warmupMs === 0,
    isBeyondTolerance: ({ context }) =>
      hasTooManyFailures(context.failedProbes + 1, context.settings.failuresMax),
  },
  actions: {
    tellReady: unboundAction<{ record: InstanceRecord; port: number | null }>('tellReady'),
    tellEnded: unboundAction<{ record: InstanceRecord; reason: Reason | null }>('tellEnded'),
    signalProcess: unboundAction<{
      process: ProcessIdentity | null;
      signal: StopSignal | 'SIGKILL';
    }>('signalProcess'),
    setAvailable: unboundAction<{ instance: string; isAvailable: boolean }>('setAvailable'),

    assignFiles: assign((_, { files }: { files: PreparedFiles }) => ({
      files,
      settings: files.settings,
    })),
    assignEnvironment: assign(
      ({ context: { files } }, { env }: { env: Readonly<Record<string, string>> }) => ({
        files: files && { ...files, env: { ...files.env, ...env } },
      }),
    ),
    assignProcess: assign((_, started: StartedProcess & { settings?: LaunchSettings }) => started),
    assignFailure: assign(({ context }, { code }: { code: FailureCode }) => ({
      failure: {
        code,
        message: failureMessage(code, context),
        instance: context.record.instance,
        lastProbe: context.lastProbe,
      },
    })),
    assignError: assign(({ context }, { error }: { error: unknown }) => ({
      failure: reasonOf(error, context.record.instance),
    })),
    assignReaped: assign((_, { failure }: { failure: Reason | null }) => ({ failure })),
    assignExit: assign(({ context }, { exit }: { exit: ProcessExit }) => ({
      exit,
      failure:
        context.failure ??
        (context.isAsked ? null : exitReason(context.record.instance, exit, context.lastProbe)),
    })),
    assignPort: assign((_, { port }: { port: number }) => ({ port })),
    assignRetry: assign((_, { taken }: { taken: readonly number[] | null }) => ({
      taken,
      mayRetry: false,
      process: null,
      exit: null,
      failure: null,
      failedProbes: 0,
      lastProbe: null,
    })),
    // Probe failures during start-up are irrelevant to a later exit.
    assignUp: assign({ mayRetry: false, failedProbes: 0, lastProbe: null }),
    assignAsked: assign({ isAsked: true }),
    countFailedProbe: assign(({ context, event }) => ({
      failedProbes: context.failedProbes + 1,
      lastProbe: messageOf(event),
    })),
    forgetFailedProbes: assign({ failedProbes: 0 }),
  },
  delays: {
    PREPARE_TIMEOUT_MS,
    CERTIFY_TIMEOUT_MS,
    SPAWN_TIMEOUT_MS,
    KILL_TIMEOUT_MS,
    REAP_TIMEOUT_MS,
    TURN_TIMEOUT_MS,
    startTimeout: ({ context }) => context.settings.startTimeoutMs,
    warmup: ({ context }) => context.settings.warmupMs,
    drainTimeout: ({ context }) => context.settings.drainTimeoutMs + DRAIN_GRACE_MS,
    stopTimeout: ({ context }) => context.settings.stopTimeoutMs,
    replaceTimeout: ({ context }) => context.settings.replaceAfterMs,
  },
}).createMachine({
  id: 'instance',
  context: ({ input }) => ({
    ...input,
    files: null,
    process: input.record.process,
    port: input.record.port,
    toldPort: null,
    mayRetry: !input.adopt,
    taken: null,
    settings: DEFAULT_SETTINGS,
    failedProbes: 0,
    lastProbe: null,
    exit: null,
    failure: null,
    isAsked: false,
  }),
  output: ({ context }) => ({ failure: context.failure }),
  initial: 'choosing',
  on: { 'mesh.stop': '.detached' },
  states: {
    choosing: { always: [{ guard: 'isAdopting', target: 'adopting' }, { target: 'preparing' }] },
    preparing: {
      invoke: {
        src: 'prepareFiles',
        input: ({ context: { record } }) => ({ record }),
        onDone: [
          {
            guard: { type: 'wantsCertificate', params: ({ event }) => ({ files: event.output }) },
            target: 'certifying',
            actions: takeFiles,
          },
          { target: 'starting', actions: takeFiles },
        ],
        onError: { target: 'reaping', actions: failError },
      },
      on: {
        drain: { target: 'reaping', actions: 'assignAsked' },
        abort: { target: 'reaping', actions: 'assignAsked' },
      },
      after: {
        PREPARE_TIMEOUT_MS: {
          target: 'reaping',
          actions: fail('MESH_ERR_INSTANCE_PREPARE_TIMEOUT'),
        },
      },
    },
    certifying: {
      // Obtain the certificate first, so that the process has it from the start.
      invoke: {
        src: 'certifyInstance',
        input: ({ context: { record, settings } }) => ({ record, settings }),
        onDone: {
          target: 'starting',
          actions: { type: 'assignEnvironment', params: ({ event }) => event.output },
        },
        onError: { target: 'reaping', actions: failError },
      },
      on: {
        drain: { target: 'reaping', actions: 'assignAsked' },
        abort: { target: 'reaping', actions: 'assignAsked' },
      },
      after: {
        CERTIFY_TIMEOUT_MS: { target: 'reaping', actions: fail('MESH_ERR_CERTIFICATE_TIMEOUT') },
      },
    },
    starting: {
      // Wait for the spawn even if a stop is requested, so that the process is not orphaned.
      invoke: {
        src: 'startProcess',
        input: ({ context: { record, files, taken } }) => ({ record, files, taken }),
        onDone: {
          target: 'started',
          actions: { type: 'assignProcess', params: ({ event }) => event.output },
        },
        onError: { target: 'reaping', actions: failError },
      },
      on: { drain: { actions: 'assignAsked' }, abort: { actions: 'assignAsked' } },
      after: {
        SPAWN_TIMEOUT_MS: { target: 'reaping', actions: fail('MESH_ERR_INSTANCE_SPAWN_TIMEOUT') },
      },
    },
    adopting: {
      invoke: {
        src: 'adoptProcess',
        input: ({ context: { record } }) => ({ record }),
        onDone: {
          target: 'started',
          actions: { type: 'assignProcess', params: ({ event }) => event.output },
        },
        onError: { target: 'reaping', actions: failError },
      },
      on: { drain: { actions: 'assignAsked' }, abort: { actions: 'assignAsked' } },
      after: {
        SPAWN_TIMEOUT_MS: { target: 'reaping', actions: fail('MESH_ERR_INSTANCE_SPAWN_TIMEOUT') },
      },
    },
    started: {
      always: [
        // An adopted process may have requests in progress.
        { guard: and(['isAsked', 'isAdopting']), target: 'running.draining' },
        { guard: 'isAsked', target: 'running.terminating' },
        { target: 'running' },
      ],
    },
    running: {
      invoke: {
        src: 'watchProcess',
        input: ({ context: { process, record, settings } }) => ({
          process,
          memoryMb: settings.limits?.memoryMb,
          app: record.app,
          instance: record.instance,
        }),
      },
      on: {
        'process.exited': [
          { guard: 'mayRetry', target: 'retrying', actions: takeExit },
          { target: 'reaping', actions: takeExit },
        ],
        'port.found': {
          actions: { type: 'assignPort', params: ({ event: { port } }) => ({ port }) },
        },
        abort: { target: '.terminating', actions: 'assignAsked' },
      },
      initial: 'probing',
      states: {
        probing: {
          invoke: { src: 'watchStart', input: healthWatchOf },
          on: {
            'health.failed': { actions: 'countFailedProbe' },
            'health.passed': 'up',
            'port.hijacked': {
              target: 'terminating',
              actions: fail('MESH_ERR_INSTANCE_PORT_HIJACKED'),
            },
            'port.exposed': {
              target: 'terminating',
              actions: fail('MESH_ERR_INSTANCE_PORT_EXPOSED'),
            },
            drain: [
              // An adopted process has been receiving requests all along.
              { guard: 'isAdopting', target: 'draining', actions: 'assignAsked' },
              { target: 'terminating', actions: 'assignAsked' },
            ],
          },
          after: {
            startTimeout: [
              // An adopted process was already serving, and may just be busy.
              { guard: 'wasServing', target: 'up.unresponsive' },
              { target: 'terminating', actions: fail('MESH_ERR_INSTANCE_NOT_HEALTHY') },
            ],
          },
        },
        up: {
          entry: 'assignUp',
          invoke: { src: 'watchHealth', input: healthWatchOf },
          on: {
            'health.passed': { actions: 'forgetFailedProbes' },
            'health.failed': { actions: 'countFailedProbe' },
            drain: { target: 'draining', actions: 'assignAsked' },
          },
          initial: 'warming',
          states: {
            warming: {
              always: { guard: 'isWarm', target: 'healthy' },
              on: {
                'health.failed': [
                  {
                    guard: 'isBeyondTolerance',
                    target: '#instance.running.terminating',
                    actions: ['countFailedProbe', fail('MESH_ERR_INSTANCE_UNHEALTHY')],
                  },
                  { actions: 'countFailedProbe' },
                ],
              },
              after: { warmup: 'healthy' },
            },
            healthy: {
              entry: notifyReady,
              on: {
                'health.failed': [
                  {
                    guard: 'isBeyondTolerance',
                    target: 'unresponsive',
                    actions: 'countFailedProbe',
                  },
                  { actions: 'countFailedProbe' },
                ],
              },
            },
            // A slow instance, or one whose port is briefly closed, may recover. The proxy prefers
            // other instances, and in-flight requests continue.
            unresponsive: {
              entry: setAvailable(false),
              on: {
                'health.passed': { target: 'healthy', actions: recover },
                // Repeat this, because the proxy may have a new routing table by now.
                'health.failed': { actions: ['countFailedProbe', setAvailable(false)] },
              },
              after: { replaceTimeout: 'stuck' },
            },
            // Wait for a turn to be replaced, so that an app's instances are never all replaced at
            // once.
            stuck: {
              entry: setAvailable(false),
              invoke: {
                src: 'awaitTurn',
                input: ({ context: { record } }) => ({ record }),
                onDone: {
                  target: '#instance.running.draining',
                  actions: fail('MESH_ERR_INSTANCE_UNHEALTHY'),
                },
                // The turn cannot be determined without the fabric, so keep the instance running.
                onError: 'unresponsive',
              },
              on: { 'health.passed': { target: 'healthy', actions: recover } },
              after: { TURN_TIMEOUT_MS: 'unresponsive' },
            },
          },
        },
        draining: {
          invoke: {
            src: 'drainRequests',
            input: ({ context: { record, settings } }) => ({
              instance: record.instance,
              deadlineMs: settings.drainTimeoutMs,
            }),
            onDone: 'terminating',
            // A failed drain must not keep the process alive.
            onError: 'terminating',
          },
          after: { drainTimeout: 'terminating' },
        },
        terminating: {
          entry: sendStopSignal,
          on: { abort: { actions: 'assignAsked' } },
          after: { stopTimeout: 'killing' },
        },
        killing: {
          entry: kill,
          on: { abort: { actions: 'assignAsked' } },
          after: { KILL_TIMEOUT_MS: '#instance.reaping' },
        },
      },
    },
    // If the program's port was taken or public, retry once in a separate network namespace.
    retrying: {
      invoke: {
        src: 'prepareRetry',
        input: ({ context }) => ({ context }),
        onDone: [
          {
            guard: { type: 'isPortTaken', params: takenOf },
            target: 'starting',
            actions: { type: 'assignRetry', params: takenOf },
          },
          { target: 'reaping' },
        ],
        // The original exit reason is still reported.
        onError: 'reaping',
      },
      on: {
        drain: { target: 'reaping', actions: 'assignAsked' },
        abort: { target: 'reaping', actions: 'assignAsked' },
      },
      after: { SPAWN_TIMEOUT_MS: 'reaping' },
    },
    reaping: {
      invoke: {
        src: 'reapProcess',
        input: ({ context }) => ({ context }),
        onDone: {
          target: 'ended',
          actions: { type: 'assignReaped', params: ({ event }) => ({ failure: event.output }) },
        },
        // The instance has still exited. Leftover files are removed at the next start.
        onError: 'ended',
      },
      after: { REAP_TIMEOUT_MS: 'ended' },
    },
    ended: { type: 'final', entry: notifyEnded },
    detached: { type: 'final' },
  },
});
