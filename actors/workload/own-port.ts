/**
 * Programs that listen at a port of their own, whatever PORT says. Each is started on the machine's network, where it loses
 * no speed, and is used at the port that it opens. Where that port is taken it gets a network of its own.
 */
import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import type {
  HealthWatch,
  InstanceContext,
  LaunchSettings,
} from '../../machines/workload/instance-rules.ts';
import { killProcess } from './app-process.ts';
import type { WorkloadPorts } from './ports/instance.ts';
import type { Address } from './ports/process.ts';

/** A look at the ports of a process reads all of /proc, and may take this share of the time. */
const LOOK = { everyMs: 250, everyMsMax: 3_000, share: 0.05 } as const;
/** A program may open another port before PORT. One that it has alone for this long is its own. */
const PATIENCE_MS = { usual: 250, ephemeral: 2_000, doubtful: 10_000 } as const;
/** Of debuggers, and of metrics beside an app. */
const SIDE_PORTS = new Set([2112, 5005, 6060, 9090, 9091, 9100, 9229, 9394, 9404, 9464]);
const WEB_PORTS = new Set([80, 3000, 4000, 5000, 8000, 8080]);
const EPHEMERAL_FROM = 32_768;
/** Ports of one process that are asked whether they serve the app. */
const CANDIDATES_MAX = 3;
const LOG_LINES = 50;

/** How programs say that they cannot have their port. */
const CANNOT_LISTEN =
  /EADDRINUSE|\b(?:address|port)\b.*\bin use\b|failed to bind|(?:listen|bind)\b.*permission denied/i;

export const answersAtPort = ({ type = 'web', socket, healthPort }: LaunchSettings): boolean =>
  type === 'web' && socket === undefined && healthPort === undefined;

/** The own ports of the other instances of the app that have served here; null for one that listens at PORT. */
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

/** The ports that an instance will want and others have. Null: there is none, or no network to give it. */
export async function expectTaken(
  ports: WorkloadPorts,
  record: InstanceRecord,
  settings: LaunchSettings,
): Promise<readonly number[] | null> {
  const { ownPorts } = ports;
  if (ownPorts === undefined || !answersAtPort(settings)) return null;
  const wanted = settings.port === undefined ? await portsOfOthers(ports, record) : [settings.port];
  const taken = wanted.filter((port): port is number => port !== null && ownPorts.isTaken(port));
  return taken.length > 0 && (await ownPorts.whyNoNetwork()) === null ? [...new Set(taken)] : null;
}

/** With all ports of programs that have one of their own: who wants one of these will often want the others, too. */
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

/** Of a process that ended before it served. The ports that it could not have, as far as it says; null where that was not why. */
async function findTaken(
  { ownPorts, logs }: WorkloadPorts,
  { record, settings, exit, failure }: InstanceContext,
): Promise<readonly number[] | null> {
  if (ownPorts === undefined || !answersAtPort(settings)) return null;
  // Some servers share their port with any other that asks for it.
  const own = ownPorts.of(record.instance);
  if (failure?.code === 'MESH_ERR_INSTANCE_PORT_HIJACKED') return own === null ? null : [own];
  const lines = await logs.tail(record.app, record.instance, LOG_LINES);
  const said = lines.filter((line) => CANNOT_LISTEN.test(line));
  // Servers that do not look whether they listen just end.
  if (said.length === 0 && exit?.exitCode !== 0) return null;
  const { port: fixed } = settings;
  if (said.length === 0 && fixed !== undefined && !ownPorts.isTaken(fixed)) return null;
  const named = [...said.join('\n').matchAll(/(?:port |[\d\]: ]:|localhost:)(\d{2,5})\b/gi)]
    .map(([, number]) => Number(number))
    .filter((one) => one === 80 || ownPorts.isTaken(one));
  return [...new Set([...named, ...(fixed === undefined ? [] : [fixed])])];
}

/** What `findTaken` finds, where a network can be had; nothing of the process is left then. */
export async function prepareRetry(
  ports: WorkloadPorts,
  context: InstanceContext,
): Promise<readonly number[] | null> {
  const taken = await findTaken(ports, context);
  if (taken === null || (await ports.ownPorts?.whyNoNetwork()) !== null) return null;
  if (context.process !== null) await killProcess(ports, context.process);
  return taken;
}

