/** Loads a machine file, and replays steps on request. Each version of the file gets a new thread. */
import { readFileSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import { parentPort, workerData } from 'node:worker_threads';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import { machinesOfModule } from '../../charts/load-module.ts';
import type { Position, Walk } from '../ui/stepper/wire.types.ts';
import { replaySteps } from './replay-steps.ts';

interface Preparation {
  /** The file to compile, if it needs the compiler. */
  readonly source?: string;
  readonly packageFiles: readonly string[];
}
type ToWorker = Preparation | { walk: Walk; aids?: Position['aids'] };
export type FromWorker =
  | { file: string }
  | { isSpoiled: true }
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
  process.stderr.write(
    `${workerData} threw in the background: ${plainText(errorMessage(error))}\n`,
  );
});

/** Loads the file's packages and warms up the compiler, which take most of the time of a reload. */
async function prepare({ source, packageFiles }: Preparation): Promise<void> {
  if (source !== undefined) {
    const { compile } = await import('../../charts/loading/bundler.ts');
    try {
      compile(source, readFileSync(source, 'utf8'), false);
    } catch {
      // If the file is broken, the next request reports that.
    }
  }

  for (const url of packageFiles) if (!isRequested) await import(url);
  flushCompileCache();
}

let isRequested = false;
let prepared = Promise.resolve();
let loaded: ReturnType<typeof machinesOfModule> | undefined;
parentPort?.on('message', (message: ToWorker) => {
  if ('packageFiles' in message) {
    // A package may need the user's code to run first, and Node remembers a failed import.
    prepared = prepare(message).catch(() => {
      post({ isSpoiled: true });
      process.exit();
    });
    return;
  }

  isRequested = true;
  // The loader's hooks must not see the imports of `prepare`.
  loaded ??= prepared.then(() =>
    machinesOfModule(workerData as string, {
      onFile: (file) => post({ file }),
      all: true,
      isForChart: true,
    }),
  );
  loaded
    .then(({ machines, replaced }) =>
      post({ position: { ...replaySteps(machines, message.walk, message.aids), replaced } }),
    )
    .catch((error: unknown) => post({ failure: failureOf(error), hint: Object(error).hint }));
});
