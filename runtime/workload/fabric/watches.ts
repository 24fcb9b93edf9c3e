/**
 * A write to the control plane does not call other components directly. It marks topics as changed,
 * and their watchers continue the work:
 *
 * - `plans`: the deployment controller (`rollout.actor.ts`) starts a rollout for each pending
 *   deployment. The edge (for hosts), cron jobs, alerts and announcements also watch plans.
 * - `assignments`: each agent (`agent.actor.ts`) notifies its slots, which start and stop
 *   instances.
 * - `apps`: the rollout reads slot reports and permits the next step, and `mesh run` shows them.
 * - `endpoints`: the edge (`edge.actor.ts`) gets a new routing table.
 */
import type { Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { POLL_INTERVAL_MS, WATCHES_MAX } from './limits.ts';

/** A part of the state that a write may have changed. */
export type Topic = 'plans' | 'apps' | 'assignments' | 'endpoints';

export const TOPICS: readonly Topic[] = ['plans', 'apps', 'assignments', 'endpoints'];

interface Watch {
  readonly topic: Topic;
  readonly key: string;
  readonly read: () => unknown;
  readonly listener: (state: unknown) => void;
  last: string;
  /** For an app watch: true if none of the app's rows has changed since `last` was read. */
  isCurrent: boolean;
}

/**
 * The maximum number of delivery passes per commit. Without it, a listener that writes on every
 * call would block the event loop forever. Remaining changes wait for the next poll.
 */
const PASSES_MAX = 100;

export interface WatchesOptions {
  readonly clock: Clock;
  readonly foreignCommits: () => number;
  readonly onListenerError: (error: unknown) => void;
}

/**
 * Notifies listeners of state changes. Each listener gets its own copy of the full state, and only
 * if it differs from the previous one. A listener that writes is never called reentrantly.
 */
export class Watches {
  readonly #options: WatchesOptions;
  readonly #watches = new Set<Watch>();
  readonly #dirty = new Set<Topic>();
  readonly #changedApps = new Set<string>();
  #isDelivering = false;
  #timer: TimerId;
  #seen = 0;

  constructor(options: WatchesOptions) {
    this.#options = options;
  }

  /** Calls `listener` before it returns, or as soon as the store can be read. */
  add<State>(
    topic: Topic,
    key: string,
    read: () => State,
    listener: (state: State) => void,
  ): Unsubscribe {
    if (this.#watches.size >= WATCHES_MAX)
      throw fabricError(
        'MESH_ERR_FABRIC_FULL',
        `Cannot watch ${topic} of ${key || 'all'}: the limit of ${WATCHES_MAX} watches is reached.`,
      );
    if (this.#watches.size === 0) this.#startPolling();
    const callback = listener as Watch['listener'];
    const watch: Watch = { topic, key, read, listener: callback, last: '', isCurrent: false };
    this.#watches.add(watch);
    const unread = new Set<Topic>();
    const state = this.#read(watch, unread);
    if (state === undefined) this.#dirty.add(topic);
    else {
      watch.last = state;
      this.#call(watch);
    }
    return () => {
      this.#watches.delete(watch);
      if (this.#watches.size === 0) this.#stopPolling();
    };
  }

  /** Marks an app to be reread. Otherwise every write would reread hundreds of apps. */
  noteChanged(app: string): void {
    this.#changedApps.add(app);
  }

  /** Calls the listeners on `topics` whose state has changed. */
  refresh(topics: Iterable<Topic>): void {
    for (const topic of topics) this.#dirty.add(topic);
    if (this.#isDelivering) return;
    this.#isDelivering = true;
    const unread = new Set<Topic>();
    try {
      for (let pass = 0; pass < PASSES_MAX && this.#dirty.size > 0; pass++) this.#deliver(unread);
    } finally {
      this.#isDelivering = false;
      // The write is committed even if it cannot be read right now, so retry at the next poll.
      for (const topic of unread) this.#dirty.add(topic);
    }
  }

  clear(): void {
    this.#watches.clear();
    this.#stopPolling();
  }

  #deliver(unread: Set<Topic>): void {
    const dirty = new Set(this.#dirty);
    this.#dirty.clear();
    for (const watch of this.#watches)
      if (this.#changedApps.has(watch.key)) watch.isCurrent = false;
    this.#changedApps.clear();
    const states = new Map<string, string>();
    // A listener may remove a watch, which is then skipped, or add one, which already has the
    // state.
    for (const watch of this.#watches) {
      if (!dirty.has(watch.topic) || watch.isCurrent) continue;
      const id = `${watch.topic} ${watch.key}`;
      const state = states.get(id) ?? this.#read(watch, unread);
      if (state === undefined) continue;
      states.set(id, state);
      watch.isCurrent = watch.topic === 'apps';
      if (state === watch.last) continue;
      watch.last = state;
      this.#call(watch);
    }
  }

  /** If the store cannot be read, reports the error and returns undefined. */
  #read(watch: Watch, unread: Set<Topic>): string | undefined {
    if (unread.has(watch.topic)) return undefined;
    try {
      return JSON.stringify(watch.read());
    } catch (error) {
      unread.add(watch.topic);
      this.#report(error);
      return undefined;
    }
  }

  #call(watch: Watch): void {
    try {
      watch.listener(JSON.parse(watch.last));
    } catch (error) {
      this.#report(error);
    }
  }

  #report(error: unknown): void {
    try {
      this.#options.onListenerError(error);
    } catch {
      // The error handler itself failed. There is nowhere to report that, and the other listeners
      // must still run.
    }
  }

  #startPolling(): void {
    this.#seen = this.#options.foreignCommits();
    this.#arm();
  }

  #arm(): void {
    this.#timer = this.#options.clock.setTimeout(() => this.#poll(), POLL_INTERVAL_MS);
  }

  #stopPolling(): void {
    if (this.#timer !== undefined) this.#options.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #poll(): void {
    this.#arm();
    try {
      const now = this.#options.foreignCommits();
      const isForeign = now !== this.#seen;
      if (isForeign) for (const watch of this.#watches) watch.isCurrent = false;
      if (isForeign || this.#dirty.size > 0) this.refresh(isForeign ? TOPICS : []);
      // Updated last, so that a failed refresh is retried.
      this.#seen = now;
    } catch (error) {
      this.#report(error);
    }
  }
}
