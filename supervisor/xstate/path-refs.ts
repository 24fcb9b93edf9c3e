/** Gives out one ref per path, so that machines can compare refs with `===`, as in XState. */
import type { CellHost } from '../delivery/cell.ts';
import { PathRef } from './shape.ts';

/** The first refs are held strongly, which is faster. Most trees have fewer paths than this. */
const STRONG_REFS_MAX = 1_024;

export class PathRefs {
  readonly #host: CellHost;
  readonly #strong = new Map<string, PathRef>();
  readonly #weak = new Map<string, WeakRef<PathRef>>();
  #sweepAtSize = STRONG_REFS_MAX;

  constructor(host: CellHost) {
    this.#host = host;
  }

  at(path: string): PathRef {
    const known = this.#strong.get(path) ?? this.#weak.get(path)?.deref();
    if (known) return known;

    const ref = new PathRef(path, this.#host);
    if (this.#strong.size < STRONG_REFS_MAX) this.#strong.set(path, ref);
    else this.#weak.set(path, new WeakRef(ref));
    if (this.#weak.size > this.#sweepAtSize) this.#sweep();
    return ref;
  }

  #sweep(): void {
    for (const [path, ref] of this.#weak) if (!ref.deref()) this.#weak.delete(path);
    this.#sweepAtSize = STRONG_REFS_MAX + 2 * this.#weak.size;
  }
}
