/** Implements `watch` and `monitor`, which notify listeners when an actor goes down or comes up. */
import type { ExitReasonJson } from './exit-reason.ts';
import { Listeners } from './reports.ts';
import type { RunQueue } from './delivery/run-queue.ts';
import type { Logger } from './ports.ts';

/** The actor at a path went down or came up. */
export interface WatchEvent {
  readonly type: 'up' | 'down';
  readonly path: string;
  readonly incarnation: number;
  /** The exit reason. Present only for `down`. */
  readonly reason?: ExitReasonJson;
}

/** The monitored incarnation has exited. */
export interface DownEvent {
  readonly path: string;
  /** The incarnation number, or 0 if nothing was running at the path. */
  readonly incarnation: number;
  readonly reason: ExitReasonJson | { readonly type: 'noproc' };
}

/** The listeners for each watched path. */
export class Watchers {
  readonly #byPath = new Map<string, Listeners<WatchEvent>>();
  /** How many watched paths end in each ID. */
  readonly #countsById = new Map<string, number>();
  readonly #logger: Logger | undefined;

  constructor(logger: Logger | undefined) {
    this.#logger = logger;
  }

  get isEmpty(): boolean {
    return this.#byPath.size === 0;
  }

  /** Checks the ID first, because building and hashing each child's path would slow down a group restart. */
  has(child: { readonly id: string; readonly path: string }): boolean {
    return !this.isEmpty && this.#countsById.has(child.id) && this.#byPath.has(child.path);
  }

  add(path: string, listener: (event: WatchEvent) => void): () => void {
    let listeners = this.#byPath.get(path);
    if (!listeners) {
      this.#byPath.set(path, (listeners = new Listeners(this.#logger)));
      this.#count(path, 1);
    }

    const remove = listeners.add(listener);
    return () => {
      remove();
      if (!listeners.isEmpty || this.#byPath.get(path) !== listeners) return;
      this.#byPath.delete(path);
      this.#count(path, -1);
    };
  }

  #count(path: string, change: number): void {
    const id = path.slice(path.lastIndexOf('/') + 1);
    const count = (this.#countsById.get(id) ?? 0) + change;
    if (count === 0) this.#countsById.delete(id);
    else this.#countsById.set(id, count);
  }

  /**
   * Calls the listener once. If nothing is running at the path, the call is posted to `queue` right
   * away.
   */
  monitor(
    path: string,
    isAlive: boolean,
    queue: RunQueue,
    listener: (event: DownEvent) => unknown,
  ): () => void {
    if (isAlive) {
      const remove = this.add(path, ({ type, incarnation, reason }) => {
        if (type !== 'down' || !reason) return undefined;
        remove();
        // The result may be a promise that rejects.
        return listener({ path, incarnation, reason });
      });
      return remove;
    }
    const noproc = new Listeners<DownEvent>(this.#logger);
    const remove = noproc.add(listener);
    const run = (): number => {
      noproc.emit({ path, incarnation: 0, reason: { type: 'noproc' } });
      return 1;
    };
    queue.post({ run });
    return remove;
  }

  emit(event: WatchEvent): void {
    this.#byPath.get(event.path)?.emit(event);
  }
}
