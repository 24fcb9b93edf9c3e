/** Binds the instance machine to processes, probes, files and the fabric. */
import { fromCallback, fromPromise, type InputFrom } from 'xstate';
import { pause } from '../../machines/kernel/clock.ts';
import { diagnoseProbe, type Diagnosis } from '../../machines/workload/diagnosis.ts';
import { RELEASE_REFUSED, workloadError } from '../../machines/workload/errors.ts';
import type {
  InstanceRecord,
  ProcessExit,
  ProcessIdentity,
} from '../../machines/workload/instance-record.ts';
import type {
  InstanceChange,
  InstanceContext,
  InstanceFact,
  ProcessWatch,
  StartedProcess,
} from '../../machines/workload/instance-rules.ts';
import { instanceMachine } from '../../machines/workload/instance.machine.ts';
import type { Reason } from '../../machines/workload/plan.ts';
import { childSpec, type ChildSpec } from '../../supervisor/index.ts';
import { describeStopTimeout, endProcesses, killProcess, processSpecOf } from './app-process.ts';
import { createInstanceCertificates, type InstanceCertificates } from './instance-certificates.ts';
import { createHealthWatch, createStartWatch } from './health-watch.ts';
import {
  servesHttpAtPort,
  expectExposed,
  expectTaken,
  explainTaken,
  prepareRetry,
  withOthersTaken,
  watchForwarders,
} from './own-port.ts';
import { instancePath, pairPath } from './paths.ts';
import { isUnavailable } from './ports/fabric.ts';
import type { WorkloadPorts } from './ports/instance.ts';
import { followTrial, withTrial } from './trial.ts';

type Provided = NonNullable<Parameters<typeof instanceMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

/** Log lines shown for a failed instance. */
export const LOG_TAIL_LINES = 20;

/** Finds a process by its token, in case the previous runtime died before recording the PID. */
async function findByToken(
  { processes, fabric, homeId }: WorkloadPorts,
  token: string,
): Promise<ProcessIdentity | undefined> {
  const others = (await fabric.instances()).map((record) => record.token);
  const known = new Set(others.filter((other) => other !== token));
  return (await processes.strays(homeId, known)).find((stray) => stray.token === token);
}

async function startProcess(
  ports: WorkloadPorts,
  { record, files, taken: given }: Pick<InstanceContext, 'record' | 'files' | 'taken'>,
  signal: AbortSignal,
): Promise<StartedProcess> {
  if (files === null) throw new Error('There are no files to start.');
  const { type, port: fixed, healthPort, isImage } = files.settings;
  const known = given ?? expectExposed(ports, { record, settings: files.settings });
  const taken = known ?? (await expectTaken(ports, record, files.settings));
  const pick = () => ports.ports.pick(type === 'tcp' ? record.app : undefined);
  const port = taken === null && fixed !== undefined ? fixed : await pick();
  const assignedPort = fixed ?? port;
  // The port that it failed to bind is not necessarily its serving port.
  const own = fixed ?? (known === null ? taken?.[0] : null) ?? null;
  const inward: [number, number][] = [[port, own ?? port]];
  if (healthPort !== undefined && !isImage) inward.push([healthPort, healthPort]);
  const network =
    taken === null ? undefined : { taken: await withOthersTaken(ports, taken), inward };
  const offered = (await ports.actorFiles?.offer(record.app, files)) ?? files;
  const tried = await withTrial(ports, record, offered);
  const spec = await processSpecOf(ports, record, tried, assignedPort, network);
  signal.throwIfAborted();
  if (servesHttpAtPort(files.settings)) ports.ownPorts?.keep(record.instance, own);
  const MESH_SLOT = `${record.app}/${record.node}/${record.ordinal}`;
  // The file that Node apps preload leaves the addresses of such an app alone.
  const env = {
    ...spec.env,
    MESH_SLOT,
    ...(fixed !== undefined && !isImage && { MESH_FIXED_PORT: String(fixed) }),
  };
  const process = await ports.processes.spawn({ ...spec, env });
  try {
    // If this actor crashed during the spawn, its successor may have removed the record already.
    signal.throwIfAborted();
    await ports.fabric.recordInstance({ ...record, process, port });
  } catch (error) {
    await killProcess(ports, process);
    throw error;
  }
  return { process, port, toldPort: assignedPort };
}

