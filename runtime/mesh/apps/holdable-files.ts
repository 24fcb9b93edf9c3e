/** Delays new processes until those that a previous runtime left behind have exited. */
import type { SporeFilesOnDisk } from '../../workload/spore/spore-files.fs.ts';

export interface HoldableFiles extends SporeFilesOnDisk, AsyncDisposable {
  /** No process is prepared, and the mesh does not close, until `cleared` resolves. */
  holdUntil(cleared: Promise<void>): void;
}

export function holdable(files: SporeFilesOnDisk): HoldableFiles {
  let held: Promise<void> | undefined;
  return {
    ...files,
    holdUntil: (cleared) => void (held = cleared),
    async prepare(record, signal) {
      await held;
      signal.throwIfAborted();
      return files.prepare(record, signal);
    },
    // A clean-up that outlived this runtime would remove the next runtime's directories.
    [Symbol.asyncDispose]: async () => held,
  };
}
