/** Recognizes the processes of a container, and stops its first process. */
import { readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { orNull, parentOf } from '../process/proc.ts';

const read = (pid: number, file: string): string =>
  orNull(() => readFileSync(`/proc/${pid}/${file}`, 'latin1')) ?? '';

const isRunc = (pid: number): boolean =>
  /^runc\0--root\0[^\0]*\/container\/state\0/.test(read(pid, 'cmdline'));

/** Whether the process is runc, or the unshare or nsenter before it. They exit with the program. */
export const isLauncher = (pid: number): boolean =>
  isRunc(pid) || /^(?:unshare|nsenter)\0.*\bexec runc --root /s.test(read(pid, 'cmdline'));

/** Whether a child of runc has executed the image's program. Before that, it is `runc init`. */
export const isStartedByRunc = (pid: number): boolean =>
  isRunc(parentOf(pid)) &&
  !/^(?:runc|$)/.test(read(pid, 'comm')) &&
  !/^(?:(?:[^\0]*runc|\/proc\/self\/[^\0]*)\0init\0)?$/.test(read(pid, 'cmdline'));

/**
 * Returns the kill(2) arguments that deliver `signal` to a container, or null if `pid` is not the
 * first process of one. As with Docker, only that process is signaled. But the kernel drops a signal
 * that it has no handler for, so then its children are signaled, or it is killed if it has none.
 */
export function signalForContainer(
  pid: number,
  signal: NodeJS.Signals,
): readonly [number, NodeJS.Signals] | null {
  if (!isRunc(parentOf(pid))) return null;
  const status = read(pid, 'status');
  if (!/^NSpid:.*\d\s+1$/m.test(status)) return null;
  const bit = 1n << BigInt(constants.signals[signal] - 1);
  const masks = [...status.matchAll(/^Sig(?:Cgt|Blk|Ign):\s+(\w+)/gm)];
  if (masks.some(([, mask]) => (BigInt(`0x${mask}`) & bit) !== 0n)) return [pid, signal];
  // The masks do not show a signal that a process waits for with sigwait(3), as tini does.
  if (read(pid, 'wchan').includes('sigtimedwait')) return [pid, signal];
  return read(pid, `task/${pid}/children`) === '' ? [pid, 'SIGKILL'] : [-pid, signal];
}
