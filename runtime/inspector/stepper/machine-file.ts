/** Keeps the current version of a machine file loaded in a worker thread, which can be ended even in an endless loop. */
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { chartError } from '../../charts/errors.ts';
import type { Position, Walk } from '../ui/stepper/wire.types.ts';
import type { FromWorker } from './machine-file.worker.ts';

/** A little longer than the limit for loading a module, whose error says more. */
const REPLY_TIMEOUT_MS = 35_000;
const HEAP_MB_MAX = 1_024;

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
  /** The file and those that it imports, except from packages. */
  #stamps = new Map<string, string>();
  #version = 0;
  #worker: Worker | undefined;
  #onReply: ((message: Exclude<FromWorker, { file: string }>) => void) | undefined;
  #last: Promise<unknown> = Promise.resolve();

  /** `name` is `PATH` or `PATH#EXPORT`. */
  constructor(name: string) {
    this.#name = name;
  }

  /** Changes when a file does. The page polls this, so nothing is watched while no page is open. */
  version(): number {
    if (this.#stamps.entries().some(([path, stamp]) => stampOf(path) !== stamp)) {
      this.#version++;
      this.#stamps.clear();
      void this.close('The file changed while it was loading.');
    }
    return this.#version;
  }

  /** Requests take turns. Rejects with MESH_ERR_CHART_MODULE. */
  replay(walk: Walk): Promise<Position> {
    const ask = (): Promise<Position> => this.#ask(walk);
    return (this.#last = this.#last.then(ask, ask));
  }

  async close(failure = 'The page was closed.'): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    this.#onReply?.({ failure });
    await worker?.terminate();
  }

  async #ask(walk: Walk): Promise<Position> {
    const late = `${this.#name} did not answer within ${REPLY_TIMEOUT_MS / 1_000} s. Its code may loop.`;
    const timer = setTimeout(() => void this.close(late), REPLY_TIMEOUT_MS);
    const reply = await new Promise<Exclude<FromWorker, { file: string }>>((done) => {
      this.#onReply = done;
      (this.#worker ??= this.#start()).postMessage(walk, []);
    }).finally(() => clearTimeout(timer));
    if ('position' in reply) return reply.position;
    // The next request loads again, because a missing import may exist by then.
    await this.close();
    throw chartError(
      'MESH_ERR_CHART_MODULE',
      reply.failure,
      reply.hint ? { hint: reply.hint } : {},
    );
  }

  #start(): Worker {
    const watch = (path: string): void => void this.#stamps.set(path, stampOf(path));
    watch(resolve(this.#name.split('#')[0] ?? ''));
    const worker = new Worker(new URL('./machine-file.worker.ts', import.meta.url), {
      workerData: this.#name,
      stdout: true,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
    });
    // The command's own output is the link.
    worker.stdout.pipe(process.stderr);
    const end = (why: string): void => void (worker === this.#worker && this.close(why));
    worker.on('error', (error) => end(`${this.#name} threw: ${errorMessage(error)}`));
    worker.on('exit', (code) => end(`${this.#name} exited with code ${code}.`));
    return worker.on('message', (message: FromWorker) => {
      if (worker !== this.#worker) return;
      if (!('file' in message)) this.#onReply?.(message);
      else if (/^file:(?!.*\/node_modules\/)/.test(message.file))
        watch(fileURLToPath(message.file));
    });
  }
}
