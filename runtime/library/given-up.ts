/** Makes sure that a program notices when its root supervisor gives up. The Node and browser versions share it. */
import { causeOf } from '../../supervisor/exit-reason.ts';
import type { Tree } from '../../supervisor/index.ts';

/** The real function, even if a test fakes timers. */
const later = setTimeout;

interface Listeners {
  /** Called when the program first reads `tree.ended`. */
  readonly onRead?: () => void;
  /** Called before the program's own continuations of `tree.ended`. The exception waits for its result. */
  readonly onGivenUp?: () => Promise<unknown>;
}

/** Throws the reason as an uncaught exception, unless the program has read `tree.ended`. */
export function throwIfGivenUp(tree: Tree, { onRead, onGivenUp }: Listeners = {}): void {
  const { ended } = tree;
  let isRead = false;
  Object.defineProperty(tree, 'ended', {
    get() {
      if (!isRead) onRead?.();
      isRead = true;
      return ended;
    },
  });

  void ended.then(async (reason) => {
    const cause = causeOf(reason);
    if (cause === undefined) return;
    await onGivenUp?.();
    later(() => {
      if (!isRead) throw cause;
    });
  });
}
