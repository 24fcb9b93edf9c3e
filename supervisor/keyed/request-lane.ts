/**
 * Lets actors for which a caller waits skip a backlog. The search only chooses the actors. Their
 * messages are then read from the oldest, so no message overtakes another one for the same actor.
 */
import type { OwnerScope } from './commits.ts';
import { fillsBatch } from './messages.ts';
import { BATCH_MAX, type Selection, type StoredMessage, type WritePosition } from './store.ts';

/** How long a backlog lasts before the first search, and the pause after a search without a result. */
const SEARCH_MS = 500;

export class RequestLane {
  /** The monotonic time of the next search. Undefined without a backlog. */
  #searchMs: number | undefined;
  /** Actors whose own messages have filled the lane. They wait until the others have had a turn. */
  #crowding: readonly string[] = [];
  readonly #scope: OwnerScope;

  constructor(scope: OwnerScope) {
    this.#scope = scope;
  }

  get isDue(): boolean {
    return this.#searchMs !== undefined && this.#searchMs <= this.#scope.clock.monotonicNow();
  }

  /** Called after each read of the oldest messages. */
  observe(hasBacklog: boolean): void {
    if (hasBacklog) this.#searchMs ??= this.#scope.clock.monotonicNow() + SEARCH_MS;
    else this.#searchMs = undefined;
  }

  /** Returns the oldest messages of the selected actors that have a request. */
  async read(of: Selection, after: WritePosition | undefined): Promise<readonly StoredMessage[]> {
    const { store, loop, clock } = this.#scope;
    const startMs = clock.monotonicNow();
    const except = [...of.except, ...this.#crowding];
    const requested = await loop.retry('Reading messages', () =>
      store.requested({ ...of, except }),
    );

    const only = { slots: new Uint8Array(1), except: [], also: requested.map(({ path }) => path) };
    const isFound = requested.length > 0;
    const messages = isFound
      ? await loop.retry('Reading messages', () => store.messages(only, after))
      : [];

    // The backlog gets at least as much time as these reads have taken.
    const endMs = clock.monotonicNow();
    this.#searchMs = endMs + Math.max(endMs - startMs, isFound ? 0 : SEARCH_MS);
    this.#crowding = fillsBatch(messages)
      ? [...this.#crowding, ...new Set(messages.map(({ path }) => path))].slice(-BATCH_MAX)
      : [];
    return messages;
  }
}
