/** The features that XState lacks. A program gets the real ones in a tree, and hand-written equivalents under XState. */
import { fromPromise, type AnyActorLogic, type AnyActorRef } from 'xstate';
import { callOf } from '../../../runtime/library/call-of.ts';
import { reply } from '../../../supervisor/index.ts';
import type { VirtualClock } from '../../support/virtual-clock.ts';

type Attempt = (input, attempt: number) => unknown;

export interface Bindings {
  actorAt(system, path: string): AnyActorRef;
  reply(answer: (args) => object): unknown;
  /** Makes a promise that is retried according to its entry in `CALLS`. */
  retried(name: keyof typeof CALLS, attempt: Attempt): AnyActorLogic;
}

/** With these delays, an attempt is seldom due together with a timer or with the other call. */
export const CALLS = {
  call: { attempts: 3, backoff: { minMs: 7, factor: 2, jitter: 0 } },
  callFails: { attempts: 3, backoff: { minMs: 11, factor: 2, jitter: 0 } },
};

export const TREE_BINDINGS: Bindings = {
  actorAt: (system, path) => system.get(path),
  reply,
  retried: (_, attempt) =>
    fromPromise(async ({ input, self }) => attempt(input, callOf(self).attempt)),
};

interface PlainHost {
  readonly clock: VirtualClock;
  readonly actors: ReadonlyMap<string, AnyActorRef>;
  onReply(request: string, answer: object): void;
}

function retryLoop({ attempts, backoff }, attempt: Attempt, clock: VirtualClock): AnyActorLogic {
  // Attempts that are due together all begin before the machine gets any of their results.
  const wakeUps = new Map<number, Promise<void>>();
  function waitUntil(dueMs: number): Promise<void> {
    if (!wakeUps.has(dueMs))
      wakeUps.set(dueMs, new Promise((resolve) => clock.setTimeout(resolve, dueMs - clock.now())));
    return wakeUps.get(dueMs);
  }

  return fromPromise(async ({ input, signal }) => {
    for (let number = 1; !signal.aborted; number++) {
      try {
        return attempt(input, number);
      } catch (error) {
        if (number === attempts) throw error;
      }

      const delayMs = backoff.minMs * backoff.factor ** (number - 1);
      await waitUntil(clock.now() + delayMs);
    }
    return undefined;
  });
}

export const plainBindings = (host: PlainHost): Bindings => ({
  actorAt: (_, path) => host.actors.get(path),
  reply: (answer) => (args) => args.event.replyTo && host.onReply(args.event.replyTo, answer(args)),
  retried: (name, attempt) => retryLoop(CALLS[name], attempt, host.clock),
});
