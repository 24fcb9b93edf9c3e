/**
 * Gives each process a named pipe for its output, and supervises the log writer, which appends the
 * pipes to the logs. A file would not do: a full disk fails the process's writes, and
 * `> /dev/stderr` truncates it.
 *
 * A process has its pipe open for reading too, so without a writer it waits instead of getting
 * SIGPIPE. The runtime also keeps each pipe open, which preserves the content if the process exits
 * meanwhile. The writer has neither an instance's mark nor its cgroup, so no limit or stop ends it.
 */
import { execFile, spawn, type ChildProcessByStdio } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import type { Socket } from 'node:net';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { systemClock } from '../../system/clock.system.ts';
import { inheritedFds } from '../process/inherited-fds.ts';
import { isRunning, listPids, orNull, readStat } from '../process/proc.ts';
import { isSpare, logOfPipe, nameOfPipe } from './pipe-names.ts';

const TITLE = 'mesh-log-writer';
const NODE_FLAGS = ['--max-semi-space-size=1', '--v8-pool-size=1', '--disable-sigusr1'];
/** Running `mkfifo` for each launch would add half to its time, so one run makes this many pipes. */
const SPARES = 16;
/** The limit for each wait. All take milliseconds, unless the disk has stalled or the server is overloaded. */
const TIMEOUT_MS = 5_000;
/** The least time between two starts of the writer. */
const RESTART_MS = 1_000;
/** More waiting flushes mean that the writer is stuck, so further ones do not wait. */
const FLUSHES_MAX = 10_000;
const { O_NONBLOCK, O_RDONLY, O_RDWR } = fs.constants;

type Writer = ChildProcessByStdio<Writable, Readable, null>;

export class LogPipes {
  readonly #folder: string;
  readonly #warn: (about: string, error: unknown) => void;
  /** The runtime's read end of each pipe that has not ended, by name. */
  readonly #held = new Map<string, number>();
  /** Called in order, as the writer answers. */
  readonly #flushes: (() => void)[] = [];
  readonly #inTurn = serialize();
  #spares: string[] = [];
  #writer: Writer | undefined;
  #restart: NodeJS.Timeout | undefined;
  #hasFailed = false;
  #isClosed = false;

  private constructor(folder: string, warn: (about: string, error: unknown) => void) {
    this.#folder = resolve(folder);
    this.#warn = warn;
  }

