/** The queue and the limits of one call name, for one supervisor in one process. */
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';
import type { Supervisor } from '../supervisor.ts';
import type { CallPolicy } from './call-policy.ts';

/** Timers fire late, so a queue may catch up on this much of its rate. */
const RATE_SLACK_MS = 10;

export interface Ticket {
  /** The supervised actor. */
  readonly path: string;
  readonly policy: CallPolicy;
  /** See `rankOf`. The call does not begin before this wall-clock time. */
  readonly rank: number;
  begin(): void;
}

export class Limiter {
  /** Ordered by rank. It has at most one ticket for each promise in memory. */
  readonly waiting: Ticket[] = [];
  readonly running = new Set<Ticket>();
  /** This process's fraction of the limits. */
  share = 1;
  /** The most attempts at one time, whatever the policy allows. */
  runningMax = Infinity;
  /** Calls of a higher rank wait, because a sleeping actor is ahead of them. */
  rankMax = Infinity;
  /** The actors whose calls let others pass. */
  heldPaths: ReadonlySet<string> | undefined;
  onChange: ((hasJoined: boolean) => void) | undefined;
  readonly #clock: Clock;
  /** Both times are monotonic. */
  #heldUntilMs = -Infinity;
  #lastBeganMs = -Infinity;
  #timer: TimerId;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  concurrencyFor({ concurrency = Infinity }: CallPolicy): number {
    return Math.max(1, Math.floor(Math.min(concurrency * this.share, this.runningMax)));
  }

  join(ticket: Ticket): void {
    const before = this.waiting.findLastIndex(({ rank }) => rank <= ticket.rank);
    this.waiting.splice(before + 1, 0, ticket);
    this.advance(true);
  }

  /** Leaves the queue, or gives back the turn. Call it once for each `join`. */
  leave(ticket: Ticket): void {
    if (!this.running.delete(ticket)) this.waiting.splice(this.waiting.indexOf(ticket), 1);
    this.advance();
  }

  hold(ms: number): void {
    this.#heldUntilMs = Math.max(this.#heldUntilMs, this.#clock.monotonicNow() + ms);
  }

  /** Begins as many calls as the limits allow. */
  advance(hasJoined = false): void {
    const clock = this.#clock;
    const slackMs = this.#timer === undefined ? 0 : RATE_SLACK_MS;
    clock.clearTimeout(this.#timer);
    this.#timer = undefined;

    let held = 0;
    for (let next = this.waiting[0]; next; next = this.waiting[held]) {
      const { rank, policy } = next;
      if (rank > this.rankMax || this.running.size >= this.concurrencyFor(policy)) break;
      if (this.heldPaths?.has(next.path)) {
        held++;
        continue;
      }

      const nowMs = clock.monotonicNow();
      const intervalMs = 1000 / ((policy.perSecond ?? Infinity) * this.share);
      const allowedMs = Math.max(this.#heldUntilMs, this.#lastBeganMs + intervalMs);
      const waitMs = Math.max(Math.floor(rank) - clock.now(), allowedMs - nowMs);
      if (waitMs > 0) {
        this.#timer = clock.setTimeout(() => this.advance(), Math.ceil(waitMs));
        break;
      }

      this.#lastBeganMs = Math.max(allowedMs, nowMs - slackMs);
      if (held === 0) this.waiting.shift();
      else this.waiting.splice(held, 1);
      this.running.add(next);
      next.begin();
    }
    this.onChange?.(hasJoined);
  }
}

const limiters = new WeakMap<Supervisor, Map<string, Limiter>>();

export function limiterFor(supervisor: Supervisor, name: string): Limiter {
  const byName = limiters.get(supervisor) ?? new Map<string, Limiter>();
  const limiter = byName.get(name) ?? new Limiter(supervisor.scope.clock);
  limiters.set(supervisor, byName.set(name, limiter));
  return limiter;
}
