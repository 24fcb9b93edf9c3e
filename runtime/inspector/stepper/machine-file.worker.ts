/** Loads a machine file, and replays steps on request. Each version of the file gets a new thread. */
import { readFileSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import { parentPort, workerData } from 'node:worker_threads';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { machinesOfModule } from '../../charts/load-module.ts';
import type { Position, Walk } from '../ui/stepper/wire.types.ts';
import { replaySteps } from './replay-steps.ts';

type ToWorker = { prepare: string } | { walk: Walk; aids?: Position['aids'] };
export type FromWorker =
  | { file: string }
  | { position: Position }
  | { failure: string; hint?: string };

const post = (message: FromWorker): void => parentPort?.postMessage(message, []);

/** The stack of a syntax error starts with the place in the source. */
function failureOf(error: unknown): string {
  const { cause } = error as Error;
  const stack =
    cause instanceof Error
      ? `\n${cause.stack?.replace(/\n +at .*(?:node:|load-module|charts\/loading|\/jiti\/).*/g, '')}`
      : '';
  return errorMessage(error) + stack;
}

// The file may start work that fails outside of its app. That does not affect its machines.
process.on('uncaughtException', (error) => {
  process.stderr.write(`${workerData} threw in the background: ${errorMessage(error)}\n`);
});

/** Loads the compiler and warms it up, which takes most of the time of a reload. */
async function prepare(path: string): Promise<void> {
  const { compile } = await import('../../charts/loading/bundler.ts');
  compile(path, readFileSync(path, 'utf8'), false);
  flushCompileCache();
}

let prepared = Promise.resolve();
let loaded: ReturnType<typeof machinesOfModule> | undefined;
parentPort?.on('message', (message: ToWorker) => {
  // If the file is broken, the next request reports that.
  if ('prepare' in message) return void (prepared = prepare(message.prepare).catch(() => {}));

  // The loader's hooks must not see the imports of `prepare`.
  loaded ??= prepared.then(() =>
    machinesOfModule(workerData as string, { onFile: (file) => post({ file }), all: true }),
  );
  loaded
    .then((machines) => post({ position: replaySteps(machines, message.walk, message.aids) }))
    .catch((error: unknown) => post({ failure: failureOf(error), hint: Object(error).hint }));
});
