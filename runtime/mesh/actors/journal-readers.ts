/**
 * The processes that open the journals of apps. An app controls its database and its files, so each
 * reader has the app's rights, a limited heap and a deadline, and the size of its answer is limited.
 */
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { withTimeout, type Clock, type TimerId } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { clusterError } from '../../../supervisor/keyed/errors.ts';
import { confine, type AppPermissions } from '../../workload/data/app-permissions.ts';

const PROGRAM = fileURLToPath(
  new URL('../../cli/commands/inspect/cluster-reader.ts', import.meta.url),
);
/** This package and its dependencies, in case they are in a folder that apps cannot see. */
const CODE = /^.*?\/node_modules\/|^.*\/(?=runtime\/cli\/)/.exec(PROGRAM)?.[0] ?? PROGRAM;
const HEAP_MB = 256;
/** Longer than the dashboard's polling interval, so that an open page reuses its reader. */
const IDLE_MS = 10_000;
const READERS_PER_APP_MAX = 4;

/** One line of a reader's input. */
export interface ReaderCall {
  readonly method: string;
  readonly args: readonly unknown[];
  readonly url?: string | undefined;
  /** The app's variables that configure TLS for `url`. */
  readonly env?: Readonly<Record<string, string>>;
  /** The app's unpacked files, against which relative paths in those settings are resolved. */
  readonly files?: string;
  readonly schema?: string | undefined;
  /** The SQLite journal, relative to `volume`. */
  readonly file?: string | undefined;
  /** The folder of the app's files: on the server for `ask`, and in its sandbox for the reader. */
  readonly volume?: string | undefined;
  /** If false, the reader only asks the running app, so that it cannot take the lock from it. */
  readonly mayLock: boolean;
  readonly rights: AppPermissions;
}

export interface Limits {
  readonly timeoutMs: number;
  readonly bytesMax: number;
}

type Reader = ChildProcessByStdio<Writable, Readable, null>;

export class JournalReaders {
  readonly #clock: Clock;
  readonly #all = new Map<Reader, { app: string; key: string; idle?: TimerId }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Rejects with the reader's error, or with MESH_ERR_CLUSTER_UNAVAILABLE. */
  async ask(app: string, call: ReaderCall, limits: Limits): Promise<unknown> {
    const { rights, volume, files, env } = call;
    const folders = {
      ...(volume !== undefined && { volume }),
      ...(files !== undefined && { files }),
    };
    const { wrapper, seen } = await confine(rights, folders, [process.execPath, CODE]);
    const reader = this.#take(app, wrapper, JSON.stringify([wrapper, rights, folders, env]), env);
    const line = await exchange(this.#clock, reader, JSON.stringify({ ...call, ...seen }), limits);
    if (typeof line !== 'string') {
      this.#end(reader);
      throw unreadable(app, line.why);
    }
    const state = this.#all.get(reader);
    if (state) state.idle = this.#clock.setTimeout(() => this.#end(reader), IDLE_MS);
    const { result, error } = JSON.parse(line) as { result?: unknown; error?: unknown };
    if (error) throw CodedError.fromJSON(error);
    return result ?? null;
  }

  close(): void {
    for (const reader of this.#all.keys()) this.#end(reader);
  }

  #take(app: string, wrapper: readonly string[], key: string, ofApp: ReaderCall['env']): Reader {
    const own = [...this.#all].filter(([, state]) => state.app === app);
    const [free, state] = own.find(([, one]) => one.idle !== undefined && one.key === key) ?? [];
    if (state?.idle !== undefined) this.#clock.clearTimeout(state.idle);
    if (!free && own.length >= READERS_PER_APP_MAX)
      throw unreadable(app, `${READERS_PER_APP_MAX} other requests are in progress`);
    const [file, ...args] = [
      ...wrapper,
      process.execPath,
      `--max-old-space-size=${HEAP_MB}`,
      PROGRAM,
    ];
    // The ~/.postgresql of the mesh's user does not apply to an app.
    const env = { ...ofApp, HOME: '/', PATH: process.env['PATH'] ?? '' };
    const reader = free ?? spawn(file, args, { env, cwd: '/', stdio: ['pipe', 'pipe', 'ignore'] });
    if (!free) {
      // `close` follows an error, and fails the exchange.
      for (const source of [reader, reader.stdin]) source.on('error', () => undefined);
      reader.once('close', () => this.#end(reader));
    }
    this.#all.set(reader, { app, key });
    return reader;
  }

  #end(reader: Reader): void {
    const { idle } = this.#all.get(reader) ?? {};
    if (idle !== undefined) this.#clock.clearTimeout(idle);
    this.#all.delete(reader);
    reader.kill('SIGKILL');
  }
}

const unreadable = (app: string, why: string): Error =>
  clusterError('MESH_ERR_CLUSTER_UNAVAILABLE', `The journal of ${app} cannot be read: ${why}.`, {
    hint: `Check the app's database, and its log: mesh logs ${app}`,
  });

/** Sends a line, and resolves to the line that answers it, or to the reason why there is none. */
async function exchange(clock: Clock, reader: Reader, line: string, limits: Limits) {
  const { timeoutMs, bytesMax } = limits;
  const { promise, resolve } = Promise.withResolvers<string | { why: string }>();
  const chunks: Buffer[] = [];
  let bytes = 0;
  const onData = (chunk: Buffer): void => {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > bytesMax) resolve({ why: `the answer is larger than ${bytesMax} bytes` });
    else if (chunk.includes('\n')) resolve(Buffer.concat(chunks).toString());
  };
  const onClose = (): void => resolve({ why: 'the process that reads it has crashed' });
  reader.once('close', onClose).stdout.on('data', onData);
  reader.stdin.write(`${line}\n`);
  const reply = await withTimeout(clock, timeoutMs, promise);
  reader.off('close', onClose).stdout.off('data', onData);
  return reply ?? { why: `there was no answer within ${timeoutMs / 1_000} s` };
}
