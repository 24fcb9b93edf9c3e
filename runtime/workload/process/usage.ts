import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { listPids, orNull } from './proc.ts';

/** The resource usage of one process group. */
export interface GroupUsage {
  /** The total CPU time of the live processes since they started, in milliseconds. */
  readonly cpuMs: number;
  readonly memoryBytes: number;
}

export interface MeasuredUsage extends GroupUsage {
  /** Resident memory without file-backed pages. A page counts once for each process that maps it. */
  readonly ownBytes: number;
}

/** USER_HZ is 100 on every architecture that Node runs on. */
const MS_PER_TICK = 10;
const NOTHING: MeasuredUsage = { cpuMs: 0, memoryBytes: 0, ownBytes: 0 };

/** How long the group of a process is cached. */
const KNOWN_MS = 10_000;
/**
 * Caches the group of each pid. Most processes do not belong to an app, and reading them all every
 * second would dominate the cost.
 */
const known = { atMs: -Infinity, groups: new Map<number, number>() };

const bytesIn = (text: string, name: string): number =>
  Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)?.[1] ?? 0) * 1_024;
const ownBytesIn = (text: string, prefix: 'Rss' | 'Pss_'): number =>
  bytesIn(text, `${prefix}Anon`) + bytesIn(text, `${prefix}Shmem`);

/**
 * Like `ownBytes` of a group that `usageOf` has just measured, but a page that its processes share
 * counts once. This is much slower, because the kernel walks their page tables.
 */
export async function distinctBytesOf(group: number): Promise<number> {
  let bytes = 0;
  for (const [pid] of [...known.groups].filter(([, itsGroup]) => itsGroup === group)) {
    // The process may have exited, or may forbid inspection. Linux has these fields since 5.3.
    const read = (name: string) => readFile(`/proc/${pid}/${name}`, 'utf8').catch(() => '');
    bytes +=
      ownBytesIn(await read('smaps_rollup'), 'Pss_') || ownBytesIn(await read('status'), 'Rss');
  }
  return bytes;
}

/**
 * Measures the given process groups in one pass over /proc. Groups that have exited are omitted.
 */
export function usageOf(groups: ReadonlySet<number>): ReadonlyMap<number, MeasuredUsage> {
  const found = new Map<number, MeasuredUsage>();
  if (groups.size === 0) return found;
  const nowMs = performance.now();
  if (nowMs - known.atMs > KNOWN_MS) {
    known.atMs = nowMs;
    known.groups.clear();
  }
  for (const pid of listPids()) {
    const before = known.groups.get(pid);
    if (before !== undefined && !groups.has(before) && !groups.has(pid)) continue;
    const stat = orNull(() => readFileSync(`/proc/${String(pid)}/stat`, 'utf8'));
    // proc(5): after the name in parentheses come state, ppid, pgrp; utime and stime are fields 14 and 15.
    const fields = stat?.slice(stat.lastIndexOf(')') + 2).split(' ') ?? [];
    const group = Number(fields[2]);
    known.groups.set(pid, group);
    if (!groups.has(group)) continue;
    const status = orNull(() => readFileSync(`/proc/${String(pid)}/status`, 'utf8')) ?? '';
    const { cpuMs, memoryBytes, ownBytes } = found.get(group) ?? NOTHING;
    found.set(group, {
      cpuMs: cpuMs + (Number(fields[11]) + Number(fields[12])) * MS_PER_TICK,
      memoryBytes: memoryBytes + bytesIn(status, 'VmRSS'),
      ownBytes: ownBytes + ownBytesIn(status, 'Rss'),
    });
  }
  return found;
}
