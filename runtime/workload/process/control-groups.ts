/**
 * Creates one cgroup (v2) per instance, so that the kernel enforces resource limits and every
 * process of the instance can be killed. https://docs.kernel.org/admin-guide/cgroup-v2.html
 */
import { hash } from 'node:crypto';
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmdirSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { ResourceLimits } from '../../../machines/workload/confinement.ts';
import { forwardsOf } from './own-network.ts';
import { orNull, parentOf } from './proc.ts';
import { isSandbox } from './sandbox.ts';

export type Controller = 'cpu' | 'memory' | 'pids';
const CONTROLLERS: readonly Controller[] = ['cpu', 'memory', 'pids'];

/** Created under the root of the hierarchy, or under the cgroup delegated to the runtime's user. */
const NAME = 'mycelium-mesh';
const CPU_PERIOD_US = 100_000;
/** The kernel rejects smaller quotas. */
const CPU_QUOTA_US_MIN = 1_000;
const OLD_MS = 60_000;
const MIB = 1024 * 1024;

/** Groups are keyed by instance token, so that the runtime can find them after a restart. */
export interface ControlGroups {
  /** The controllers available on this server. */
  readonly controllers: ReadonlySet<Controller>;
  /** Creates a group and returns the file that a process writes to in order to join it. */
  create(token: string, limits: ResourceLimits): string;
  /** Kills every process in the group and returns how many were the app's own. */
  kill(token: string): number;
  /** Whether the kernel enforces the instance's memory limit. */
  limitsMemory(token: string): boolean;
  /** Whether the OOM killer has killed a process in the group. */
  isOverMemory(token: string): boolean;
  /** Removes the group. Returns false if it still contains a process. */
  remove(token: string): boolean;
}

/** Returns null if this process cannot use cgroups. */
export function findControlGroups(): ControlGroups | null {
  try {
    const parent = parentGroup();
    if (parent === null) return null;
    const base = join(parent, NAME);
    enable(parent);
    mkdirSync(base, { recursive: true });
    enable(base);
    removeOld(base);
    return groupsIn(base);
  } catch {
    // On any failure, instances run without cgroups. `mesh doctor` reports this.
    return null;
  }
}

const mountPoint = (): string | undefined =>
  linesOf('/proc/self/mountinfo')
    .find((line) => line.includes(' - cgroup2 '))
    ?.split(' ')[4];

const groupOf = (pid: number | 'self'): string =>
  linesOf(`/proc/${pid}/cgroup`)
    .find((line) => line.startsWith('0::'))
    ?.slice(3) ?? '/';

function parentGroup(): string | null {
  const mount = mountPoint();
  if (mount === undefined) return null;
  return divisibleGroup(mount, join(mount, groupOf('self').replace(/\/runtime$/, '')));
}

/**
 * Moves running processes into the group of an instance's process, if it has one. The memory that
 * they already use stays charged to their old group, so it takes nothing from the instance's limit.
 */
export function joinGroupOf(leader: number, pids: readonly number[]): void {
  const [mount, group] = [mountPoint(), groupOf(leader)];
  if (mount === undefined || basename(dirname(group)) !== NAME) return;

  const limitFile = join(mount, group, 'pids.max');
  for (const pid of pids.filter((other) => groupOf(other) !== group))
    orNull(() => {
      // Their threads do not use up the app's number of processes either.
      const limit = Number(linesOf(limitFile)[0]) + readdirSync(`/proc/${pid}/task`).length;
      if (Number.isInteger(limit)) writeFileSync(limitFile, String(limit));
      writeFileSync(join(mount, group, 'cgroup.procs'), String(pid));
    });
}

/**
 * Returns the topmost cgroup between `group` and `mount` in which this user can create subgroups.
 * This avoids the service's own cgroup if possible, because systemd cannot restart a service whose
 * cgroup has such subgroups.
 */
export const divisibleGroup = (mount: string, group: string): string | null =>
  ownGroups(mount, group).find(isDivisible) ?? null;

