/** Keeps the newest actors that have finished, stopped or crashed, so that they stay readable. */

const ENDED_MAX = 100;
/** While there are no more crashes than this, only other actors are evicted. */
const CRASHES_SPARED = 50;

export class EndedActors<Actor extends { readonly path: string; readonly status: string }> {
  /** The paths and keys that viewers have selected. Their actors are not evicted. */
  watched: ReadonlySet<string> = new Set();
  isChanged = false;
  /** Oldest first. A key is the actor's path and a number, such as `shop/order#12`. */
  readonly #actors = new Map<string, Actor>();
  #count = 0;
  #crashes = 0;

  all(): [key: string, actor: Actor][] {
    return [...this.#actors];
  }

  /** Finds an actor by its key, or the newest actor that had this path. */
  find(keyOrPath: string): [key: string, actor: Actor] | undefined {
    return this.all().findLast(([key, { path }]) => key === keyOrPath || path === keyOrPath);
  }

  /** Returns the actor's key. */
  add(actor: Actor): string {
    const key = `${actor.path}#${++this.#count}`;
    this.#actors.set(key, actor);
    if (actor.status === 'crashed') this.#crashes++;
    this.isChanged = true;
    if (this.#actors.size > ENDED_MAX) this.#evict();
    return key;
  }

  #evict(): void {
    for (const [key, { path, status }] of this.#actors) {
      const isCrash = status === 'crashed';
      if (isCrash && this.#crashes <= CRASHES_SPARED) continue;
      if (this.watched.has(key) || (this.watched.has(path) && this.find(path)?.[0] === key))
        continue;
      this.#actors.delete(key);
      if (isCrash) this.#crashes--;
      return;
    }
  }
}
