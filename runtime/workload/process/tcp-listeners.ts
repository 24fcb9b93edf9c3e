/**
 * Determines which process would accept a connection to a loopback port, using /proc/net and
 * /proc/PID/fd.
 */
import { closeSync, openSync, readdirSync, readFileSync, readlinkSync, readSync } from 'node:fs';
import { isIPv4 } from 'node:net';
import { basename } from 'node:path';
import type { Address } from '../../../actors/workload/ports/process.ts';
import { listPids, orNull } from './proc.ts';

const LISTEN = '0A';
const CHUNK_BYTES = 16 * 1024;
/** Lines in `tcp` are padded to this length. Lines in `tcp6` are longer. */
const LINE_BYTES_MIN = 150;

interface Table {
  readonly name: string;
  /** The file that holds the socket counts. `protocol` is this table's label in that file. */
  readonly counts: string;
  readonly protocol: string;
}

const IPV6: Table = { name: 'tcp6', counts: 'sockstat6', protocol: 'TCP6' };
const TABLES: readonly Table[] = [{ name: 'tcp', counts: 'sockstat', protocol: 'TCP' }, IPV6];

/**
 * Bind addresses in the order that the kernel prefers for a loopback connection: the exact address,
 * the wildcard of its family, then the dual-stack wildcard. They are hexadecimal words in host byte
 * order, which is little-endian on every supported architecture.
 */
const PREFERENCE: Readonly<Record<Address['host'], readonly (readonly string[])[]>> = {
  '::1': [['00000000000000000000000001000000'], ['00000000000000000000000000000000']],
  '127.0.0.1': [
    ['0100007F', '0000000000000000FFFF00000100007F'],
    ['00000000', '0000000000000000FFFF000000000000'],
    ['00000000000000000000000000000000'],
  ],
};

const WILDCARD = /^0+(?:FFFF0{12})?$/;

interface Listener {
  readonly address: string;
  readonly port: number;
  readonly inode: string;
}

/**
 * Returns the number of sockets in use for a protocol, or Infinity if it is unavailable. The kernel
 * has this count ready, whereas scanning its hash table for the next socket takes milliseconds.
 */
function socketsOf(table: Table, net: string): number {
  const text = orNull(() => readFileSync(`${net}/${table.counts}`, 'latin1')) ?? '';
  return Number(new RegExp(`^${table.protocol}: inuse (\\d+)`, 'm').exec(text)?.[1] ?? Infinity);
}

/**
 * Returns the listening sockets in one table. The kernel lists them first, so reading stops at the
 * first socket that is not listening, regardless of the number of connections. Each read requests
 * no more bytes than the remaining lines need, because the kernel would scan for more sockets to
 * fill the buffer. A socket that opens after the count was taken can therefore hide the last one.
 */
function readListeners(table: Table, net: string, count = socketsOf(table, net)): Listener[] {
  const lineCount = count + 1;
  if (lineCount === 1) return [];
  const fd = orNull(() => openSync(`${net}/${table.name}`, 'r'));
  if (fd === null) return [];
  const found: Listener[] = [];
  try {
    const chunk = Buffer.alloc(CHUNK_BYTES);
    let rest = '';
    for (let seen = 0; seen < lineCount;) {
      const bytes = Math.min(CHUNK_BYTES, (lineCount - seen) * LINE_BYTES_MIN - rest.length);
      const size = readSync(fd, chunk, 0, Math.max(1, bytes), null);
      if (size === 0) break;
      const lines = (rest + chunk.toString('latin1', 0, size)).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        if (seen++ === 0) continue;
        const listener = listenerIn(line);
        if (listener === null) return found;
        found.push(listener);
      }
    }
    return found;
  } finally {
    closeSync(fd);
  }
}

function listenerIn(line: string): Listener | null {
  const [, local = '', , state, , , , , , inode = ''] = line.trim().split(/\s+/);
  if (state !== LISTEN) return null;
  const [address = '', port = ''] = local.split(':');
  return { address, port: Number.parseInt(port, 16), inode };
}

/** `net` selects the network namespace. Pass /proc/PID/net for the namespace of another process. */
const allListeners = (net = '/proc/net'): Listener[] =>
  TABLES.flatMap((table) => readListeners(table, net));

/** Does not rely on the socket count. It is slower, and meant for callers that look only once. */
const exactListeners = (): Listener[] =>
  TABLES.flatMap((table) => readListeners(table, '/proc/net', Infinity));

/**
 * Returns the inodes of the sockets that would accept a connection to the loopback port. Empty if
 * there are none.
 */
export function loopbackListeners(
  port: number,
  host: Address['host'] = '127.0.0.1',
  net?: string,
): readonly string[] {
  const onPort = allListeners(net).filter((listener) => listener.port === port);
  for (const addresses of PREFERENCE[host]) {
    const preferred = onPort.filter(({ address }) => addresses.includes(address));
    if (preferred.length > 0) return preferred.map(({ inode }) => inode);
  }
  return [];
}

/** Returns the ports that have a listener on any address. */
export function listeningPorts(net?: string): ReadonlySet<number> {
  return new Set(allListeners(net).map(({ port }) => port));
}

const isAt = (host: Address['host'], { address }: Listener): boolean =>
  PREFERENCE[host].some((addresses) => addresses.includes(address));