/** Lists the writable cgroups from the topmost one down to `group`. */
function ownGroups(mount: string, group: string): readonly string[] {
  if (
    !['', 'cgroup.procs', 'cgroup.subtree_control'].every((name) => isWritable(join(group, name)))
  )
    return [];
  return [...(group === mount ? [] : ownGroups(mount, dirname(group))), group];
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/**
 * A cgroup that enables controllers for its children cannot contain processes, so this moves the
 * runtime into a subgroup.
 */
function isDivisible(group: string): boolean {
  // Only the root cgroup has no type, and it may contain processes.
  if (!existsSync(join(group, 'cgroup.type'))) return true;
  const pids = linesOf(join(group, 'cgroup.procs')).map(Number);
  if (!pids.every(isOfThisProcess)) return false;
  if (pids.length === 0) return true;
  const inner = join(group, 'runtime');
  mkdirSync(inner, { recursive: true });
  for (const pid of pids) writeFileSync(join(inner, 'cgroup.procs'), String(pid));
  return true;
}

function isOfThisProcess(pid: number): boolean {
  for (let one = pid; one > 1; one = parentOf(one)) if (one === process.pid) return true;
  return false;
}

/** Enables the controllers one at a time, because a server may support only some of them. */
function enable(folder: string): void {
  for (const name of CONTROLLERS)
    try {
      writeFileSync(join(folder, 'cgroup.subtree_control'), `+${name}`);
    } catch {
      // `groupsIn` detects missing controllers by reading cgroup.subtree_control.
    }
}

const linesOf = (path: string): string[] =>
  (orNull(() => readFileSync(path, 'latin1')) ?? '').split('\n').filter(Boolean);

/** Manages the groups under `base`, whose controllers must already be enabled for its children. */
export function groupsIn(base: string): ControlGroups {
  const given = linesOf(join(base, 'cgroup.subtree_control')).join(' ').split(' ');
  const controllers = new Set(CONTROLLERS.filter((name) => given.includes(name)));
  const folderOf = (token: string): string => join(base, hash('sha256', token).slice(0, 32));
  return {
    controllers,
    create(token, { memoryMb, cpuMilli, processes }) {
      const folder = folderOf(token);
      mkdirSync(folder, { recursive: true });
      const set = (file: string, value: string): void => {
        const [controller = ''] = file.split('.');
        const exists = given.includes(controller) && existsSync(join(folder, file));
        if (exists) writeFileSync(join(folder, file), value);
      };
      if (memoryMb !== undefined) {
        set('memory.max', String(memoryMb * MIB));
        set('memory.swap.max', '0');
        // Kill the whole group on OOM, because a partly killed service would not work.
        set('memory.oom.group', '1');
      }
      if (cpuMilli !== undefined) {
        const quotaUs = Math.max(CPU_QUOTA_US_MIN, (cpuMilli * CPU_PERIOD_US) / 1_000);
        set('cpu.max', `${quotaUs} ${CPU_PERIOD_US}`);
      }
      if (processes !== undefined) set('pids.max', String(processes));
      return join(folder, 'cgroup.procs');
    },
    kill(token) {
      const folder = folderOf(token);
      const pids = linesOf(join(folder, 'cgroup.procs')).map(Number);
      const killed = pids.filter((pid) => !isSandbox(pid) && forwardsOf(pid) === null).length;
      // cgroup.kill requires Linux 5.14. On older kernels the caller kills the processes
      // individually.
      const file = join(folder, 'cgroup.kill');
      if (pids.length > 0 && existsSync(file)) writeFileSync(file, '1');
      return killed;
    },
    limitsMemory: (token) => existsSync(join(folderOf(token), 'memory.max')),
    isOverMemory: (token) =>
      linesOf(join(folderOf(token), 'memory.events')).some((line) => /^oom_kill [1-9]/.test(line)),
    remove: (token) => removeEmpty(folderOf(token)),
  };
}

/** Returns false if the group still contains a process. */
function removeEmpty(folder: string): boolean {
  try {
    rmdirSync(folder);
  } catch (error) {
    if (codeOf(error) === 'EBUSY') return false;
    if (codeOf(error) !== 'ENOENT') throw error;
  }
  return true;
}

/**
 * Removes empty groups left by an unclean shutdown. Recent groups are kept, because their process
 * may not have joined yet.
 */
function removeOld(base: string): void {
  for (const entry of readdirSync(base, { withFileTypes: true })) {
    const folder = join(base, entry.name);
    const stat = entry.isDirectory() ? orNull(() => statSync(folder)) : null;
    if (stat !== null && Date.now() - stat.ctimeMs > OLD_MS) removeEmpty(folder);
  }
}
