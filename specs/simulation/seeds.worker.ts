/** Runs the seeds that it is sent, one after the other, and answers each with what came of it. */
import { parentPort } from 'node:worker_threads';
import { runWorlds } from './outages.ts';
import type { WorldOptions } from './world.ts';

// Each lost call and each ended invoke makes an error. A seed that is run again by itself has the stacks.
Error.stackTraceLimit = 0;

parentPort?.on('message', (options: WorldOptions) => {
  void runWorlds(options).then((result) => parentPort?.postMessage(result, []));
});
