/**
 * Handles apps that choose their own ports: discovers those ports, and forwards them if the app has
 * its own network namespace.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Address, OwnPorts, PortPicker } from '../../../actors/workload/ports/process.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { systemRandom } from '../../system/random.system.ts';
import { isStartedByRunc } from '../image/first-process.ts';
import { joinGroupOf } from './control-groups.ts';
import { forward, forwardsOf, hasOwnNetwork, openNetwork } from './own-network.ts';
import type { Forward, Forwards } from './port-relays.ts';
import { orNull, readBootId, type ProcStat } from './proc.ts';
import { membersOf, signalMember } from './process-group.ts';
import { markText } from './process-mark.ts';
import {
  addressesOf,
  isOnIpv6Loopback,
  listeningPorts,
  loopbackPorts,
  portsAmong,
  publicListeners,
} from './tcp-listeners.ts';

/** The limit per instance, because each forwarder uses up to 20 MB of memory. */
const FORWARDERS_MAX = 12;
/** Databases and brokers: PostgreSQL, PgBouncer, MySQL, Redis, MongoDB, memcached, RabbitMQ, NATS, MQTT, Elasticsearch, mail. */
const SERVICE_PORTS = new Set([
  5432, 6432, 3306, 6379, 27_017, 11_211, 5672, 4222, 1883, 9200, 25, 587,
]);
/** Ports from this number upward are allocated to instances and are short-lived. */
const PASSING_FROM = 10_240;

/**
 * Returns the host loopback ports to expose to a process that needs to bind the ports in `taken`
 * itself. An empty `taken` means that it may bind any port other than a known service port.
 */
export function portsToForward(
  taken: readonly number[],
  env: Readonly<Record<string, string>>,
): number[] {
  // A service mentioned in the environment variables may start listening later.
  const named = [
    ...Object.values(env)
      .join('\n')
      .matchAll(/(?:localhost|127\.0\.0\.1):(\d{1,5})\b/g),
  ];
  const open = loopbackPorts().filter((port) => taken.length > 0 || SERVICE_PORTS.has(port));
  const isService = (port: number): boolean => port >= PASSING_FROM || SERVICE_PORTS.has(port);
  return [...new Set([...open, ...named.map(([, port]) => Number(port)).filter(isService)])].filter(
    (port) => port <= 65_535 && !taken.includes(port) && String(port) !== env['PORT'],
  );
}

/** Returns an instance's processes, split into the app's own processes and the port forwarders. */
export async function processesOf(identity: ProcessIdentity, endedAtTicks: number | null = null) {
  const members = await membersOf(identity, endedAtTicks);
  const isApart = hasOwnNetwork(identity.pid);
  const own: number[] = [];
  const forwarders: { readonly stat: ProcStat; readonly inward: readonly Forward[] }[] = [];
  for (const stat of members) {
    const inward = isApart ? forwardsOf(stat.pid) : null;
    if (inward === null) own.push(stat.pid);
    else forwarders.push({ stat, inward });
  }
  return {
    own,
    forwarders,
    /** The /proc directory that lists the sockets of the instance's network namespace. */
    net: `/proc/${isApart ? identity.pid : 'self'}/net`,
    /**
     * Returns the app port that a host address is forwarded to, and the forwarder. Returns null if
     * the address is not forwarded.
     */
    inside({ host, port }: Address): { readonly port: number; readonly by?: ProcStat } | null {
      if (!isApart) return { port };
      for (const { stat, inward } of forwarders)
        for (const one of inward)
          if (one.host === host && one.port === port) return { port: one.to, by: stat };
      return null;
    },
  };
}

/** The ports of those `listeners` of the host network that belong to an instance. */
export const publicPortsOf = async (
  identity: ProcessIdentity,
  listeners: ReturnType<typeof publicListeners>,
): Promise<number[]> =>
  listeners.length === 0 || hasOwnNetwork(identity.pid)
    ? []
    : portsAmong((await processesOf(identity)).own, listeners);

/** Makes an instance's limits apply to the work that its forwarders do for it. */
export async function limitForwarders(identity: ProcessIdentity): Promise<void> {
  const { forwarders } = await processesOf(identity);
  joinGroupOf(
    identity.pid,
    forwarders.map(({ stat }) => stat.pid),
  );
}

/** Creates a namespace without an instance. Disposing of it kills its forwarders. */
export async function openTestNetwork(forwards: Forwards): Promise<AsyncDisposable> {
  const token = systemRandom.hex(16);
  const noLeader = { pid: -1, startTicks: 0, bootId: readBootId(), token };
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(async () => {
    for (const member of await membersOf(noLeader, null)) signalMember(member, 'SIGKILL');
  });
  cleanup.use(await openNetwork(markText('', token), forwards, null));
  return cleanup.move();
}

