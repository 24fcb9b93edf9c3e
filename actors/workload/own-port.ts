/**
 * Supports programs that ignore PORT and listen on a port of their own. Such a program starts on
 * the host network, which is fastest, and is reached at whichever port it opens. If that port is
 * taken, it gets its own network namespace. So does a program that other computers could reach.
 */
import { pause } from '../../machines/kernel/clock.ts';
import { diagnoseProbe } from '../../machines/workload/diagnosis.ts';
import type { InstanceRecord, ProcessIdentity } from '../../machines/workload/instance-record.ts';
import type {
  HealthWatch,
  InstanceContext,
  LaunchSettings,
} from '../../machines/workload/instance-rules.ts';
import { killProcess } from './app-process.ts';
import type { WorkloadPorts } from './ports/instance.ts';
import type { Address } from './ports/process.ts';

/** Listing a process's ports reads all of /proc, so scans are limited to this share of the time. */
const SCAN = { everyMs: 250, everyMsMax: 3_000, share: 0.05 } as const;
/**
 * A program may open another port before PORT. If that stays its only port for this long, it is
 * taken as the serving port.
 */
const ADOPT_PORT_AFTER_MS = { usual: 250, ephemeral: 2_000, doubtful: 10_000 } as const;
/** Well-known debugger and metrics ports. */
const SIDE_PORTS = new Set([2112, 5005, 6060, 9090, 9091, 9100, 9229, 9394, 9404, 9464]);
const WEB_PORTS = new Set([80, 3000, 4000, 5000, 8000, 8080]);
const EPHEMERAL_FROM = 32_768;
/** How many of a process's ports are probed. */
const CANDIDATES_MAX = 3;
const LOG_LINES = 50;
/** Forwarders rarely exit, and each check reads /proc. */
const FORWARDER_POLL_MS = 2_000;

/** Matches common "cannot bind" log messages. */
const CANNOT_LISTEN =
  /EADDRINUSE|\b(?:address|port)\b.{0,300}\bin use\b|failed to bind|(?:listen|bind)\b.{0,300}permission denied/i;

export const servesHttpAtPort = ({ type = 'web', socket, healthPort }: LaunchSettings): boolean =>
  type === 'web' && socket === undefined && healthPort === undefined;

/**
 * The self-chosen ports of the app's other local instances that have served; null for an instance
 * that uses PORT.
 */
async function portsOfOthers(
  { fabric, processes, ownPorts }: WorkloadPorts,
  { app, instance }: Pick<InstanceRecord, 'app' | 'instance'>,
): Promise<(number | null)[]> {
  const found: (number | null)[] = [];
  for (const other of await fabric.instances({ app })) {
    if (other.instance === instance || other.role === 'candidate' || other.process === null)
      continue;
    if (await processes.isAlive(other.process)) found.push(ownPorts?.of(other.instance) ?? null);
  }
  return found;
}

/**
 * The ports that a new instance will need but that are taken. Null if there are none, or if network
 * namespaces are unavailable.
 */
export async function expectTaken(
  ports: WorkloadPorts,
  record: InstanceRecord,
  settings: LaunchSettings,
): Promise<readonly number[] | null> {
  if (settings.isImage) return settings.port === undefined ? [] : [settings.port];
  const { ownPorts } = ports;
  if (ownPorts === undefined || !servesHttpAtPort(settings)) return null;
  const wanted = settings.port === undefined ? await portsOfOthers(ports, record) : [settings.port];
  const taken = wanted.filter((port): port is number => port !== null && ownPorts.isTaken(port));
  return taken.length > 0 && (await ownPorts.whyNoNetwork()) === null ? [...new Set(taken)] : null;
}

/** The public ports of an earlier instance of this version, or null. A later one starts apart at once. */
export function expectExposed(
  { ownPorts }: WorkloadPorts,
  { record, settings }: Pick<InstanceContext, 'record' | 'settings'>,
): readonly number[] | null {
  if (settings.port !== undefined && !settings.isGated) return null;
  const known = ownPorts?.exposed.get(record.app);
  return known?.digest === record.digest ? known.ports : null;
}

/**
 * Whether a starting instance must stop because other computers can reach it past the proxy. It then starts again in
 * its own network namespace. Without namespaces it fails, unless its version has served before and no gate depends on
 * the proxy: a restart must not take an app down. An incident then reports the open port.
 */
export async function mustClose(
  { ownPorts, ports: picker, fabric }: WorkloadPorts,
  { owner: { app, instance, digest }, process, settings, toldPort }: HealthWatch,
  port: number,
): Promise<boolean> {
  const isAdopted = toldPort === null;
  const isOnlyGate = isAdopted || settings.port !== undefined;
  if (ownPorts === undefined || process === null || (isOnlyGate && !settings.isGated)) return false;

  const routed = [port, ...(picker.extraPortsOf?.(instance) ?? [])];
  const open = await ownPorts.publicPortsOf(process, routed);
  const bypassesGate = settings.isGated === true && open.some((one) => routed.includes(one));
  if (!bypassesGate && (isOnlyGate || open.length === 0)) return false;

  const history = await fabric.history(app);
  const mayFail =
    bypassesGate || !history.some((one) => one.digest === digest && one.outcome === 'succeeded');
  if ((await ownPorts.whyNoNetwork()) !== null) return mayFail;
  // A health command runs outside the namespace, where a port that the program has chosen is closed.
  if (!mayFail && settings.healthCommand !== undefined && port !== toldPort) return false;

  ownPorts.exposed.set(app, { digest, ports: open });
  return true;
}