async function adoptProcess(
  ports: WorkloadPorts,
  identities: InstanceCertificates,
  record: InstanceRecord,
) {
  const process = record.process ?? (await findByToken(ports, record.token));
  if (process === undefined || record.port === null || !(await ports.processes.isAlive(process))) {
    // The previous runtime may have been stopping the instance, whose program outlives its shell.
    if (record.process !== null) await ports.processes.endAll(record.token);
    throw workloadError(
      'MESH_ERR_INSTANCE_GONE',
      `Instance ${record.instance} is no longer running.`,
    );
  }
  const settings = await ports.files.settings(record.digest, record.instance);
  // The instance can keep using its current certificate, so a renewal error is no reason to stop
  // it.
  await identities
    .keep(record)
    .catch((error: unknown) => ports.warn(`renewing the certificate of ${record.instance}`, error));
  return { process, port: record.port, settings };
}

/**
 * Keeps the logs of recorded instances and only a few others, so that a crash loop cannot fill the
 * disk.
 */
async function pruneLogs({ fabric, logs }: WorkloadPorts, app: string): Promise<void> {
  const records = await fabric.instances({ app });
  await logs.prune(app, new Set(records.map(({ instance }) => instance)));
}

/** A killed process cannot say why it ended, so the mesh says it in both logs. Never rejects. */
async function logKill(
  { logs, warn }: WorkloadPorts,
  { app, instance }: InstanceRecord,
  message: string,
): Promise<void> {
  warn(`instance ${instance}`, message);
  await logs
    .note(app, instance, message)
    .catch((error: unknown) => warn(`instance ${instance}`, error));
}

const OVER_MEMORY = 'The process was killed for exceeding its memory limit (nutrients.memory_mb).';

const DAEMON =
  'The process exited with code 0 and left others running, so it probably went into the ' +
  'background. Start it so that it stays in the foreground.';

/**
 * Scales an app to zero because its only instance has finished. Its deployment succeeds first, so
 * that a caller who waits for the deployment does not see it as replaced.
 */
async function finish({ fabric }: WorkloadPorts, record: InstanceRecord): Promise<void> {
  const plan = await fabric.plan(record.app);
  if (plan?.intent !== 'run' || plan.max !== 1) return;
  const { app, generation, digest, restart, version, strategy, nutrients } = plan;
  if (digest !== record.digest || restart !== record.restart) return;
  await fabric.endDeployment(app, generation, 'succeeded', null);
  const basis = await fabric.basis(app);
  if ((await fabric.plan(app))?.generation !== generation) return;
  await fabric.publishIf({ app, digest, version, strategy, nutrients, min: 0, max: 0 }, { basis });
}

/**
 * Cleans up an instance. The endpoint is removed first, so that routing stops even if a later step
 * fails. The record is removed last, because no process may exist without one.
 */
async function reap(
  ports: WorkloadPorts,
  identities: InstanceCertificates,
  context: InstanceContext,
): Promise<Reason | null> {
  const { record, failure } = context;
  ports.processes.starts?.leave(record.instance);
  await ports.fabric.switchEndpoints([], [record.instance]);
  const process = context.process ?? (await findByToken(ports, record.token));
  const left = process === undefined ? 0 : await killProcess(ports, process);
  const hasExited = failure?.code === 'MESH_ERR_INSTANCE_EXITED';
  const hasQuit = hasExited && failure.exitCode === 0;
  // The slot learns of the exit only afterwards, so it does not start another instance.
  if (hasQuit && context.settings.mayExit) await finish(ports, record);

  const logTail =
    failure === null ? [] : await ports.logs.tail(record.app, record.instance, LOG_TAIL_LINES);
  const portConflict = failure === null ? '' : await explainTaken(ports, context);
  const trial = failure && (await ports.actorFiles?.report(record.instance));
  if (context.exit?.isOverMemory) await logKill(ports, record, OVER_MEMORY);

  await identities.release(record);
  // Continue on failure: a leftover directory is removed at the next start, but a leftover record
  // would look like an instance.
  await ports.files
    .discard(record.instance, record.app)
    .catch((error: unknown) => ports.warn(`removing the files of ${record.instance}`, error));
  await ports.fabric.forgetInstance(record.instance);
  await pruneLogs(ports, record.app).catch((error: unknown) =>
    ports.warn(`removing old logs of ${record.app}`, error),
  );

  if (failure === null) return null;
  if (trial?.refusal !== undefined)
    return {
      code: RELEASE_REFUSED,
      message: trial.refusal,
      instance: record.instance,
      logTail,
      ...(trial.finding && { diagnosis: { code: trial.finding } }),
    };

  const lastProbe = failure.lastProbe ?? context.lastProbe;
  const reason = { ...failure, lastProbe, logTail };
  if (hasQuit && left > 0) return { ...reason, message: DAEMON };

  // If the process exited, a failed probe is only a symptom.
  const probed = hasExited ? undefined : diagnoseProbe(lastProbe);
  const diagnosis: Diagnosis | undefined = portConflict ? { code: 'no_network' } : probed;
  return { ...reason, message: failure.message + portConflict, ...(diagnosis && { diagnosis }) };
}

