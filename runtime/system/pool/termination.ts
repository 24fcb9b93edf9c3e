/**
 * Keeps a pool thread from being terminated inside zlib. Node aborts the whole process if a thread
 * ends between the creation of a zlib handle and its initialization.
 */

/** The states of the cell that a task shares with the pool. */
const STATE = { interruptible: 0, uninterruptible: 1, ending: 2, waiting: 3 };

/** A thread that has died never leaves its section. */
const SECTION_TIMEOUT_MS = 2_000;

/** The pool's side, for one task. */
export class TerminationGuard {
  readonly cell = new Int32Array(new SharedArrayBuffer(4));
  #safe: Promise<unknown> | undefined;

  /** Resolves when the thread can be terminated. The caller must then terminate it. */
  whenSafe(): Promise<unknown> {
    return (this.#safe ??= this.#announceEnd());
  }

  async #announceEnd(): Promise<void> {
    if (Atomics.exchange(this.cell, 0, STATE.ending) === STATE.uninterruptible)
      await Atomics.waitAsync(this.cell, 0, STATE.ending, SECTION_TIMEOUT_MS).value;
  }
}

let taskCell: Int32Array | undefined;

/** Connects this thread to the guard of the task that it begins. */
export function useTerminationCell(cell: Int32Array | undefined): void {
  taskCell = cell;
}

/** Runs a short, synchronous section, during which the pool does not terminate this thread. Do not nest calls. */
export function uninterrupted<Result>(section: () => Result): Result {
  changeState(STATE.interruptible, STATE.uninterruptible);
  try {
    return section();
  } finally {
    changeState(STATE.uninterruptible, STATE.interruptible);
  }
}

/** If the pool is ending this thread, blocks until it has done so. */
function changeState(from: number, to: number): void {
  if (taskCell === undefined || Atomics.compareExchange(taskCell, 0, from, to) === from) return;

  Atomics.store(taskCell, 0, STATE.waiting);
  Atomics.notify(taskCell, 0);
  Atomics.wait(taskCell, 0, STATE.waiting);
}
