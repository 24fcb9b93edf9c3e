/**
 * A message that arrived during a pause or an outage may cancel a waiting call. Until those messages
 * are read, the calls of each actor that wakes are held. Its messages then skip the backlog, so that
 * its calls do not wait for those of other actors.
 */
import type { CallQueue } from './call-queue.ts';
import type { OwnerScope } from './commits.ts';
import { fillsBatch } from './messages.ts';
import { BATCH_MAX, type StoredMessage } from './store.ts';

interface CatchUpHost {
  /** Whether the actor may get messages now. */
  receives(path: string): boolean;
  /** Returns the oldest messages of these actors. */
  read(paths: readonly string[]): Promise<readonly StoredMessage[]>;
  /** Returns how many were applied. */
  apply(messages: readonly StoredMessage[]): Promise<number>;
}

export class CatchUp {
  /** The wall-clock time of the last command or takeover, until the messages from before it are read. */
  #resumedMs: number | undefined;
  /** The monotonic time of the next read for held actors. */
  #readMs = -Infinity;
  /** Actors whose own messages have filled a read. They wait until the others have had a turn. */
  readonly #crowding = new Set<string>();
  readonly #scope: OwnerScope;
  readonly #queues: readonly CallQueue[];
  readonly #host: CatchUpHost;

  constructor(scope: OwnerScope, queues: readonly CallQueue[], host: CatchUpHost) {
    this.#scope = scope;
    this.#queues = queues;
    this.#host = host;
  }

  get isActive(): boolean {
    return this.#resumedMs !== undefined;
  }

  begin(): void {
    if (this.#queues.length > 0) this.#resumedMs = this.#scope.clock.now();
  }

  end(): void {
    this.#resumedMs = undefined;
    this.#crowding.clear();
    for (const { heldPaths } of this.#queues) heldPaths.clear();
  }

  /** Whether the last of these messages was stored before the command or takeover. */
  isBehind(messages: readonly StoredMessage[]): Promise<boolean> {
    const { store, loop, clock } = this.#scope;
    return loop.retry('Reading messages', async () => {
      const nowMs = clock.now();
      const ages = await store.ages(messages.slice(-1).map(({ seq }) => seq));
      return ages.some(({ ageMs }) => nowMs - ageMs <= (this.#resumedMs ?? -Infinity));
    });
  }

  /** Applies the messages of the actors with a held call, and releases those that have no more. */
  async advance(): Promise<void> {
    const { clock } = this.#scope;
    const startMs = clock.monotonicNow();
    if (startMs < this.#readMs) return;

    const held = new Set(this.#queues.flatMap(({ heldBack }) => heldBack));
    const paths = [...held]
      .filter((path) => !this.#crowding.has(path) && this.#host.receives(path))
      .slice(0, BATCH_MAX);
    const messages = paths.length > 0 ? await this.#host.read(paths) : [];
    // The read scans the whole queue, so the backlog gets at least as much time.
    const endMs = clock.monotonicNow();
    this.#readMs = endMs + (endMs - startMs);

    const isApplied = (await this.#host.apply(messages)) === messages.length;
    const addressed = new Set(messages.map(({ path }) => path));
    if (fillsBatch(messages)) {
      for (const path of addressed) this.#crowding.add(path);
      return;
    }

    this.#crowding.clear();
    const caughtUp = paths.filter((path) => isApplied || !addressed.has(path));
    for (const { heldPaths } of this.#queues) for (const path of caughtUp) heldPaths.delete(path);
  }
}
