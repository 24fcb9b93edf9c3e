/**
 * The log writer: a process that appends the named pipes in a folder to their logs. It outlives
 * the runtime that started it, and exits when that runtime is gone and every pipe has ended.
 *
 *     node log-writer.ts FOLDER [INHERITED_FD]...
 *
 * | Line on stdin | Answer on stdout |
 * |---|---|
 * | The name of a pipe | The name, when the pipe has ended |
 * | Empty | An empty line, when everything that the pipes held is in the logs |
 */
import { closeSync, constants, openSync, readSync, rmSync } from 'node:fs';
import { Socket, type SocketConstructorOpts } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { LogAppender } from './log-appender.ts';
import { logOfPipe } from './pipe-names.ts';

/** One read empties the largest pipe that a process can ask for (pipe-max-size). */
const READ_BYTES = 1024 * 1024;
/** How often the note about dropped output is tried again, even if the process prints nothing more. */
const RETRY_MS = 1_000;
/** The most logs that wait for such a note. Ended jobs add to them while the disk is full. */
const GAPS_MAX = 10_000;
const F_SETPIPE_SZ = 1031;
/** The pipes of a user other than root share 64 MiB, after which that user's new pipes are tiny. */
const PIPE_BYTES = (process.getuid?.() === 0 ? 1024 : 256) * 1024;

const buffer = Buffer.allocUnsafeSlow(READ_BYTES);
const withGaps = new Set<LogAppender>();

const answer = (line: string): void => void process.stdout.write(`${line}\n`);

function noteGaps(): void {
  for (const log of withGaps) {
    log.noteGap();
    if (!log.hasGap) withGaps.delete(log);
  }
}

/**
 * Node without the mesh's preloaded file, as in an image, discards at `process.exit()` what does not
 * fit into the pipe.
 */
function enlarge(pipe: number): void {
  try {
    using libc = process.getBuiltinModule('node:ffi').dlopen(null, {
      fcntl: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
    });
    libc.functions.fcntl(pipe, F_SETPIPE_SZ, PIPE_BYTES);
  } catch {
    // Not every build of Node has this module. The pipe then holds 64 KiB, as under Docker.
  }
}

function follow(folder: string, name: string): void {
  const path = join(folder, name);
  let fd: number;
  try {
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return answer(name);
    return void setTimeout(follow, RETRY_MS, folder, name).unref();
  }
  enlarge(fd);

  const log = new LogAppender(logOfPipe(path));
  const write = (bytes: number): boolean => {
    log.write(buffer.subarray(0, bytes));
    if (log.hasGap && withGaps.size < GAPS_MAX) withGaps.add(log);
    return true;
  };
  const end = (): void => {
    try {
      rmSync(path);
    } catch {
      // On a disk that has become read-only, the next runtime finds the pipe ended.
    }
    answer(name);
  };

  // epoll never reports the end of a pipe whose last writer left before it was opened.
  if (isEnded(fd, write)) {
    closeSync(fd);
    return end();
  }
  const options = { fd, writable: false, onread: { buffer, callback: write } };
  new Socket(options as SocketConstructorOpts).on('end', end).resume();
}

/** Reads what the pipe holds. If the second read has data too, the pipe had a writer when it was opened. */
function isEnded(fd: number, write: (bytes: number) => void): boolean {
  for (let reads = 0; reads < 2; reads++) {
    let bytes: number;
    try {
      bytes = readSync(fd, buffer);
    } catch (error) {
      if (codeOf(error) === 'EAGAIN') return false;
      throw error;
    }
    if (bytes === 0) return true;
    write(bytes);
  }
  return false;
}

function main([folder = '', ...inherited]: readonly string[]): void {
  // A server that shuts down signals every process, but apps keep logging until they have stopped.
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.on(signal, () => undefined);
  // The next runtime sends this. Its handler runs between two reads, so nothing is lost.
  process.on('SIGUSR2', () => process.exit());
  process.on('exit', noteGaps);
  // The runtime may be gone.
  for (const stream of [process.stdin, process.stdout]) stream.on('error', () => undefined);
  for (const fd of inherited) closeSync(Number(fd));
  setInterval(noteGaps, RETRY_MS).unref();

  createInterface(process.stdin)
    .on('error', () => undefined)
    .on('line', (name) => {
      // A whole turn of the event loop reads every pipe that has data.
      if (name === '') setImmediate(() => setImmediate(answer, ''));
      else follow(folder, name);
    });
}

if (import.meta.main) main(process.argv.slice(2));
