/**
 * Rebuilds the state index of the slots that were last written without it: by 0.2.0,
 * an import or a restore. It handles one page of rows per turn, so messages are not delayed.
 */
import type { OwnerScope } from '../commits.ts';
import { slotOf, type Kind } from '../kind.ts';
import { nextAfter } from '../pages.ts';
import { SLOTS, type LoadedRow } from '../store.ts';
import { fittedTimes } from './state-index.ts';

type Row = Pick<LoadedRow, 'expiresAtMs'> & { readonly record: string | null | undefined };

export class Indexer {
  readonly #scope: OwnerScope;
  readonly #kind: Kind;
  #owned = new Set<number>();
  /** Newly acquired slots, which the next scan checks. */
  #pending = new Set<number>();
  #scanned = new Set<number>();
  #lastPath = '';

  constructor(scope: OwnerScope, kind: Kind) {
    this.#scope = scope;
    this.#kind = kind;
  }

  get isDone(): boolean {
    return this.#scanned.size + this.#pending.size === 0;
  }

  /** Receives all slots that the process now owns, of any kind. */
  adopt(slots: IteratorObject<number>): void {
    const { firstSlot } = this.#kind;
    const owned = new Set(slots.filter((slot) => slot >= firstSlot && slot < firstSlot + SLOTS));
    this.#pending = this.#pending.intersection(owned).union(owned.difference(this.#owned));
    this.#scanned = this.#scanned.intersection(owned);
    this.#owned = owned;
  }

  /** `inMemory` returns an awake actor, whose record may be newer than its row. */
  async step(inMemory: (path: string) => Row | undefined): Promise<void> {
    const { store, clock, loop, commits } = this.#scope;
    const kind = this.#kind;
    const retry = <Result>(call: () => Promise<Result>) => loop.retry('Indexing actors', call);
    if (this.#scanned.size === 0) {
      this.#scanned = this.#pending.intersection(new Set(await retry(() => store.unindexed())));
      this.#pending = new Set();
      this.#lastPath = '';
      if (this.#scanned.size === 0) return;
    }
    const paths = await retry(() => store.paths(kind.path, this.#lastPath));
    const own = paths
      .filter((path) => this.#scanned.has(slotOf(kind, path)))
      .map((path) => ({ path, rev: 0 }));
    const rows = own.length > 0 ? await retry(() => store.load(own)) : [];
    for (const row of rows) {
      const { path } = row;
      const { record, expiresAtMs } = inMemory(path) ?? row;
      const times = fittedTimes(kind, { path, record }, clock.now());
      // A restore may have replaced the record with an older one in the same state.
      const entry = { ...times, path, expiresAtMs, isExact: false };
      const { states } = commits.next(path.length);
      if (!states.has(path)) states.set(path, entry);
    }
    const next = nextAfter(paths, rows);
    if (next !== undefined) this.#lastPath = next;
    else {
      commits.next(0).indexed.push(...this.#scanned);
      this.#scanned = new Set();
    }
    await commits.settled;
  }
}
