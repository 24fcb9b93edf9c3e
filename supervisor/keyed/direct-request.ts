/**
 * A request that its own process applies without storing it first, so that it takes one statement
 * instead of three. The caller dies with the process, so only the resulting step must be durable.
 *
 * The owner cannot know whether another process has just stored a message for the same actor. It
 * therefore applies the request provisionally, in a commit of its own that the store refuses if such
 * a message exists. The owner then discards the step, and the send queue stores the request as usual.
 */
import type { Loop } from './loop.ts';
import {
  REFUSAL_SUFFIX,
  type Changes,
  type CommitResult,
  type Condition,
  type Message,
  type StoredMessage,
} from './store.ts';

/** The `seq` of a direct request. No stored message has it. */
export const UNSTORED = 0;

export class DirectRequest {
  readonly message: StoredMessage;
  readonly condition: Condition;
  /** The reply or refusal. It is not stored either. */
  readonly replies: Message[] = [];
  /** Resolves when the owner has finished with the request, or has stopped. */
  readonly done = Promise.withResolvers<void>();
  /** Set by the owner, to discard the step before its effects run. */
  onRefused: (() => void) | undefined;
  readonly #replyTo: string;
  #commit: (() => Promise<CommitResult>) | undefined;
  #result: CommitResult | undefined;

  constructor(event: string, replyTo: string, condition: Condition) {
    this.message = { seq: UNSTORED, path: condition.path, event };
    this.condition = condition;
    this.#replyTo = replyTo;
  }

  /** Sends the commit that consumes the request. It is safe to repeat. */
  async commit(
    changes: Changes,
    send: (changes: Changes) => Promise<CommitResult>,
  ): Promise<CommitResult> {
    if (!this.#commit) {
      for (const message of changes.messages.splice(0)) {
        const { path } = message;
        const isReply = path === this.#replyTo || path === this.#replyTo + REFUSAL_SUFFIX;
        (isReply ? this.replies : changes.messages).push(message);
      }
      this.#commit = () => send({ ...changes, condition: this.condition });
    }
    this.#result = await this.#commit();
    if (this.#result === 'refused') this.onRefused?.();
    return this.#result;
  }

  /** If the owner stopped during the commit, repeats the commit on `loop` to learn its outcome. */
  async isApplied(loop: Loop): Promise<boolean> {
    await this.done.promise;
    if (!this.#commit) return false;
    return (this.#result ?? (await loop.retry('Committing', this.#commit))) === 'committed';
  }
}