/**
 * Adds every port of programs that choose their own, because a program that needs one of them often
 * needs the others too.
 */
export async function withOthersTaken(
  { fabric, processes, ownPorts }: WorkloadPorts,
  taken: readonly number[],
): Promise<readonly number[]> {
  if (taken.length === 0) return taken;
  const others = (await fabric.instances()).flatMap(({ instance, process }) =>
    process !== null && ownPorts?.of(instance) ? [processes.portsOf(process)] : [],
  );
  return [...new Set([...taken, ...(await Promise.all(others)).flat()])];
}

/**
 * For a process that exited before serving, returns the ports that its log says it could not bind.
 * Null if a port conflict was not the cause.
 */
async function findTaken(
  { ownPorts, logs }: WorkloadPorts,
  { record, settings, exit, failure, lastProbe }: InstanceContext,
): Promise<readonly number[] | null> {
  if (ownPorts === undefined || !servesHttpAtPort(settings) || settings.isImage) return null;
  // Some servers share their port with any other process that binds it.
  const own = ownPorts.of(record.instance);
  if (failure?.code === 'MESH_ERR_INSTANCE_PORT_HIJACKED') return own === null ? null : [own];
  const lines = await logs.tail(record.app, record.instance, LOG_LINES);
  const listenErrors = lines.filter((line) => CANNOT_LISTEN.test(line));
  // Servers that ignore bind errors simply exit with code 0. So do those that the mesh has stopped.
  const hasQuit = failure?.code === 'MESH_ERR_INSTANCE_EXITED' && exit?.exitCode === 0;
  const probe = diagnoseProbe(lastProbe)?.code;
  // A response to the health check may come from the program that holds a fixed port.
  const hasResponded =
    (probe === 'http_status' || probe === 'unfinished_body') && settings.port === undefined;
  if (listenErrors.length === 0 && (!hasQuit || hasResponded || settings.mayExit)) return null;
  const { port: fixed } = settings;
  if (listenErrors.length === 0 && fixed !== undefined && !ownPorts.isTaken(fixed)) return null;
  const named = [...listenErrors.join('\n').matchAll(/(?:port |[\d\]: ]:|localhost:)(\d{2,5})\b/gi)]
    .map(([, number]) => Number(number))
    .filter((one) => one === 80 || ownPorts.isTaken(one));
  return [...new Set([...named, ...(fixed === undefined ? [] : [fixed])])];
}

/**
 * Returns the ports that were taken or public, and kills what is left of the process, if a network namespace
 * is available.
 */
export async function prepareRetry(
  ports: WorkloadPorts,
  context: InstanceContext,
): Promise<readonly number[] | null> {
  const isExposed = context.failure?.code === 'MESH_ERR_INSTANCE_PORT_EXPOSED';
  const taken = isExposed ? expectExposed(ports, context) : await findTaken(ports, context);
  if (taken === null || (await ports.ownPorts?.whyNoNetwork()) !== null) return null;
  if (context.process !== null) await killProcess(ports, context.process);
  return taken;
}

/**
 * An explanation to append to a failure that a network namespace would have avoided; otherwise
 * empty.
 */
export async function explainTaken(
  ports: WorkloadPorts,
  context: InstanceContext,
): Promise<string> {
  if (context.failure?.code === 'MESH_ERR_INSTANCE_PORT_EXPOSED') {
    const why = await ports.ownPorts?.whyNoNetwork();
    return why ? ` It cannot have its own network namespace: ${why}.` : '';
  }
  const [port] = (context.mayRetry && (await findTaken(ports, context))) || [];
  const why = port === undefined ? null : await ports.ownPorts?.whyNoNetwork();
  return why
    ? ` Port ${port} is taken, and the instance cannot have its own network namespace: ${why}.`
    : '';
}

/**
 * Whether this instance's port prevents another instance of the app from starting on this server.
 */
export async function holdsPort({ ownPorts }: WorkloadPorts, instance: string): Promise<boolean> {
  if (ownPorts === undefined || ownPorts.of(instance) === null) return false;
  return (await ownPorts.whyNoNetwork()) !== null;
}

/**
 * Kills an instance when one of its forwarders has exited, so that it is replaced. A health check
 * would not notice that it has lost its links or its outbound access.
 */
