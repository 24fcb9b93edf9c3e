/** A virtual clock, and a store in SQLite or PostgreSQL that outlives its processes. */
import { ID_RETENTION_MS } from '../../../supervisor/keyed/store.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';
import { inPostgres, inSqlite, type Storage } from '../releases/storage.ts';
import { ageEventIds } from '../xstate/postgres-storage.ts';

export const DATABASES = ['sqlite', 'postgres'] as const;
export type Database = (typeof DATABASES)[number];

/** A chain of commits takes several turns of the event loop. */
const TURNS = 8;
const POLL_MS = 25;
/** A request that has no answer after this long has timed out. */
const WAIT_MS_MAX = 20_000;

export class World implements AsyncDisposable {
  readonly clock = new VirtualClock();
  readonly storage: Storage;
  /** Grows for as long as the storage does something. */
  activity = 0;
  idle: (() => Promise<unknown>) | undefined;
  readonly #database: Database;

  constructor(database: Database) {
    this.#database = database;
    this.storage = (database === 'sqlite' ? inSqlite : inPostgres)(this);
  }

  async rest(): Promise<void> {
    let activity: number;
    do {
      activity = this.activity;
      await settle(TURNS);
      await this.idle?.();
    } while (this.activity !== activity);
  }

  /** Fires the timers of the next `ms` milliseconds, and lets the actors come to rest after each. */
  async pass(ms: number): Promise<void> {
    // The server dates event ids by its own clock.
    if (this.#database === 'postgres' && ms > ID_RETENTION_MS) await ageEventIds(ms);

    const endMs = this.clock.now() + ms;
    for (let isOver = false; !isOver;) {
      await this.rest();
      const end = this.clock.setTimeout(() => (isOver = true), endMs - this.clock.now());
      await this.clock.step(0);
      this.clock.clearTimeout(end);
    }
  }

  /** Lets a little time pass if the promise needs it. */
  async until<Result>(promise: Promise<Result>): Promise<Result> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => (isSettled = true));

    await this.rest();
    for (let ms = 0; !isSettled && ms < WAIT_MS_MAX; ms += POLL_MS) await this.pass(POLL_MS);
    if (!isSettled) throw new Error(`A call has not returned within ${WAIT_MS_MAX} ms.`);
    return promise;
  }

  [Symbol.asyncDispose]() {
    return this.storage[Symbol.asyncDispose]();
  }
}
