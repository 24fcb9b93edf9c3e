/** Remembers the large states that polls have delivered, so that the next poll gets only the changes. */
import { isDeepStrictEqual } from 'node:util';
import { LARGE_STATE_CHARS } from './patch.ts';
import { authorOf } from './view.ts';

const CHARS_MAX = 16 * 1024 * 1024;

export class PolledStates {
  /** The least recently delivered state comes first. */
  readonly #states = new Map<string, { readonly user: unknown; readonly json: string }>();
  #chars = 0;

  /** Finds only this user's states. Otherwise a client could confirm a guess about another's view. */
  get(user: unknown, digest: string): string | undefined {
    const state = this.#states.get(`${authorOf(user)}/${digest}`);
    return state && isDeepStrictEqual(state.user, user) ? state.json : undefined;
  }

  add(user: unknown, digest: string, json: string): void {
    if (json.length < LARGE_STATE_CHARS) return;
    const key = `${authorOf(user)}/${digest}`;
    if (!this.#states.delete(key)) this.#chars += json.length;
    this.#states.set(key, { user, json });

    for (const [oldestKey, oldest] of this.#states) {
      if (this.#chars <= CHARS_MAX) return;
      this.#states.delete(oldestKey);
      this.#chars -= oldest.json.length;
    }
  }
}
