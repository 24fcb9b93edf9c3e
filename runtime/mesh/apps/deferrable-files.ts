/** Delays new processes until those that a previous runtime left behind have exited. */
import type { SporeFilesOnDisk } from '../../workload/spore/spore-files.fs.ts';

export interface DeferrableFiles extends SporeFilesOnDisk, AsyncDisposable {
  /** No process is prepared, and the mesh does not close, until `cleared` resolves. */
  deferUntil(cleared: Promise<void>): void;
  isDeferring(): boolean;
}

export function deferrable(files: SporeFilesOnDisk): DeferrableFiles {
  let gate: Promise<void> | undefined;
  return {
    ...files,
    deferUntil: (cleared) => void (gate = cleared.then(() => (gate = undefined))),
    isDeferring: () => gate !== undefined,
    async prepare(record, signal) {
      await gate;
      signal.throwIfAborted();
      return files.prepare(record, signal);
    },
    // A clean-up that outlived this runtime would remove the next runtime's directories.
    [Symbol.asyncDispose]: async () => gate,
  };
}
