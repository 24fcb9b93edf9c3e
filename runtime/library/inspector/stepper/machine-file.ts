/** Keeps the current version of a machine file loaded in a worker thread, which can be ended even in an endless loop. */
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import { Worker } from 'node:worker_threads';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { chartError } from '../../charts/errors.ts';
import { threadEnv } from '../../../system/thread-env.ts';
import type { Position, Walk } from '../ui/stepper/wire.types.ts';
import type { FromWorker } from './machine-file.worker.ts';

/** A little longer than the limit for loading a module, whose error says more. */
const REPLY_TIMEOUT_MS = 35_000;
const HEAP_MB_MAX = 1_024;
/** Lets the page draw its chart before a spare thread competes with it. */
const SPARE_DELAY_MS = 400;
const PACKAGE_FILE = /^file:.*\/node_modules\/.*\.[cm]?js$/;

function stampOf(path: string): string {
  try {
    const { mtimeMs, size, ino } = statSync(path);
    return `${mtimeMs} ${size} ${ino}`;
  } catch {
    // Some editors remove a file for a moment while they save it.
    return 'missing';
  }
}

export class MachineFile {
  readonly #name: string;
  readonly #path: string;
  /** The file and those that it imports, except from packages. */
  #stamps = new Map<string, string>();
  #version = 0;
  #worker: Worker | undefined;
  /** Started ahead of time for the next version. It has loaded packages, but none of the user's code. */
  #spare: Worker | undefined;
  #usesCompiler = false;
  /** The modules of packages that any version has loaded, in their order. */
  readonly #packageFiles = new Set<string>();
  #answered: { walk: Walk; aids: Position['aids']; atMs: number } | undefined;
  #onReply: ((message: Exclude<FromWorker, { file: string }>) => void) | undefined;
  #last: Promise<unknown> = Promise.resolve();

  /** `name` is `PATH` or `PATH#EXPORT`. */
  constructor(name: string) {
    this.#name = name;
    this.#path = resolve(name.split('#')[0] ?? '');
  }

  /** Changes when a file does. The page polls this, so nothing is watched while no page is open. */
  version(): number {
    if (this.#stamps.entries().some(([path, stamp]) => stampOf(path) !== stamp)) {
      this.#version++;
      this.#stamps.clear();
      void this.#end('The file changed while it was loading.');
    }

    const isIdle =
      !this.#onReply && performance.now() > (this.#answered?.atMs ?? Infinity) + SPARE_DELAY_MS;
    if (isIdle && this.#worker && !this.#spare) {
      this.#spare = this.#start();
      const source = this.#usesCompiler ? this.#path : undefined;
      this.#spare.postMessage({ source, packageFiles: [...this.#packageFiles] }, []);
    }
    return this.#version;
  }

  /** Requests take turns. Rejects with MESH_ERR_CHART_MODULE. */
  replay(walk: Walk): Promise<Position> {
    const ask = (): Promise<Position> => this.#ask(walk);
    return (this.#last = this.#last.then(ask, ask));
  }

  async close(): Promise<void> {
    await Promise.all([this.#end('The page was closed.'), this.#spare?.terminate()]);
  }

  async #end(failure: string): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    this.#onReply?.({ failure });
    await worker?.terminate();
  }

  async #ask(walk: Walk): Promise<Position> {
    const late = `${this.#name} did not answer within ${REPLY_TIMEOUT_MS / 1_000} s. Its code may loop.`;
    const timer = setTimeout(() => void this.#end(late), REPLY_TIMEOUT_MS);
    const reply = await new Promise<Exclude<FromWorker, { file: string }>>((done) => {
      this.#onReply = done;
      if (!this.#worker) {
        this.#watch(this.#path);
        this.#worker = this.#spare ?? this.#start();
        this.#spare = undefined;
      }
      const aids = isDeepStrictEqual(walk, this.#answered?.walk) ? this.#answered?.aids : [];
      this.#worker.postMessage({ walk, aids }, []);
    }).finally(() => clearTimeout(timer));
    this.#onReply = undefined;

    if ('isSpoiled' in reply) return this.#end('').then(() => this.#ask(walk));
    if ('position' in reply) {
      if (walk.steps.length > 0)
        this.#answered = { walk, aids: reply.position.aids, atMs: performance.now() };
      return reply.position;
    }
    // The next request loads again, because a missing import may exist by then.
    await this.#end(reply.failure);
    throw chartError('MESH_ERR_CHART_MODULE', reply.failure, {
      hint: reply.hint ?? 'Check the code that the file and its imports run.',
    });
  }

  #watch(path: string): void {
    this.#stamps.set(path, stampOf(path));
  }

  #start(): Worker {
    const worker = new Worker(new URL('./machine-file.worker.ts', import.meta.url), {
      workerData: this.#name,
      stdout: true,
      env: threadEnv(),
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
    });
    // The command's own output is the link.
    worker.stdout.pipe(process.stderr);
    const end = (why: string): void => {
      if (worker === this.#spare) this.#spare = undefined;
      if (worker === this.#worker) void this.#end(why);
    };
    worker.on('error', (error) => end(`${this.#name} threw: ${errorMessage(error)}`));
    worker.on('exit', (code) => end(`${this.#name} exited with code ${code}.`));
    return worker.on('message', (message: FromWorker) => {
      if ('isSpoiled' in message) {
        this.#packageFiles.clear();
        if (worker === this.#spare) this.#spare = undefined;
      }
      if (worker !== this.#worker) return;
      if (!('file' in message)) this.#onReply?.(message);
      else if (message.file.includes('/node_modules/jiti/')) this.#usesCompiler = true;
      else if (PACKAGE_FILE.test(message.file)) this.#packageFiles.add(message.file);
      else if (/^file:(?!.*\/node_modules\/)/.test(message.file))
        this.#watch(fileURLToPath(message.file));
    });
  }
}