/**
 * Creates and destroys a test namespace. Returns the reason that instances cannot have their own
 * network namespace on this server, or null if they can.
 */
export async function whyNoOwnNetwork(): Promise<string | null> {
  try {
    await using _ = await openTestNetwork({ inward: [], outward: [] });
    return null;
  } catch (error) {
    return (error as Error).message.replace(/^.*? failed: /, '');
  }
}

export interface OwnPortsOptions {
  readonly homeId: string;
  readonly picker: PortPicker;
  /** Returns a directory that is deleted with the instance. */
  readonly folderOf: (instance: string) => string;
}

export function createOwnPorts({ homeId, picker, folderOf }: OwnPortsOptions): OwnPorts {
  const fileOf = (instance: string): string => join(folderOf(instance), 'own-port');
  const of = (instance: string): number | null =>
    Number(orNull(() => readFileSync(fileOf(instance), 'latin1'))) || null;
  let works = false;
  /** A relay's start has short-lived processes, which must not be listed as forwarders. */
  const inTurn = serialize();
  /** The lists that `forwardersOf` has returned, by the instance's token. */
  const watched = new Map<string, Map<number, ProcessIdentity>>();

  const listForwarders = async (identity: ProcessIdentity): Promise<void> => {
    for (const {
      stat: { pid, startTicks },
    } of (await processesOf(identity)).forwarders)
      watched.get(identity.token)?.set(pid, { ...identity, pid, startTicks });
  };

  const addForwards = (identity: ProcessIdentity, forwards: Forwards): Promise<void> =>
    inTurn(async () => {
      await forward(identity.pid, markText(homeId, identity.token), forwards);
      await Promise.all([limitForwarders(identity), listForwarders(identity)]);
    });

  /**
   * Returns the host ports that are neither forwarded into the instance's namespace nor needed by
   * the instance itself.
   */
  const missing = (instance: string, { pid }: ProcessIdentity): number[] => {
    // An image reaches only its links and the addresses of apps.
    if (isStartedByRunc(pid)) return [];
    const inside = listeningPorts(`/proc/${pid}/net`);
    const own = of(instance);
    return loopbackPorts().filter((port) => !inside.has(port) && port !== own);
  };

  return {
    of,
    keep(instance, port) {
      if (port === null) rmSync(fileOf(instance), { force: true });
      else if (existsSync(folderOf(instance))) writeFileSync(fileOf(instance), String(port));
    },
    isTaken: (port) => listeningPorts().has(port),
    exposed: new Map(),
    publicPortsOf: (identity, routed) => publicPortsOf(identity, publicListeners(routed)),
    async whyNoNetwork() {
      // Do not cache a failure, because the missing tool may be installed at any time.
      const why = works ? null : await whyNoOwnNetwork();
      works = why === null;
      return why;
    },
    async addressesOf(identity) {
      const { own, net } = await processesOf(identity);
      return addressesOf(own, net);
    },
    async hostOf(identity, port) {
      if (!isOnIpv6Loopback(port)) return '127.0.0.1';
      const { own, net, forwarders } = await processesOf(identity);
      const all = hasOwnNetwork(identity.pid)
        ? forwarders.flatMap(({ inward }) => inward)
        : addressesOf(own, net);
      return all.find((one) => one.port === port)?.host ?? '127.0.0.1';
    },
    async reach(instance, identity, { host, port: to }) {
      if (!hasOwnNetwork(identity.pid)) return { host, port: to };
      const { forwarders } = await processesOf(identity);
      const known = forwarders
        .flatMap(({ inward }) => inward)
        .find((one) => one.host === host && one.to === to);
      if (known !== undefined || forwarders.length >= FORWARDERS_MAX) return known ?? null;
      const added = { host, port: await picker.pick(), to };
      const outward = missing(instance, identity);
      await addForwards(identity, { inward: [added], outward });
      return added;
    },
    async forwardersOf(identity, signal) {
      const forwarders = new Map<number, ProcessIdentity>();
      if (!hasOwnNetwork(identity.pid) || signal.aborted) return forwarders;
      watched.set(identity.token, forwarders);
      signal.addEventListener('abort', () => watched.delete(identity.token));
      await inTurn(() => listForwarders(identity));
      return forwarders;
    },
    async follow(instance, identity) {
      if (!hasOwnNetwork(identity.pid)) return false;
      const outward = missing(instance, identity);
      if (!outward.some((port) => port < PASSING_FROM || SERVICE_PORTS.has(port))) return true;
      if ((await processesOf(identity)).forwarders.length >= FORWARDERS_MAX)
        throw processError(
          'MESH_ERR_PROCESS_SPAWN_FAILED',
          `${instance} cannot reach any additional ports on this server until it is restarted.`,
        );
      await addForwards(identity, { inward: [], outward });
      return true;
    },
  };
}