/** Returns the ports that accept connections to 127.0.0.1. */
export const loopbackPorts = (): number[] => [
  ...new Set(allListeners().flatMap((one) => (isAt('127.0.0.1', one) ? [one.port] : []))),
];

/** Whether a socket on this port is bound specifically to ::1. */
export const isOnIpv6Loopback = (port: number): boolean =>
  readListeners(IPV6, '/proc/net').some(
    (one) => one.port === port && hostOf(one.address) === '::1',
  );

/** Formats an address from /proc/net. An IPv4-mapped IPv6 address is formatted as IPv4. */
function hostOf(address: string): string {
  const words = address.match(/.{8}/g) ?? [];
  const bytes = words.flatMap((word) => [...Buffer.from(word, 'hex')].toReversed());
  const isMapped = address.startsWith('0000000000000000FFFF0000');
  if (bytes.length === 4 || isMapped) return bytes.slice(-4).join('.');
  const groups = Array.from({ length: 8 }, (_, at) =>
    (((bytes[2 * at] ?? 0) << 8) | (bytes[2 * at + 1] ?? 0)).toString(16),
  );
  // The URL parser produces the canonical form (RFC 5952).
  return new URL(`http://[${groups.join(':')}]`).hostname.slice(1, -1);
}

/**
 * Returns the listeners that other computers can reach. A program that names one address of the server has chosen
 * that, so such a listener counts only on one of the `routed` ports.
 */
export const publicListeners = (
  routed: readonly number[] = [],
  { isExact = true } = {},
): Listener[] =>
  (isExact ? exactListeners() : allListeners()).filter(({ address, port }) =>
    routed.includes(port) ? !/^(?:127\.|::1$)/.test(hostOf(address)) : WILDCARD.test(address),
  );

/** Returns this process's listening TCP descriptors and their addresses. */
export function ownListeners(): readonly {
  readonly fd: number;
  readonly host: string;
  readonly port: number;
}[] {
  const byLink = new Map(exactListeners().map((one) => [`socket:[${one.inode}]`, one]));
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    const found = byLink.get(orNull(() => readlinkSync(`/proc/self/fd/${fd}`)) ?? '');
    return found === undefined
      ? []
      : [{ fd: Number(fd), host: hostOf(found.address), port: found.port }];
  });
}

/**
 * Returns at most one listener per address, because the edge holds two descriptors for the same
 * socket.
 */
export function ownListenersAt(
  addresses: readonly { readonly host: string; readonly port: number }[],
): ReturnType<typeof ownListeners> {
  const all = ownListeners();
  return addresses.flatMap(
    ({ host, port }) => all.find((own) => host === own.host && port === own.port) ?? [],
  );
}

/** Whether a listener on `address`, in /proc/net format, prevents others from binding `host`. */
function conflicts(address: string, host: string): boolean {
  if (host === '0.0.0.0' || host === '::' || WILDCARD.test(address)) return true;
  if (!isIPv4(host)) return false;
  const word = Buffer.from(host.split('.').map(Number)).readUInt32LE();
  return address.endsWith(word.toString(16).toUpperCase().padStart(8, '0'));
}

/**
 * Returns the pid and program name of the process that listens on a port. Returns null if there is
 * none, or if this user cannot inspect the process.
 */
export function portHolder(
  host: string,
  port: number,
): { readonly pid: number; readonly program: string } | null {
  const inodes = exactListeners()
    .filter((listener) => listener.port === port && conflicts(listener.address, host))
    .map(({ inode }) => inode);
  if (inodes.length === 0) return null;
  for (const pid of listPids()) {
    const left = new Set(inodes);
    dropOwned(pid, left);
    const program = left.size < inodes.length && orNull(() => readlinkSync(`/proc/${pid}/exe`));
    if (typeof program === 'string') return { pid, program: basename(program) };
  }
  return null;
}

function heldBy(pids: readonly number[], listeners: readonly Listener[]): Listener[] {
  const others = new Set(listeners.map(({ inode }) => inode));
  for (const pid of pids) dropOwned(pid, others);
  return listeners.filter(({ inode }) => !others.has(inode));
}

/** The ports of those `listeners` that these processes hold. */
export const portsAmong = (pids: readonly number[], listeners: readonly Listener[]): number[] => [
  ...new Set(heldBy(pids, listeners).map(({ port }) => port)),
];

/** Ports on which these processes listen. */
export const portsOf = (pids: readonly number[], net?: string): readonly number[] =>
  portsAmong(pids, allListeners(net));

/**
 * Returns the loopback addresses on which these processes are reachable, preferring IPv4 over IPv6.
 */
export function addressesOf(pids: readonly number[], net?: string): Address[] {
  return [...Map.groupBy(heldBy(pids, allListeners(net)), ({ port }) => port)].flatMap(
    ([port, all]) => {
      const host = (['127.0.0.1', '::1'] as const).find((one) =>
        all.some((each) => isAt(one, each)),
      );
      return host === undefined ? [] : [{ host, port }];
    },
  );
}

/** Removes from `inodes` those that process `pid` holds open. */
export function dropOwned(pid: number, inodes: Set<string>): void {
  const folder = `/proc/${pid}/fd`;
  for (const fd of orNull(() => readdirSync(folder)) ?? []) {
    const target = orNull(() => readlinkSync(`${folder}/${fd}`)) ?? '';
    if (target.startsWith('socket:[')) inodes.delete(target.slice(8, -1));
  }
}
