/**
 * A vitest pool whose processes each run a limited number of files. One process per file wastes a third of the time on
 * starting. A process that runs all files grows to a gigabyte, and fork(2) then makes every program that it starts four
 * times as expensive.
 */
import { ForksPoolWorker, type PoolRunnerInitializer, type WorkerRequest } from 'vitest/node';

const NAME = 'recycled-forks';
const FILES_MAX = 12;

class RecycledFork extends ForksPoolWorker {
  override readonly name = NAME;
  #files = 0;

  override send(message: WorkerRequest): void {
    if (message.type === 'run') this.#files += 1;
    super.send(message);
  }

  canReuse(): boolean {
    return this.#files < FILES_MAX;
  }
}

export const recycledForks: PoolRunnerInitializer = {
  name: NAME,
  createPoolWorker: (options) => new RecycledFork(options),
};
