/** What somebody who looks at a mesh has to know of its machines, in sentences. */
import type { DataHome } from '../../../machines/workload/plan.ts';
import type { StoreTrouble } from './heartbeats.ts';

/** A machine of the mesh, as `mesh node ls` shows it. */
export interface MachineView {
  readonly name: string;
  readonly address: string;
  /** Whether it is the one that answers. */
  readonly isHere: boolean;
  /** `silent` when nobody has heard it for six seconds, or its lease has ended; `drained` gets no instances. */
  readonly state: 'alive' | 'silent' | 'drained';
  readonly nodes: readonly string[];
  /** Apps that keep their data there. */
  readonly data: readonly Omit<DataHome, 'machine'>[];
  /** Whether it issues certificates and, unless the mesh was given an etcd, keeps the plans with the others that do. */
  readonly isVoter: boolean;
  /** Whether that is an etcd that the mesh was given. */
  readonly hasStore: boolean;
  readonly isLeading: boolean;
  /** Null while it is silent. */
  readonly version: string | null;
  /** What it was built from, in short; null where it does not say. */
  readonly commit: string | null;
  /** Keys in etcd that no machine of the mesh has written, and that none uses; empty for others than this one. */
  readonly foreignKeys: readonly string[];
  /** Whether it was heard within the last six seconds. */
  readonly isHeard: boolean;
  /** When it was heard last, by the clock of this machine (RFC 3339), and by whom; null: not since this one started. */
  readonly heardAt: string | null;
  readonly heardBy: string | null;
  /** As it said last, as are the next three; null where it has not. */
  readonly hasMajority: boolean | null;
  readonly freeBytes: number | null;
  readonly storeTrouble: StoreTrouble | null;
  /** Its clock, less that of this machine. */
  readonly clockOffsetMs: number | null;
  /** What is wrong with it, in sentences. */
  readonly problems: readonly string[];
}

type Seen = Omit<MachineView, 'nodes' | 'data' | 'problems'>;

const MIB = 1024 * 1024;
const FULL_BYTES = 8 * MIB;
/** etcd takes 64 MiB at once for its log, and keeps as much ready. */
const NEARLY_FULL_BYTES = 128 * MIB;
/** Far more than an answer is under way, and less than a job may be late. */
const CLOCK_OFF_MS = 5_000;

export const isDiskFull = (freeBytes: number | null): boolean =>
  freeBytes !== null && freeBytes < FULL_BYTES;

const UNITS = [
  ['days', 86_400_000],
  ['hours', 3_600_000],
  ['minutes', 60_000],
] as const;

function spanOf(ms: number): string {
  const [unit, unitMs] = UNITS.find(([, one]) => ms >= 2 * one) ?? ['seconds', 1_000];
  return `${Math.round(ms / unitMs)} ${unit}`;
}

const STORE_TROUBLES: Readonly<Record<StoreTrouble, (name: string) => string>> = {
  lost: (name) =>
    `${name} has lost the data of its etcd. It gets it again as soon as a majority of the others answers.`,
  down: (name) => `etcd does not start on ${name}: see machine/etcd.log in its state folder.`,
  full: (name) =>
    `etcd is full, as ${name} has found: nothing can be changed. See \`mesh explain MESH_ERR_MACHINE_STORE\`.`,
};

/** The offset that most clocks have; where that is undecided, that of this machine. */
function commonOffsetOf(all: readonly Seen[]): number {
  const offsets = all.flatMap(({ state, clockOffsetMs }) =>
    state === 'silent' || clockOffsetMs === null ? [] : [clockOffsetMs],
  );
  const likeIt = (offsetMs: number): number =>
    offsets.filter((one) => Math.abs(one - offsetMs) <= CLOCK_OFF_MS).length;
  return offsets.reduce((best, one) => (likeIt(one) > likeIt(best) ? one : best), 0);
}

/** Of one machine among `all`. Nothing is known of one that is silent. */
export function problemsOf(one: Seen, all: readonly Seen[]): readonly string[] {
  const { name, freeBytes, storeTrouble, clockOffsetMs, heardAt, heardBy, hasMajority } = one;
  if (one.state === 'silent' && !one.isHeard)
    return [
      heardAt === null
        ? `${name} has not been heard since the mesh was started here.`
        : `${name} is silent. It was last heard by ${heardBy} at ${heardAt.replace(/\.\d+/, '')}.`,
    ];
  const problems = one.isHere ? isolationOf(one, all) : [];
  if (!one.isHere && hasMajority === false && all.some((other) => other.hasMajority))
    problems.push(`${name} answers, but has no contact with a majority of the machines.`);
  if (freeBytes !== null && freeBytes < NEARLY_FULL_BYTES)
    problems.push(
      isDiskFull(freeBytes)
        ? `The disk of ${name} is full.`
        : `The disk of ${name} is nearly full: ${Math.floor(freeBytes / MIB)} MiB are free.`,
    );
  if (storeTrouble !== null && storeTrouble in STORE_TROUBLES)
    problems.push(STORE_TROUBLES[storeTrouble](name));
  const offMs = clockOffsetMs === null ? 0 : clockOffsetMs - commonOffsetOf(all);
  if (Math.abs(offMs) > CLOCK_OFF_MS)
    problems.push(
      `The clock of ${name} is ${spanOf(Math.abs(offMs))} ${offMs > 0 ? 'ahead of' : 'behind'} the others: set it, or jobs run at the wrong time.`,
    );
  return problems;
}

function isolationOf({ name, hasMajority, hasStore }: Seen, all: readonly Seen[]): string[] {
  if (hasMajority !== false) return [];
  const heard = all.filter(({ isHere, isHeard }) => !isHere && isHeard).map((one) => one.name);
  const found =
    heard.length === 0 && all.length > 1
      ? `${name} is alone: it hears no other machine`
      : `${name} has no contact with ${hasStore ? 'etcd' : 'a majority of the machines that keep the plans'}`;
  return [`${found}. It shows the plans as it knew them last, and nothing can be changed here.`];
}

/** Those of this machine first; rows of an earlier release have none. */
export const machineNotes = (
  machines: readonly Partial<Pick<MachineView, 'isHere' | 'problems'>>[],
): string[] =>
  machines
    .toSorted((a, b) => Number(b.isHere) - Number(a.isHere))
    .flatMap(({ problems = [] }) => problems);
