import type { ChildProcess } from 'node:child_process';
import type { EventEmitter } from 'node:events';
import { setTimeout as wait } from 'node:timers/promises';
import { startDeadline } from './deadline.ts';

/** The pause between two checks. It grows after a while, because each check costs its subject some work. */
const LOOK_MS_MIN = 2;
const LOOK_MS_MAX = 20;

/** In a long wait, an expensive check takes at most a sixth of a core. */
const PAUSE_PER_LOOK_MAX = 5;
const DEADLINE_POLL_MS = 100;

/**
 * Pauses for a twentieth of the time since `beganMs`, within the limits above. A check that starts a program would keep a
 * core busy at that rate, so the pause is at least as long as the last check, and grows as the wait goes on.
 */
const pause = (beganMs: number, lookedMs: number): Promise<void> => {
  const nowMs = performance.now();
  const [waitedMs, lookMs] = [nowMs - beganMs, nowMs - lookedMs];
  const shortMs = Math.min(LOOK_MS_MAX, Math.max(LOOK_MS_MIN, waitedMs / 20));
  return wait(Math.max(shortMs, lookMs, Math.min(waitedMs / 4, PAUSE_PER_LOOK_MAX * lookMs)));
};

/** Whether `holds` returns true before the timeout, which also ends a check that never returns. */
async function holdsInTime(holds: () => unknown, timeoutMs?: number): Promise<boolean> {
  const isOver = startDeadline(timeoutMs);
  const { promise: timeout, resolve } = Promise.withResolvers<false>();
  const timer = setInterval(() => isOver() && resolve(false), DEADLINE_POLL_MS);
  const beganMs = performance.now();
  try {
    do {
      const lookedMs = performance.now();
      if (await Promise.race([holds(), timeout])) return true;
      await Promise.race([pause(beganMs, lookedMs), timeout]);
    } while (!isOver());
    return false;
  } finally {
    clearInterval(timer);
  }
}

type What = string | (() => string);
const textOf = (what: What): string => (typeof what === 'string' ? what : what());

/** Polls something that has no event to wait for. After the timeout, it throws an error with `what`. */
export async function until(
  holds: () => boolean | Promise<boolean>,
  what: What = holds.toString(),
  timeoutMs?: number,
): Promise<void> {
  if (!(await holdsInTime(holds, timeoutMs)))
    throw new Error(`Timed out waiting for: ${textOf(what)}`);
}

/** Like `until`, for expectations. After the timeout, it throws the error of the last check. */
export async function eventually(
  expectations: () => void | Promise<void>,
  timeoutMs?: number,
): Promise<void> {
  let failure: unknown = new Error(`Timed out in the first check of: ${expectations.toString()}`);
  const passes = async (): Promise<boolean> => {
    try {
      await expectations();
      return true;
    } catch (error) {
      failure = error;
      return false;
    }
  };
  if (!(await holdsInTime(passes, timeoutMs))) throw failure;
}

/** Like `until`, for the output of a process. It throws as soon as the process has ended without it. */
export const untilPrinted = (
  child: ChildProcess,
  holds: () => boolean,
  what: What,
): Promise<void> =>
  until(() => {
    if (holds()) return true;
    const end = child.exitCode ?? child.signalCode;
    if (end === null || child.stdout?.readable || child.stderr?.readable) return false;
    throw new Error(`The process ended with ${end} before: ${textOf(what)}`);
  }, what);

/** Like `once(stream, 'data')`, but it throws if the stream closes first, or after the timeout. */
export async function nextOutput(stream: EventEmitter, event = 'data'): Promise<[Buffer | string]> {
  const output = new Promise<[Buffer | string]>((resolve, reject) => {
    stream.once(event, (piece: Buffer | string) => resolve([piece]));
    stream.once('close', () =>
      reject(new Error('The process closed its output without printing.')),
    );
  });
  await until(() => output.then(() => true), 'the output of a process');
  return output;
}
