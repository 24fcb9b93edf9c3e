/**
 * Dates and rotates the log of an instance that has no pipe to the log writer, because 0.6.0
 * started it. Another process keeps that log open, so it is copied and truncated. What is written in
 * the microseconds between the last read and the truncation is lost.
 */
import * as fs from 'node:fs';
import type { Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { rotate } from './log-rotation.ts';
import { noteLength, noteRotation } from './log-times.ts';

const POLL_MS = 250;

/** `onError` gets only the first of consecutive failures. */
export function limitUnpipedLog(
  path: string,
  { bytesMax, clock }: { readonly bytesMax: number; readonly clock: Clock },
  onError: (error: unknown) => void,
): Unsubscribe {
  let size = 0;
  let hasFailed = false;
  let timer: TimerId = null;
  const poll = (): void => {
    timer = clock.setTimeout(poll, POLL_MS);
    try {
      const log = fs.statSync(path, { throwIfNoEntry: false });
      if (log === undefined) return;
      if (log.size !== size) noteLength(path, log);
      size = log.size;
      if (size >= bytesMax) copyAndTruncate(path, log, bytesMax);
      hasFailed = false;
    } catch (error) {
      if (!hasFailed) onError(error);
      hasFailed = true;
    }
  };
  poll();
  return () => clock.clearTimeout(timer);
}

/** Copies at most twice `bytesMax`, from the end. The log is truncated even if the disk has no space for the copy. */
function copyAndTruncate(path: string, { size, mtimeMs }: fs.Stats, bytesMax: number): void {
  using stack = new DisposableStack();
  const log = stack.adopt(fs.openSync(path, 'r+'), fs.closeSync);
  stack.defer(() => fs.ftruncateSync(log));
  const buffer = Buffer.allocUnsafe(2 * bytesMax);
  const lineAfter = (offset: number): number =>
    offset + buffer.subarray(0, fs.readSync(log, buffer, 0, bytesMax, offset)).indexOf('\n') + 1;
  const skipped = size < buffer.length ? 0 : lineAfter(size - bytesMax);
  let length = 0;
  const copyTo = (file: string): void => {
    const read = fs.readSync(log, buffer, length, buffer.length - length, skipped + length);
    fs.appendFileSync(file, buffer.subarray(length, length + read), { mode: 0o600 });
    length += read;
  };

  const note = skipped === 0 ? '' : `[mesh] ${skipped} bytes of output were dropped here.\n`;
  fs.writeFileSync(`${path}.tmp`, note, { mode: 0o600 });
  copyTo(`${path}.tmp`);
  rotate(path, `${path}.tmp`);
  noteRotation(path, { size: note.length + length, mtimeMs });
  copyTo(`${path}.1`);
}
