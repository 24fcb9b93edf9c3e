/** Starts and stops processes in an app's environment, for both instances and one-off commands. */
import { workloadError } from '../../machines/workload/errors.ts';
import type {
  InstanceRecord,
  ProcessExit,
  ProcessIdentity,
} from '../../machines/workload/instance-record.ts';
import {
  DEFAULT_SETTINGS,
  type LaunchSettings,
  type PreparedFiles,
} from '../../machines/workload/instance-rules.ts';
import type { StopSignal } from '../../machines/workload/manifest.schema.ts';
import { PORT_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
import type { Revision } from '../../machines/workload/plan.ts';
import type { WorkloadPorts } from './ports/instance.ts';
import type { ProcessSpec } from './ports/process.ts';
import { withTrial } from './trial.ts';

/** The PATH of an app whose manifest does not set one. */
const DEFAULT_PATH = '/usr/local/bin:/usr/bin:/bin';

/**
 * Implements the manifest's `keep`. The script runs as the app's user and then execs the app. At
 * the first start it copies each packaged path to the volume, and at every start it replaces the
 * path with a symlink.
 */
const KEEP = `
(
  left=$1; shift
  while [ "$left" -gt 0 ]; do
    path=\${1%/}; kept=$MESH_DATA_DIR/$path
    mkdir -p "$(dirname "$kept")" "$(dirname "$path")" || exit
    if [ ! -e "$kept" ]; then
      if [ -e "$path" ]; then
        # A copy that was cut short does not count. Of apps that share the data and start at once, the first counts.
        part=$kept.$MESH_INSTANCE.part
        cp -R "$path" "$part" && mv -nT "$part" "$kept"
        rm -rf "$part"
        [ -e "$kept" ] || exit
      elif [ "$path" != "$1" ]; then mkdir -p "$kept" || exit
      fi
    fi
    rm -rf "$path" && ln -s "$kept" "$path" || exit
    shift; left=$((left - 1))
  done
) || exit
shift $(($1 + 1))
exec "$@"`;

const withKeptPaths = (keep: readonly string[], line: readonly string[]): [string, ...string[]] => {
  const count = String(keep.length);
  return ['/bin/sh', '-c', KEEP, 'sh', count, ...keep, ...line];
};

/**
 * `port` is null for a command that serves nothing. The manifest's additional ports are also
 * forwarded into `network`.
 */
export async function processSpecOf(
  ports: WorkloadPorts,
  record: InstanceRecord,
  files: PreparedFiles,
  port: number | null,
  network?: ProcessSpec['network'],
): Promise<ProcessSpec> {
  const logPath = await ports.logs
    .prepare(record.app, record.instance)
    .catch((error: unknown) => withoutLog(ports, record, error));

  const inImage = files.confinement?.image?.ports;
  const extraPorts = Object.entries((await ports.ports.extraPorts?.(record)) ?? {}).map(
    ([name, outer]) => [name, Number(inImage?.[name] ?? outer), outer] as const,
  );
  const withPort = (text: string): string =>
    extraPorts.reduce(
      (all, [name, number]) => all.replaceAll(`{port:${name}}`, String(number)),
      text.replaceAll(PORT_PLACEHOLDER, String(port ?? '')),
    );

  const env = Object.entries(files.env).map(([name, value]) => [name, withPort(value)]);
  const line = [files.command, ...files.args.map(withPort)] as const;
  const [command, ...args] = files.keep ? withKeptPaths(files.keep, line) : line;
  const { NODE_OPTIONS: options, ...variables } = await ports.variables.of(record);

  return {
    instance: record.instance,
    command,
    args,
    env: {
      PATH: DEFAULT_PATH,
      ...Object.fromEntries(env),
      ...variables,
      // The mesh's own Node options come before the app's.
      ...(options && { NODE_OPTIONS: `${files.env['NODE_OPTIONS'] ?? ''} ${options}`.trim() }),
      // A manifest can set PORT only to a socket path.
      ...(port !== null && { PORT: files.env['PORT'] ?? String(port) }),
      ...Object.fromEntries(
        extraPorts.map(([name, inner]) => [
          `PORT_${name.toUpperCase().replaceAll('-', '_')}`,
          `${inner}`,
        ]),
      ),
      MESH_APP: record.app,
      MESH_NODE: record.node,
      MESH_INSTANCE: record.instance,
      MESH_VERSION: record.version,
      MESH_DIGEST: record.digest,
      MESH_HOME_ID: ports.homeId,
    },
    cwd: files.folder,
    token: record.token,
    logPath,
    onRuntimeDeath: ports.onRuntimeDeath,
    ...(network && {
      network: {
        ...network,
        inward: [
          ...network.inward,
          ...extraPorts.map(([, inner, outer]) => [outer, inner] as const),
        ],
      },
    }),
    ...(files.confinement && { confinement: files.confinement }),
    ...(files.settings.limits && { limits: files.settings.limits }),
  };
}

/** Running the app matters more than capturing its output. */
function withoutLog(ports: WorkloadPorts, { instance }: InstanceRecord, error: unknown): string {
  ports.warn(`starting ${instance} without a log`, error);
  return '/dev/null';
}

// Stopping processes that no instance actor manages.

/** A killed process exits within milliseconds, unless it is stuck in the kernel (state D). */
const KILL_WAIT_MS = 2_000;

type EndPorts = Pick<WorkloadPorts, 'processes' | 'clock' | 'warn'>;

interface StopSettings {
  readonly stopSignal?: StopSignal | undefined;
  readonly stopTimeoutMs?: number | undefined;
}

export const describeStopTimeout = ({
  stopSignal = 'SIGTERM',
  stopTimeoutMs = DEFAULT_SETTINGS.stopTimeoutMs,
}: StopSettings): string =>
  `The process was killed because it was still running ${stopTimeoutMs / 1000} s after ${stopSignal}. ` +
  'It may have lost unsaved data.';

/**
 * Sends the stop signal, waits for the processes and their descendants, and kills what is left
 * after the timeout.
 */
export async function endProcesses(
  ports: EndPorts,
  identities: readonly ProcessIdentity[],
  { stopSignal = 'SIGTERM', stopTimeoutMs = DEFAULT_SETTINGS.stopTimeoutMs }: StopSettings = {},
): Promise<void> {
  // Wait for all before killing any: several may belong to one instance, which is killed as a whole.
  await Promise.all(
    identities.map(async (identity) => {
      const isRunning = await ports.processes.signal(identity, stopSignal);
      if (!isRunning || (await hasEnded(ports, identity, stopTimeoutMs))) return;
      const message = describeStopTimeout({ stopSignal, stopTimeoutMs });
      ports.warn(`stopping process ${identity.pid}`, message);
    }),
  );
  await Promise.all(identities.map((identity) => killProcess(ports, identity)));
}

/**
 * Sends SIGKILL to the process, which `reap` alone would spare, and then kills the rest of its
 * group. Resolves to the number of other processes killed.
 */
export async function killProcess(ports: EndPorts, identity: ProcessIdentity): Promise<number> {
  const isEnding = await ports.processes.signal(identity, 'SIGKILL');
  if (isEnding && !(await hasEnded(ports, identity, KILL_WAIT_MS)))
    ports.warn(`killing process ${identity.pid}`, 'The process is still running after SIGKILL.');
  return ports.processes.reap(identity);
}

/** Whether the process exits within `timeoutMs`. */
function hasEnded(
  { processes, clock }: EndPorts,
  identity: ProcessIdentity,
  timeoutMs: number,
): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = clock.setTimeout(() => {
      unwatch();
      resolve(false);
    }, timeoutMs);
    const unwatch = processes.watchExit(identity, () => {
      clock.clearTimeout(timer);
      resolve(true);
    });
  });
}

