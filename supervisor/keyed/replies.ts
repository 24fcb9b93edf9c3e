/**
 * Receives the replies to this process's requests. A reply is stored with the step that sent it, so
 * it survives a commit whose outcome the process never learns. A reply from this process's own
 * commit is delivered without reading it back, and a later commit deletes it. Only the reply to a
 * `DirectRequest` is never stored.
 */
import type { EventObject } from 'xstate';
import { ignored, type Asks } from '../delivery/asks.ts';
import type { TreeScope } from '../supervisor.ts';
import { Loop, type ClusterScope } from './loop.ts';
import { parseEvent } from './messages.ts';
import {
  IGNORED_SUFFIX,
  MESSAGES_MAX,
  RECEIPT_SUFFIX,
  REFUSAL_SUFFIX,
  hasOutcome,
  type Changes,
  type Message,
} from './store.ts';

const REFUSALS = {
  finished: ['UNREACHABLE', 'the actor has finished'],
  deleted: ['UNREACHABLE', 'the actor was deleted'],
  dead_letter: ['UNANSWERED', 'it became a dead letter'],
} as const;

/** Tells the caller at this address that its event was not applied. */
export function refuse(
  asks: Asks,
  address: string,
  reason: keyof typeof REFUSALS,
  message?: string,
): void {
  const [code, detail] = REFUSALS[reason];
  const why = reason === 'dead_letter' && message ? { message } : undefined;
  if (!address.endsWith(RECEIPT_SUFFIX)) asks.fail(address, code, detail, why);
  else asks.resolve(address, { type: 'mesh.refused', reason, why: why?.message } as EventObject);
}

export class Replies {
  readonly #scope: ClusterScope;
  readonly #tree: TreeScope;
  readonly #prefix: string;
  /** The prefix without its root, which differs for a supervisor with `formerPath`. */
  readonly #inboxMark: string;
  readonly #loop: Loop;
  /** The addresses of replies that were delivered and may still be stored. */
  readonly #delivered = new Set<string>();
  /** While the store is being read, the deleted replies that the result may still contain. */
  #deletedMeanwhile: string[] | undefined;
  /** The monotonic time of the next poll. Infinity while no request is pending. */
  #pollAtMs = Infinity;
  #hasHint = false;

  /** `prefix` starts each of this process's reply addresses. */
  constructor(scope: ClusterScope, tree: TreeScope, prefix: string) {
    this.#scope = scope;
    this.#tree = tree;
    this.#prefix = prefix;
    this.#inboxMark = prefix.slice(prefix.indexOf('/'));
    this.#loop = new Loop(
      scope,
      'reply',
      () => this.#turn(),
      () => this.wake(),
    );
  }

  /**
   * Called for each request, so that its reply is found even if the hint is lost. If it is the only
   * pending request, a poll that was planned for earlier ones is postponed.
   */
  expect(isOnly = false): void {
    const { clock, pollMs } = this.#scope;
    if ((this.#pollAtMs < Infinity && !isOnly) || pollMs === Infinity) return;
    this.#pollAtMs = clock.monotonicNow() + pollMs;
    this.#loop.wake();
  }

  /** Signals that a reply has been stored. */
  wake(): void {
    this.#hasHint = true;
    this.#loop.wake();
  }

  stop(): void {
    this.#loop.stop();
  }

  /** Deletes the delivered replies that no later commit will. Every look for messages would read them. */
  async deleteDelivered(): Promise<void> {
    const { store } = this.#scope;
    while (this.#delivered.size > 0) {
      const stored = await store.replies(this.#prefix);
      const delivered = stored.filter(({ path }) => this.#delivered.delete(path));
      if (delivered.length === 0) return;
      await store.remove(delivered.map(({ seq }) => seq));
    }
  }

  /** Delivers the replies in one of this process's commits, and returns their addresses. */
  committed({ messages, deliveredReplies }: Changes): string[] {
    for (const path of deliveredReplies)
      if (this.#deletedMeanwhile) this.#deletedMeanwhile.push(path);
      else this.#delivered.delete(path);

    const paths: string[] = [];
    for (const message of messages) {
      if (!message.path.includes(this.#inboxMark)) continue;
      // Refusals and late replies are rare, and are read from the store.
      if (this.#tree.asks.resolve(message.path, this.#parseEvent(message))) {
        this.#delivered.add(message.path);
        paths.push(message.path);
      } else this.wake();
    }
    return paths;
  }

  async #turn(): Promise<number> {
    const { clock, pollMs } = this.#scope;
    const { asks } = this.#tree;
    const leftMs = this.#pollAtMs - clock.monotonicNow();
    if (!this.#hasHint && leftMs > 0) return leftMs;
    const hasFound = (this.#hasHint || asks.pending > 0) && (await this.#read());
    const delayMs = asks.pending === 0 ? Infinity : hasFound ? 0 : pollMs;
    this.#pollAtMs = clock.monotonicNow() + delayMs;
    return delayMs;
  }

  /** Returns whether more replies are likely to be waiting. */
  async #read(): Promise<boolean> {
    const { store } = this.#scope;
    this.#hasHint = false;
    const deleted: string[] = (this.#deletedMeanwhile = []);
    const messages = await this.#loop.retry('Reading replies', () => store.replies(this.#prefix));
    const fresh = messages.filter(({ path }) => !this.#delivered.delete(path));
    this.#deletedMeanwhile = undefined;
    for (const path of deleted) this.#delivered.delete(path);

    for (const message of fresh) this.deliver(message);
    const seqs = messages.map(({ seq }) => seq);
    if (seqs.length > 0) await this.#loop.retry('Deleting messages', () => store.remove(seqs));
    return fresh.length > 0 || messages.length === MESSAGES_MAX;
  }

  deliver(message: Omit<Message, 'slot'>): void {
    const { asks } = this.#tree;
    const { path } = message;
    const event = this.#parseEvent(message);
    const { isFinished, why = '' } = event as { isFinished?: boolean; why?: string };
    if (path.endsWith(IGNORED_SUFFIX))
      asks.explain(path.slice(0, -IGNORED_SUFFIX.length), ignored(why));
    else if (path.endsWith(REFUSAL_SUFFIX))
      refuse(
        asks,
        path.slice(0, -REFUSAL_SUFFIX.length),
        isFinished ? 'finished' : 'dead_letter',
        why,
      );
    // A late outcome is not lost, because a retry reads it.
    else if (!asks.resolve(path, event) && !hasOutcome(path))
      this.#tree.addDeadLetter(path, event, 'late_answer');
  }

  #parseEvent(message: Pick<Message, 'event'>): EventObject {
    return parseEvent(message, this.#tree) ?? { type: '?' };
  }
}
