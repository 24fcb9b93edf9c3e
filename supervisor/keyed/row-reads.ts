/** Reads the rows that callers wait for. However many wait, only a few pages are in memory. */
import { once, type ClusterScope } from './loop.ts';
import { pagesOf } from './pages.ts';
import { BATCH_MAX, type ActorRow, type ClusterStore } from './store.ts';

/** The most queries at a time. With one, each read would first wait for an earlier one. */
const QUERIES_MAX = 4;

type Waiting = Map<string, PromiseWithResolvers<ActorRow | undefined>>;

export class RowReads {
  readonly #scope: ClusterScope;
  readonly #splitOf: (path: string) => ActorRow['split'];
  /** The batches that have not been sent, so that they will show every commit so far. */
  readonly #batches: Waiting[] = [];
  #readers = 0;

  /** `splitOf` returns the parts that need not be read again. */
  constructor(scope: ClusterScope, splitOf: (path: string) => ActorRow['split']) {
    this.#scope = scope;
    this.#splitOf = splitOf;
  }

  /** Reads made in the same turn of the event loop are batched into one query. */
  read(path: string): Promise<ActorRow | undefined> {
    let batch = this.#batches.at(-1);
    if (!batch || batch.size === BATCH_MAX) {
      this.#batches.push((batch = new Map()));
      if (this.#readers < QUERIES_MAX) void this.#readBatches();
    }
    const waiting = batch.get(path) ?? Promise.withResolvers();
    batch.set(path, waiting);
    return waiting.promise;
  }

  async #readBatches(): Promise<void> {
    this.#readers++;
    await new Promise<void>((resolve) => this.#scope.defer(resolve));
    while (this.#batches.length > 0) {
      const batch = this.#batches.shift() as Waiting;
      await this.#readBatch(batch).catch((error: unknown) => {
        for (const { reject } of batch.values()) reject(error);
      });
    }
    this.#readers--;
  }

  async #readBatch(batch: Waiting): Promise<void> {
    const { store } = this.#scope;
    const unknown = Array.from(batch.keys(), (path) => ({
      path,
      rev: 0,
      split: this.#splitOf(path),
    }));
    const load: ClusterStore['load'] = (some) => once('Reading actors', () => store.load(some));
    for await (const { paths, rows } of pagesOf(unknown, load))
      for (const path of paths) {
        batch.get(path)?.resolve(rows.get(path));
        batch.delete(path);
      }
  }
}