/**
 * Whether the process crashed, as opposed to being stopped by SIGKILL, SIGTERM, SIGINT or SIGHUP. A
 * shell reports those as 128 plus the signal number.
 */
const isCrash = ({ exitCode, signal, isOverMemory }: ProcessExit): boolean =>
  isOverMemory === true ||
  (signal === null
    ? exitCode !== null && ![129, 130, 137, 143].includes(exitCode)
    : !/^SIG(?:KILL|TERM|INT|HUP)$/.test(signal));

/** Reports the process's exit, follows its trial and its forwarders, and enforces its limits. */
const createProcessWatch = (ports: WorkloadPorts) =>
  fromCallback<InstanceFact, ProcessWatch>(
    ({ input: { process, app, instance, memoryMb }, sendBack }) => {
      if (process === null) return undefined;
      const unlimit = ports.logs.limit(app, instance, (error) =>
        ports.warn(`rotating the log of ${instance}`, error),
      );
      const unlimitMemory = memoryMb && ports.processes.limitMemory(process, memoryMb);
      const unwatch = ports.processes.watchExit(process, (exit) => {
        // Stop routing immediately, because the endpoint is not removed until the next fabric
        // write.
        ports.requests.setAvailable(instance, false, isCrash(exit));
        sendBack({ type: 'process.exited', exit });
      });
      const controller = new AbortController();
      void followTrial(
        ports,
        { app, instance },
        () => endProcesses(ports, [process]),
        controller.signal,
      );
      watchForwarders(ports, instance, process, controller.signal).catch((error: unknown) =>
        ports.warn(`watching the network of ${instance}`, error),
      );
      return () => {
        controller.abort();
        unwatch();
        if (unlimitMemory) unlimitMemory();
        unlimit();
      };
    },
  );

