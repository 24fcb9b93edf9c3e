/** Reads what the processes in the driver's namespace have used. */
import { readFileSync, readdirSync } from 'node:fs';
import { orNull } from '../../../runtime/workload/process/proc.ts';
import { cpuSecondsOf } from '../harness.ts';

/** Returns a process's total so far, including that of its children that have exited. */
export type Meter = (pid: number) => number;

export const cpuMs: Meter = (pid) => cpuSecondsOf(pid, true) * 1000;

/** Counts files and sockets. `write_bytes` can count a large block of the page cache for a small write. */
export const writtenKb: Meter = (pid) =>
  Number(/^wchar: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]) / 1000;

/** Adds up all processes of a program. Throws if there is none. */
export function programTotal(program: string, meter: Meter): number {
  const pids = readdirSync('/proc')
    .map(Number)
    .filter(
      (pid) => pid && orNull(() => readFileSync(`/proc/${pid}/comm`, 'utf8').trim()) === program,
    );
  if (pids.length === 0) throw new Error(`${program} is not running.`);
  return pids.reduce((total, pid) => total + (orNull(() => meter(pid)) ?? 0), 0);
}