/** A sentence for the failure of an instance that a network of its own would have helped; else empty. */
export async function explainTaken(
  ports: WorkloadPorts,
  context: InstanceContext,
): Promise<string> {
  const [port] = (context.mayRetry && (await findTaken(ports, context))) || [];
  const why = port === undefined ? null : await ports.ownPorts?.whyNoNetwork();
  return why ? ` Port ${port} is taken, and it cannot have a network of its own: ${why}.` : '';
}

/** Whether no other instance of the app can start on this machine while that one runs. */
export async function holdsPort({ ownPorts }: WorkloadPorts, instance: string): Promise<boolean> {
  if (ownPorts === undefined || ownPorts.of(instance) === null) return false;
  return (await ownPorts.whyNoNetwork()) !== null;
}

/** A place at which an instance may serve, and its own port there; null where that is PORT. */
export interface Found {
  readonly address: Address;
  readonly own: number | null;
}

/** Looks where an instance listens that does not answer where it is expected. */
export function createPortSearch(ports: WorkloadPorts, watch: HealthWatch) {
  const { ownPorts, clock } = ports;
  const { owner, process, settings, toldPort } = watch;
  const seenAtMs = new Map<number, number>();
  let seen: readonly number[] = [];
  let nextAtMs = 0;

  const patienceWith = (port: number, readsPort: boolean): number => {
    if (readsPort || SIDE_PORTS.has(port)) return PATIENCE_MS.doubtful;
    return port >= EPHEMERAL_FROM ? PATIENCE_MS.ephemeral : PATIENCE_MS.usual;
  };

  const likely = async (all: readonly Address[]): Promise<readonly Address[]> => {
    const told = all.filter(({ port }) => port === toldPort);
    if (told.length > 0 || all.length === 0 || settings.port !== undefined) return told;
    const others = await portsOfOthers(ports, owner);
    const nowMs = clock.monotonicNow();
    const rank = ({ port }: Address): number =>
      others.includes(port) ? -1 : WEB_PORTS.has(port) ? 0 : port;
    return all
      .filter(({ port }) => {
        const sinceMs = seenAtMs.get(port) ?? nowMs;
        seenAtMs.set(port, sinceMs);
        const waitMs = others.includes(port) ? 0 : patienceWith(port, others.includes(null));
        return nowMs - sinceMs >= Math.min(waitMs, settings.startTimeoutMs / 2);
      })
      .toSorted((a, b) => rank(a) - rank(b))
      .slice(0, CANDIDATES_MAX);
  };

  return {
    /** Its ports on any address, as of the last look. */
    seen: (): readonly number[] => seen,
    /** The most likely first. `onlyTold`: at PORT alone. */
    async *look(onlyTold: boolean): AsyncGenerator<Found> {
      const beganAtMs = clock.monotonicNow();
      if (process === null || beganAtMs < nextAtMs) return;
      seen = await ports.processes.portsOf(process);
      const tookMs = clock.monotonicNow() - beganAtMs;
      nextAtMs = beganAtMs + Math.min(LOOK.everyMsMax, Math.max(LOOK.everyMs, tookMs / LOOK.share));
      if (
        ownPorts === undefined ||
        toldPort === null ||
        !answersAtPort(settings) ||
        seen.length === 0
      )
        return;
      const all = await ownPorts.addressesOf(process);
      for (const inside of await likely(all.filter(({ port }) => !onlyTold || port === toldPort))) {
        const address = await ownPorts.reach(owner.instance, process, inside);
        const own = settings.port ?? (inside.port === toldPort ? null : inside.port);
        if (address !== null) yield { address, own };
      }
    },
  };
}

/** Writes down where an instance serves. One that has an endpoint gets its requests there from now on. */
export async function settleAt(
  { fabric, ownPorts }: WorkloadPorts,
  { app, instance }: HealthWatch['owner'],
  { address: { host, port }, own }: Found,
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