// One-off commands in an app's environment: release commands, cron jobs, `mesh exec`.

const ID_BYTES = 4;
const TOKEN_BYTES = 16;

export interface OneOff extends Revision {
  readonly app: string;
  readonly version: string;
  readonly node: string;
  /** Appears in the command's log name, as in `shop-release-1a2b3c4d`. */
  readonly kind: 'release' | 'job' | 'exec' | 'health' | 'backup';
  /** The related instance. For an image, the command runs inside that instance. */
  readonly instance?: string;
  /** The port of the related instance. Default: none. */
  readonly port?: number | null;
  /** Default: the command of the manifest. */
  readonly command?: readonly string[];
  /** Additional environment variables. */
  readonly env?: Readonly<Record<string, string>>;
  /** Default: SIGTERM, and SIGKILL after 10 seconds. */
  readonly stop?: StopSettings;
}

export const nameOneOff = ({ random }: Pick<WorkloadPorts, 'random'>, { app, kind }: OneOff) =>
  `${app}-${kind}-${random.hex(ID_BYTES)}`;

export const recordOf = (
  { random, clock }: Pick<WorkloadPorts, 'random' | 'clock'>,
  { app, version, node, digest, restart, port = null }: OneOff,
  instance: string,
): InstanceRecord => ({
  app,
  version,
  node,
  digest,
  restart,
  instance,
  ordinal: 0,
  generation: 1,
  role: 'candidate',
  token: random.hex(TOKEN_BYTES),
  process: null,
  port,
  createdAtMs: clock.now(),
});