  /**
   * Takes over the pipes of an earlier runtime, and replaces its writer, so that the writer is always
   * of the runtime's own release. Only one runtime may use a folder at a time.
   */
  static async takeOver(folder: string, warn: (about: string, error: unknown) => void) {
    const pipes = new LogPipes(folder, warn);
    for (const name of orNull(() => fs.readdirSync(folder)) ?? [])
      try {
        if (isSpare(name)) fs.rmSync(join(folder, name));
        else pipes.#hold(name);
      } catch (error) {
        warn(`opening the log pipe ${name}`, error);
      }
    if (pipes.#held.size > 0) await endWritersOf(folder);
    pipes.#startWriter();
    return pipes;
  }

  /**
   * Returns a descriptor for a process's output, which the caller closes after the spawn. Warns and
   * returns null if no pipe can be made.
   */
  async open(logPath: string): Promise<number | null> {
    try {
      const spare = await this.#inTurn(() => this.#takeSpare());
      const name = nameOfPipe(this.#folder, spare, logPath);
      fs.renameSync(join(this.#folder, spare), join(this.#folder, name));
      this.#hold(name);
      const output = fs.openSync(join(this.#folder, name), O_RDWR);
      this.#writer?.stdin.write(`${name}\n`);
      this.#startWriter();
      this.#hasFailed = false;
      return output;
    } catch (error) {
      if (!this.#hasFailed) this.#warn('making a log pipe, so a full disk can stop apps', error);
      this.#hasFailed = true;
      return null;
    }
  }

  leadsTo(logPath: string): boolean {
    return this.#held.keys().some((name) => logOfPipe(join(this.#folder, name)) === logPath);
  }

  /** Resolves when everything written so far is in the logs. Never rejects. */
  async flush(): Promise<void> {
    if (this.#held.size === 0 || this.#flushes.length >= FLUSHES_MAX) return;
    const flushed = new Promise<void>((done) => this.#flushes.push(done));
    this.#writer?.stdin.write('\n');
    await withTimeout(systemClock, TIMEOUT_MS, flushed);
  }

  /** Leaves the writer running while a process has a pipe. Otherwise waits for its exit. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#inTurn.idle();
    await this.flush();
    this.#isClosed = true;
    clearTimeout(this.#restart);

    const writer = this.#writer;
    const isNeeded = this.#held.size > 0;
    for (const name of this.#held.keys()) this.#release(name);
    // The next runtime removes a spare that remains.
    await Promise.allSettled(this.#spares.map((name) => fs.promises.rm(join(this.#folder, name))));
    if (writer === undefined) return;
    writer.stdin.end();
    const exited = new Promise((done) => writer.once('close', done));
    if (!isNeeded) await withTimeout(systemClock, TIMEOUT_MS, exited);
  }

  async #takeSpare(): Promise<string> {
    this.#spares = this.#spares.filter((name) => fs.existsSync(join(this.#folder, name)));
    if (this.#spares.length === 0) {
      const names = Array.from({ length: SPARES }, () => randomBytes(6).toString('hex'));
      const env = { PATH: `${process.env['PATH'] ?? ''}:/usr/bin:/bin` };
      const paths = names.map((name) => join(this.#folder, name));
      fs.mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
      await promisify(execFile)('mkfifo', ['-m', '600', ...paths], { env, timeout: TIMEOUT_MS });
      this.#spares = names;
    }
    return this.#spares.pop() as string;
  }

  #hold(name: string): void {
    this.#held.set(name, fs.openSync(join(this.#folder, name), O_RDONLY | O_NONBLOCK));
  }

  #release(name: string): void {
    const fd = this.#held.get(name);
    this.#held.delete(name);
    if (fd !== undefined) fs.closeSync(fd);
  }

  /** Does nothing if a writer runs, is about to restart or is not needed. */
  #startWriter(): void {
    if (this.#writer || this.#restart || this.#isClosed || this.#held.size === 0) return;
    const startedAtMs = performance.now();
    const onFailure = (reason: unknown): void => {
      this.#writer = undefined;
      if (this.#isClosed) return;
      this.#warn('the log writer, which will be restarted', reason);
      const restart = (): void => {
        this.#restart = undefined;
        this.#startWriter();
      };
      const delayMs = Math.max(0, startedAtMs + RESTART_MS - performance.now());
      this.#restart = setTimeout(restart, delayMs).unref();
    };

    try {
      const writer = spawnWriter(this.#folder, onFailure);
      createInterface(writer.stdout)
        .on('error', () => undefined)
        .on('line', (name) => (name === '' ? this.#flushes.shift()?.() : this.#release(name)));
      const lines = [...this.#held.keys(), ...this.#flushes.map(() => '')];
      writer.stdin.write(`${lines.join('\n')}\n`);
      this.#writer = writer;
    } catch (error) {
      onFailure(error);
    }
  }
}

/** Either throws or calls `onEnd` once. The writer does not keep the runtime alive. */
function spawnWriter(folder: string, onEnd: (reason: unknown) => void): Writer {
  const script = fileURLToPath(new URL('./log-writer.ts', import.meta.url));
  const args = [...NODE_FLAGS, script, folder, ...inheritedFds().map(String)];
  const writer = spawn(process.execPath, args, {
    argv0: TITLE,
    cwd: '/',
    env: { NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] },
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  // The missing pid and the exit report these errors.
  for (const source of [writer, writer.stdin]) source?.on('error', () => undefined);
  if (writer.pid === undefined) throw new Error(`${process.execPath} could not be started.`);

  writer.on('close', (code, signal) => onEnd(`It exited with ${signal ?? code}.`));
  for (const handle of [writer, writer.stdin as Socket, writer.stdout as Socket]) handle.unref();
  return writer;
}

/** Two writers would each get a part of a pipe's output. */
async function endWritersOf(folder: string): Promise<void> {
  const { dev, ino } = fs.statSync(folder);
  const isWriter = (pid: number): boolean => {
    const [title, ...args] = fs.readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    if (title !== TITLE || fs.statSync(`/proc/${pid}`).uid !== process.geteuid?.()) return false;
    // Another release may pass other flags, and a path may have several spellings.
    const given = fs.statSync(args.findLast((arg) => arg.startsWith('/')) ?? '/');
    return given.dev === dev && given.ino === ino;
  };
  const isAlive = (pid: number): boolean => {
    const stat = readStat(pid);
    return stat !== null && isRunning(stat);
  };

  for (const pid of listPids().filter((one) => orNull(() => isWriter(one)))) {
    // The second signal wakes a writer that somebody has stopped.
    for (const signal of ['SIGUSR2', 'SIGCONT']) orNull(() => process.kill(pid, signal));
    const deadline = performance.now() + TIMEOUT_MS;
    while (isAlive(pid) && performance.now() < deadline) await sleep(1);
    if (isAlive(pid)) orNull(() => process.kill(pid, 'SIGKILL'));
  }
}
