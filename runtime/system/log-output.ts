/**
 * Log output for a program that must keep running even if its stderr is read slowly or not at all.
 */
import { constants, openSync, writeSync } from 'node:fs';
import { codeOf } from '../../machines/kernel/coded-error.ts';

/** Describes why output is being lost, and how much. */
export interface OutputFailure {
  /** An errno code such as ENOSPC or EPIPE. EAGAIN means that the reader is not reading. */
  readonly code: string;
  readonly sinceMs: number;
  readonly linesLost: number;
}

/** Writes without blocking or throwing, and counts the lines that are lost. */
export interface LogOutput {
  /** Writes complete lines, each ending in a newline. */
  write(text: string): void;
  /** Returns the current failure, or null once a write has succeeded again. */
  failure(): OutputFailure | null;
  /**
   * Waits up to `ms` for a slow reader. It blocks the thread, so use it only when the process
   * exits.
   */
  flush(ms: number): void;
}

/** The buffer size for a slow reader. Further output is dropped. */
const WAITING_BYTES_MAX = 1024 * 1024;
const RETRY_MS = 50;
const NEWLINE = 10;

/** Writes to an open file descriptor, which should be non-blocking. */
export function createLogOutput(fd: number): LogOutput {
  let waiting: Buffer[] = [];
  let waitingBytes = 0;
  let isTorn = false;
  let timer: NodeJS.Timeout | undefined;
  let failure: OutputFailure | null = null;

  const lose = (code: string, bytes: Buffer): void => {
    const lines = bytes.reduce((count, byte) => (byte === NEWLINE ? count + 1 : count), 0);
    const { sinceMs = Date.now(), linesLost = 0 } = failure ?? {};
    failure = { code, sinceMs, linesLost: linesLost + lines };
  };

  /** Writes as much as possible. Returns false if the write would block. */
  const drain = (): boolean => {
    for (let next = waiting[0]; next !== undefined; next = waiting[0]) {
      try {
        const written = writeSync(fd, next);
        waitingBytes -= written;
        isTorn = written < next.length;
        if (isTorn) {
          waiting[0] = next.subarray(written);
          continue;
        }
        failure = null;
      } catch (error) {
        const code = codeOf(error) ?? 'EIO';
        if (code === 'EAGAIN') return false;
        lose(code, next);
        waitingBytes -= next.length;
      }
      waiting.shift();
    }
    return true;
  };

  const drainOrRetry = (): void => {
    timer = drain() ? undefined : setTimeout(drainOrRetry, RETRY_MS).unref();
  };

  return {
    write: (text) => {
      // If a full disk truncated the previous line, start on a new line.
      const bytes = Buffer.from(isTorn && waiting.length === 0 ? `\n${text}` : text);
      if (waitingBytes + bytes.length > WAITING_BYTES_MAX) {
        lose('EAGAIN', bytes);
        return;
      }
      waiting.push(bytes);
      waitingBytes += bytes.length;
      if (timer === undefined) drainOrRetry();
    },
    failure: () => failure,
    flush: (ms) => {
      const deadlineMs = performance.now() + ms;
      const pause = new Int32Array(new SharedArrayBuffer(4));
      while (!drain() && performance.now() < deadlineMs) Atomics.wait(pause, 0, 0, 10);
      waiting = [];
    },
  };
}

/** How long to wait for a slow reader at exit. */
const LAST_LINES_MS = 500;
let stderr: LogOutput | undefined;

/** Returns the output for this process's stderr, which is flushed when the process exits. */
export function stderrOutput(): LogOutput {
  if (stderr === undefined) {
    const output = createLogOutput(unblockedStderr());
    process.once('exit', () => output.flush(LAST_LINES_MS));
    stderr = output;
  }
  return stderr;
}

/**
 * Returns a non-blocking stderr. Node makes a pipe or socket non-blocking on the first use of
 * `process.stderr`, but not a terminal, which blocks all writers after Ctrl-S. So a terminal is
 * reopened.
 */
function unblockedStderr(): number {
  if (!process.stderr.isTTY) return process.stderr.fd;
  const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;
  try {
    return openSync('/proc/self/fd/2', O_WRONLY | O_NONBLOCK | O_NOCTTY);
  } catch {
    // Another user's terminal (after `su`, for example) cannot be reopened, but the existing
    // descriptor still works.
    return process.stderr.fd;
  }
}
