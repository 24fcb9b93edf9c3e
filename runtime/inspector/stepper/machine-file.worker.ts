/** Loads a machine file, and replays steps on request. Each version of the file gets a new thread. */
import { parentPort, workerData } from 'node:worker_threads';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { machinesOfModule } from '../../charts/load-module.ts';
import type { Position, Walk } from '../ui/stepper/wire.types.ts';
import { replaySteps } from './replay-steps.ts';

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

const loaded = machinesOfModule(workerData as string, {
  onFile: (file) => post({ file }),
  all: true,
});
// Each request reports the failure.
loaded.catch(() => {});
parentPort?.on('message', (walk: Walk) => {
  loaded
    .then((machines) => post({ position: replaySteps(machines, walk) }))
    .catch((error: unknown) => post({ failure: failureOf(error), hint: Object(error).hint }));
});
