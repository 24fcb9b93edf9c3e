/** The commits of one process. One is under way at a time; what changes meanwhile gathers into the next. */
import { Loop, type ClusterScope } from './loop.ts';
import { BATCH_CHARS_MAX, type Changes } from './store.ts';

/** Timers go on while the database is away. After so many steps without a commit, the process gives its actors up. */
const UNCOMMITTED_MAX = 1_000_000;

interface Group {
  readonly changes: Changes;
  readonly done: PromiseWithResolvers<void>;
  chars: number;
  steps: number;
}

export const noChanges = (): Changes => ({
  actors: new Map(),
  consumed: [],
  letters: [],
  dead: [],
  quarantined: [],
  versions: [],
  holds: [],
  parked: [],
  woken: [],
  surveys: new Map(),
});

export class Commits {
  /** How long the last one took. */
  lastMs = 0;
  /** Resolves when all changes so far are committed; never, if the process was declared dead before. */
  settled = Promise.resolve();
  readonly #loop: Loop;
  readonly #waiting: Group[] = [];
  readonly #onLost: () => void;
  #uncommitted = 0;

  constructor(
    scope: ClusterScope,
    node: number,
    onCommitted: (changes: Changes) => void,
    onLost: (isStale: boolean) => void,
  ) {
    const { store, clock, defer } = scope;
    let number = 0;
    this.#onLost = () => defer(() => onLost(false));
    this.#loop = new Loop(scope, async () => {
      const group = this.#waiting.shift();
      if (!group) return Infinity;
      const startedMs = clock.monotonicNow();
      number++;
      const result = await this.#loop.retry('Committing', () =>
        store.commit(node, number, group.changes),
      );
      if (result === 'committed') {
        this.lastMs = clock.monotonicNow() - startedMs;
        this.#uncommitted -= group.steps;
        onCommitted(group.changes);
        group.done.resolve();
      } else onLost(result === 'stale');
      return this.#waiting.length > 0 ? 0 : Infinity;
    });
  }

  /** Where to add one step of one actor, which takes about so many characters. */
  next(chars: number): Changes {
    let group = this.#waiting.at(-1);
    if (!group || group.chars >= BATCH_CHARS_MAX) {
      group = { changes: noChanges(), done: Promise.withResolvers(), chars: 0, steps: 0 };
      this.#waiting.push(group);
      this.settled = group.done.promise;
      this.#loop.wake();
    }
    group.chars += chars;
    group.steps++;
    if (++this.#uncommitted === UNCOMMITTED_MAX) this.#onLost();
    return group.changes;
  }

  stop(): void {
    this.#loop.stop();
  }
}