export async function watchForwarders(
  ports: WorkloadPorts,
  instance: string,
  process: ProcessIdentity,
  signal: AbortSignal,
): Promise<void> {
  const { ownPorts, processes, clock } = ports;
  const forwarders = await ownPorts?.forwardersOf(process, signal);
  if (!forwarders?.size) return;

  for (; !signal.aborted; await pause(clock, FORWARDER_POLL_MS, signal))
    for (const forwarder of forwarders.values()) {
      // /proc is unreadable without free file descriptors. The next round tries again.
      if (await processes.isAlive(forwarder).catch(() => true)) continue;
      // An instance that exceeds its memory limit is killed together with its forwarders.
      if (!(await processes.isAlive(process))) return;
      ports.warn(`restarting ${instance}`, `Its network process ${forwarder.pid} has exited.`);
      // After a stop signal it could exit with code 0, and would count as finished.
      return void (await processes.signal(process, 'SIGKILL'));
    }
}

/**
 * An address at which an instance may be serving. `own` is its self-chosen port, or null if it uses
 * PORT.
 */
export interface CandidateAddress {
  readonly address: Address;
  readonly own: number | null;
}

/** Searches for the ports of an instance that does not respond on the expected one. */
export function createPortSearch(ports: WorkloadPorts, watch: HealthWatch) {
  const { ownPorts, clock } = ports;
  const { owner, process, settings, toldPort: assignedPort } = watch;
  const seenAtMs = new Map<number, number>();
  let seen: readonly number[] = [];
  // An image declares its port, and usually opens it before the first scan is due.
  let nextAtMs = settings.isImage ? clock.monotonicNow() + SCAN.everyMs : 0;

  const adoptionDelayOf = (port: number, readsPort: boolean): number => {
    if (readsPort || SIDE_PORTS.has(port)) return ADOPT_PORT_AFTER_MS.doubtful;
    return port >= EPHEMERAL_FROM ? ADOPT_PORT_AFTER_MS.ephemeral : ADOPT_PORT_AFTER_MS.usual;
  };

  const likely = async (all: readonly Address[]): Promise<readonly Address[]> => {
    const assigned = all.filter(({ port }) => port === assignedPort);
    if (assigned.length > 0 || all.length === 0 || settings.port !== undefined) return assigned;
    const others = await portsOfOthers(ports, owner);
    const nowMs = clock.monotonicNow();
    const rank = ({ port }: Address): number =>
      others.includes(port) ? -1 : WEB_PORTS.has(port) ? 0 : port;
    return all
      .filter(({ port }) => {
        const sinceMs = seenAtMs.get(port) ?? nowMs;
        seenAtMs.set(port, sinceMs);
        const waitMs = others.includes(port) ? 0 : adoptionDelayOf(port, others.includes(null));
        return nowMs - sinceMs >= Math.min(waitMs, settings.startTimeoutMs / 2);
      })
      .toSorted((a, b) => rank(a) - rank(b))
      .slice(0, CANDIDATES_MAX);
  };

  return {
    /** The instance's listening ports on any address, as of the last scan. */
    seen: (): readonly number[] => seen,
    /** Yields candidates, most likely first. `onlyAssigned` restricts the search to PORT. */
    async *candidates(onlyAssigned: boolean): AsyncGenerator<CandidateAddress> {
      const beganAtMs = clock.monotonicNow();
      if (process === null || beganAtMs < nextAtMs) return;
      seen = await ports.processes.portsOf(process);
      const tookMs = clock.monotonicNow() - beganAtMs;
      nextAtMs = beganAtMs + Math.min(SCAN.everyMsMax, Math.max(SCAN.everyMs, tookMs / SCAN.share));
      if (
        ownPorts === undefined ||
        assignedPort === null ||
        !servesHttpAtPort(settings) ||
        seen.length === 0
      )
        return;
      const all = await ownPorts.addressesOf(process);
      for (const inside of await likely(
        all.filter(({ port }) => !onlyAssigned || port === assignedPort),
      )) {
        const address = await ownPorts.reach(owner.instance, process, inside);
        const own = settings.port ?? (inside.port === assignedPort ? null : inside.port);
        if (address !== null) yield { address, own };
      }
    },
  };
}

/** Records an instance's serving address, and updates its endpoint if it has one. */
export async function recordAddress(
  { fabric, ownPorts }: WorkloadPorts,
  { app, instance }: HealthWatch['owner'],
  { address: { host, port }, own }: CandidateAddress,
  signal: AbortSignal,
): Promise<void> {
  const endpoint = (await fabric.endpoints(app)).find((one) => one.instance === instance);
  const record = (await fabric.instances({ app })).find((one) => one.instance === instance);
  if (record === undefined || signal.aborted) return;
  ownPorts?.keep(instance, own);
  await fabric.recordInstance({ ...record, port });
  const url = endpoint?.url.replace(/\/\/.*/, `//${inUrl(host)}:${port}`);
  if (endpoint && url) await fabric.restoreEndpoints([{ ...endpoint, url }]);
}

export const inUrl = (host: Address['host']): string => (host === '::1' ? '[::1]' : host);
