/** Describes the problems of a mesh's servers in sentences for the operator. */
import type { DataHome } from '../../../machines/workload/plan.ts';
import { OLDEST_RELEASE, isTooOld } from '../../system/oldest-release.ts';
import { VERSION } from '../../system/version.ts';
import { formatDuration } from '../alerts/message.ts';
import type { BrokenLink, StoreTrouble } from './heartbeats.ts';

/** A server of the mesh, as shown by `mesh node ls`. */
export interface MachineView {
  readonly name: string;
  readonly address: string;
  /** True for the server that produced this view. */
  readonly isHere: boolean;
  /**
   * `silent` means that no server has seen it for six seconds or its lease has expired. A `drained`
   * server gets no instances.
   */
  readonly state: 'alive' | 'silent' | 'drained';
  readonly nodes: readonly string[];
  /** The apps whose volumes it stores. */
  readonly data: readonly Omit<DataHome, 'machine'>[];
  /** Whether it issues certificates and, unless etcd is external, is an etcd member. */
  readonly isVoter: boolean;
  /** Whether the mesh uses an external etcd. */
  readonly hasStore: boolean;
  readonly isLeading: boolean;
  /** Null while the server is unreachable. */
  readonly version: string | null;
  /** The short hash of the commit that it was built from, or null if unknown. */
  readonly commit: string | null;
  /**
   * Keys in etcd that no server of the mesh wrote, and that are ignored. Empty for servers other
   * than this one.
   */
  readonly foreignKeys: readonly string[];
  /** Whether it was seen within the last six seconds. */
  readonly isHeard: boolean;
  /**
   * When it was last seen (RFC 3339, by this server's clock). Null if not since this server
   * started.
   */
  readonly heardAt: string | null;
  readonly heardBy: string | null;
  /** This and the next three fields are from its last report, or null if there was none. */
  readonly hasMajority: boolean | null;
  readonly freeBytes: number | null;
  readonly storeTrouble: StoreTrouble | null;
  /** Its clock minus this server's clock. */
  readonly clockOffsetMs: number | null;
  /** The live servers to which it cannot connect directly. */
  readonly brokenLinks: readonly BrokenLink[];
  /** Its problems, as sentences. */
  readonly problems: readonly string[];
}

type Status = Omit<MachineView, 'nodes' | 'data' | 'problems'>;

const MIB = 1024 * 1024;
const FULL_BYTES = 8 * MIB;
/** etcd allocates its log 64 MiB at a time, and preallocates the next segment. */
const NEARLY_FULL_BYTES = 128 * MIB;
/** Far more than a network round trip, and less than the delay allowed for a job. */
const CLOCK_OFF_MS = 5_000;

export const isDiskFull = (freeBytes: number | null): boolean =>
  freeBytes !== null && freeBytes < FULL_BYTES;

export const formatTooOld = (name: string, version: string): string =>
  `${name} runs version ${version}, which cannot share a mesh with ${VERSION}. Upgrade ${name} to ${OLDEST_RELEASE} first.`;

const ETCD_PROBLEMS: Readonly<Record<StoreTrouble, (name: string) => string>> = {
  lost: (name) =>
    `${name} has lost its etcd data. It will recover the data as soon as a quorum of the other members is reachable.`,
  down: (name) => `etcd does not start on ${name}: see machine/etcd.log in its state directory.`,
  full: (name) =>
    `etcd is full (reported by ${name}), so nothing can be changed. See \`mesh explain MESH_ERR_MACHINE_STORE\`.`,
};

/** The clock offset that most servers share. In a tie, this server's clock wins. */
function commonOffsetOf(all: readonly Status[]): number {
  const offsets = all.flatMap(({ state, clockOffsetMs }) =>
    state === 'silent' || clockOffsetMs === null ? [] : [clockOffsetMs],
  );
  const countNear = (offsetMs: number): number =>
    offsets.filter((one) => Math.abs(one - offsetMs) <= CLOCK_OFF_MS).length;
  return offsets.reduce((best, one) => (countNear(one) > countNear(best) ? one : best), 0);
}

/**
 * Lists the problems of one server among `all`. An unreachable server reports no other problems.
 */
export function problemsOf(one: Status, all: readonly Status[]): readonly string[] {
  const { name, freeBytes, storeTrouble, clockOffsetMs, heardAt, heardBy, hasMajority } = one;
  if (one.state === 'silent' && !one.isHeard)
    return [
      heardAt === null
        ? `${name} has not been seen since the mesh started on this server.`
        : `${name} is unreachable. It was last seen by ${heardBy} at ${heardAt.replace(/\.\d+/, '')}.`,
    ];
  const problems = one.isHere ? isolationOf(one, all) : [];
  if (one.version && isTooOld(one.version)) problems.push(formatTooOld(name, one.version));
  if (!one.isHere && hasMajority === false && all.some((other) => other.hasMajority))
    problems.push(`${name} is reachable, but has no contact with the etcd quorum.`);
  problems.push(...brokenLinksOf(one, all).map((link) => formatBrokenLink(name, link)));
  if (freeBytes !== null && freeBytes < NEARLY_FULL_BYTES)
    problems.push(
      isDiskFull(freeBytes)
        ? `The disk of ${name} is full.`
        : `The disk of ${name} is nearly full: ${Math.floor(freeBytes / MIB)} MiB are free.`,
    );
  if (storeTrouble !== null && storeTrouble in ETCD_PROBLEMS)
    problems.push(ETCD_PROBLEMS[storeTrouble](name));
  const offMs = clockOffsetMs === null ? 0 : clockOffsetMs - commonOffsetOf(all);
  if (Math.abs(offMs) > CLOCK_OFF_MS)
    problems.push(
      `The clock of ${name} is ${formatDuration(Math.abs(offMs))} ${offMs > 0 ? 'ahead of' : 'behind'} the other servers. Correct it, or jobs will run at the wrong time.`,
    );
  return problems;
}

/** The broken links of a server, unless one end is down, which explains the link. */
export const brokenLinksOf = (one: Status, all: readonly Status[]): readonly BrokenLink[] =>
  one.brokenLinks.filter(
    ({ to }) => one.isHeard && all.some(({ name, isHeard }) => name === to && isHeard),
  );

export const formatBrokenLink = (from: string, { to, via }: BrokenLink): string =>
  `${from} cannot connect to ${to}, although ${to} is running. ${
    via === null
      ? `No other server can relay the traffic, so requests from ${from} to ${to} fail`
      : `The traffic is relayed through ${via}`
  }. Check the network, its MTU and the firewall between them (TCP ports 7400 to 7402).`;

function isolationOf({ name, hasMajority, hasStore }: Status, all: readonly Status[]): string[] {
  if (hasMajority !== false) return [];
  const reachable = all.filter(({ isHere, isHeard }) => !isHere && isHeard).map((one) => one.name);
  const found =
    reachable.length === 0 && all.length > 1
      ? `${name} is isolated: it cannot reach any other server`
      : `${name} has no contact with ${hasStore ? 'etcd' : 'the etcd quorum'}`;
  return [`${found}. It shows the last known state, and nothing can be changed from here.`];
}

/** The problems of all servers, starting with this one. */
export const serverProblems = (
  servers: readonly Pick<MachineView, 'isHere' | 'problems'>[],
): string[] =>
  servers.toSorted((a, b) => Number(b.isHere) - Number(a.isHere)).flatMap((one) => one.problems);