/**
 * Returns the environment variables that point to the command's certificate. A health command runs
 * every few seconds, so it gets a certificate only if its instance uses TLS. `mesh exec` and
 * backups run without one if it cannot be obtained.
 */
async function certifyOneOff(
  { certificates, warn }: WorkloadPorts,
  { kind }: OneOff,
  record: InstanceRecord,
  { identity = 'none', tls }: LaunchSettings,
  signal: AbortSignal,
): Promise<Readonly<Record<string, string>> | undefined> {
  if (identity === 'none' || (kind === 'health' && tls !== 'mesh')) return undefined;
  return certificates?.commands?.provide(record, signal).catch((error: unknown) => {
    const isRequired = identity === 'required' && (kind === 'job' || kind === 'release');
    if (isRequired || signal.aborted) throw error;
    warn(`starting ${record.instance} without a certificate`, error);
    return undefined;
  });
}

/**
 * For an image, health commands and `mesh exec` run inside an instance. Release commands and cron
 * jobs get their own container, and so does `mesh exec` if no instance of its version runs on this
 * server. Another version may not be an image, and root must never enter an app's sandbox.
 */
async function confinementOfOneOff(
  { fabric, processes }: WorkloadPorts,
  { app, digest, kind, instance: related }: OneOff,
  { confinement }: PreparedFiles,
): Promise<Pick<PreparedFiles, 'confinement'>> {
  if (!confinement?.image || kind === 'release' || kind === 'job') return {};
  const instances = (await fabric.instances({ app })).filter((one) => one.digest === digest);
  for (const { instance, role, process: identity } of instances) {
    const isWanted = related === undefined ? role === 'active' : instance === related;
    if (!isWanted || identity === null || !(await processes.isAlive(identity))) continue;
    const joins = { instance, pid: identity.pid };
    return { confinement: { ...confinement, image: { ...confinement.image, joins } } };
  }
  if (related === undefined) return {};
  throw workloadError('MESH_ERR_INSTANCE_GONE', `Instance ${related} is no longer running.`);
}

/** Prepares the command's files, which remain until `discardOneOff`. */
export async function specOfOneOff(
  ports: WorkloadPorts,
  one: OneOff,
  record: InstanceRecord,
  signal: AbortSignal,
): Promise<ProcessSpec> {
  const prepared = await ports.files.prepare(record, signal);
  // A release command runs new code, which must not take the keyed actors either.
  const files = one.kind === 'release' ? await withTrial(ports, record, prepared) : prepared;
  const [command = files.command, ...args] = one.command ?? [files.command, ...files.args];
  const certificate = await certifyOneOff(ports, one, record, files.settings, signal);
  const env = { ...files.env, ...one.env, ...certificate };
  return processSpecOf(
    ports,
    record,
    { ...files, ...(await confinementOfOneOff(ports, one, files)), command, args, env },
    record.port,
  );
}

/** Cleans up after `specOfOneOff`, whether or not it succeeded. */
export async function discardOneOff(ports: WorkloadPorts, instance: string): Promise<void> {
  await ports.certificates?.commands?.release(instance);
  await ports.files.discard(instance);
}

/**
 * Runs a one-off command, and resolves when it has exited and been cleaned up. Aborting `signal`
 * stops it. The command has no record in the fabric, so if it outlives this runtime, the next
 * runtime stops it.
 */
export async function runOneOff(
  ports: WorkloadPorts,
  one: OneOff,
  instance: string,
  signal: AbortSignal,
  onSpawn?: (pid: number) => void,
): Promise<ProcessExit> {
  try {
    const spec = await specOfOneOff(ports, one, recordOf(ports, one, instance), signal);
    const process = await ports.processes.spawn(spec, signal);
    onSpawn?.(process.pid);
    const stop = (): void => {
      endProcesses(ports, [process], one.stop).catch((error: unknown) =>
        ports.warn(`stopping ${instance}`, error),
      );
    };
    signal.addEventListener('abort', stop, { once: true });
    if (signal.aborted) stop();
    const exit = await new Promise<ProcessExit>((resolve) => {
      ports.processes.watchExit(process, resolve);
    });
    signal.removeEventListener('abort', stop);
    await killProcess(ports, process);
    return exit;
  } finally {
    await discardOneOff(ports, instance);
  }
}