export function createInstanceLogic(ports: WorkloadPorts) {
  const identities = createInstanceCertificates(ports);
  /** For each app, the last instance that was given a turn to be replaced. */
  const leaving = new Map<string, string>();
  const notify = (record: InstanceRecord, change: InstanceChange): void => {
    ports.tree.send(pairPath(record), change);
    ports.onInstance?.(record, change);
  };

  const actors: Bindings = {
    awaitTurn: createTurns(ports, leaving),
    prepareFiles: fromPromise(async ({ input: { record }, signal }) => {
      await ports.processes.starts?.enter(record.instance, signal);
      return ports.files.prepare(record, signal);
    }),
    certifyInstance: fromPromise(async ({ input: { record, settings }, signal }) => ({
      env: await identities.certify(record, settings, signal),
    })),
    startProcess: fromPromise(({ input, signal }) => startProcess(ports, input, signal)),
    prepareRetry: fromPromise(({ input }) => prepareRetry(ports, input.context)),
    adoptProcess: fromPromise(({ input: { record } }) => {
      // A crashed actor may have held the replacement turn. This actor checks the process again.
      if (leaving.get(record.app) === record.instance) leaving.delete(record.app);
      return adoptProcess(ports, identities, record);
    }),

    watchProcess: createProcessWatch(ports),
    watchStart: createStartWatch(ports),
    watchHealth: createHealthWatch(ports),

    // Remove the endpoint first, so that nobody routes to an instance that is draining.
    drainRequests: fromPromise(async ({ input: { instance, deadlineMs }, signal }) => {
      await ports.fabric.switchEndpoints([], [instance]);
      return ports.requests.drain(instance, { deadlineMs, signal });
    }),
    reapProcess: fromPromise(({ input, signal }) =>
      reap(ports, identities, input.context).catch((error: unknown) => {
        // The runtime has stopped in the meantime. The next runtime finds the record and cleans up.
        if (signal.aborted && isUnavailable(error)) throw error;
        ports.warn(`cleaning up after instance ${input.context.record.instance}`, error);
        throw error;
      }),
    ),
  };

  return instanceMachine.provide({
    actors,
    actions: {
      setAvailable: (_, { instance, isAvailable }) =>
        ports.requests.setAvailable(instance, isAvailable),
      tellReady: ({ context }, { record, port }) => {
        // A crashed actor may have taken the process out of rotation.
        if (context.adopt) ports.requests.setAvailable(record.instance, true);
        notify(record, { type: 'instance.ready', instance: record.instance, port: port ?? 0 });
      },
      tellEnded: (_, { record, reason }) => {
        const jitter = ports.random.fraction();
        const { instance, createdAtMs } = record;
        const livedMs = ports.clock.now() - createdAtMs;
        notify(record, { type: 'instance.ended', instance, reason, jitter, livedMs });
      },
      signalProcess: ({ context }, { process, signal }) => {
        // The instance may have failed while serving, so remove its endpoint before signalling it.
        ports.fabric
          .switchEndpoints([], [context.record.instance])
          .catch((error: unknown) => ports.warn('removing an endpoint', error));
        if (process === null) return;
        if (signal === 'SIGKILL') {
          const message = `${describeStopTimeout(context.settings)} To allow more time, raise stopTimeoutMs.`;
          void logKill(ports, context.record, message);
        }
        ports.processes
          .signal(process, signal)
          .catch((error: unknown) => ports.warn(`sending ${signal} to ${process.pid}`, error));
      },
    },
  });
}

/** Temporary: a crash is reported to the agent/app actor, which adopts the process again. */
export const instanceChildSpec = (
  logic: ReturnType<typeof createInstanceLogic>,
  input: InputFrom<typeof instanceMachine>,
): ChildSpec =>
  childSpec({ id: input.record.instance, logic, input, restart: 'temporary', shutdown: 1_000 });

// Replacement turns, so that an app's instances are never all replaced at once.

/** How often a waiting instance checks for its turn. */
const TURN_POLL_MS = 1_000;

const isUp = ({ tree }: WorkloadPorts, { node: agent, instance }: InstanceRecord): boolean => {
  const snapshot = tree.snapshotOf(instancePath(agent, instance)) as
    | { value?: { running?: { up?: unknown } } }
    | undefined;
  return snapshot?.value?.running?.up !== undefined;
};

/**
 * Resolves when every other slot of the app has an instance that is up (however slow), and no other
 * replacement is in progress. If all instances fail for an external reason, such as a database
 * outage, they are replaced one at a time while the rest keep running.
 */
function createTurns(ports: WorkloadPorts, leaving: Map<string, string>) {
  const { fabric, clock } = ports;

  const isTurnOf = async (
    { app, instance }: InstanceRecord,
    signal: AbortSignal,
  ): Promise<boolean> => {
    const wanted = await fabric.assignments(app);
    const records = await fabric.instances({ app });
    // No awaits from here on, so that two instances cannot both take the turn.
    const last = leaving.get(app);
    if (last !== undefined && records.some((one) => one.instance === last)) return false;
    const up = records.filter((one) => one.role === 'active' && isUp(ports, one));
    if (up.length < wanted.length || signal.aborted) return false;
    leaving.set(app, instance);
    return true;
  };

  return fromPromise<void, { record: InstanceRecord }>(async ({ input: { record }, signal }) => {
    while (!signal.aborted && !(await isTurnOf(record, signal))) await pause(clock, TURN_POLL_MS);
  });
}
