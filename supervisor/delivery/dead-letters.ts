/**
 * Dead letters are events that could not be delivered. All are counted, and the newest are kept for
 * inspection.
 */
import type { EventObject } from 'xstate';

/** The reason why an event could not be delivered. */
export type DeadLetterReason =
  /** No child has this path. */
  | 'not_found'
  /** The child exists but is not running. */
  | 'not_running'
  /** The path is a supervisor, which does not accept events. */
  | 'supervisor'
  /** The event was sent to an incarnation that has exited. */
  | 'ended'
  /**
   * The child exited before handling the event, either permanently or with `mailbox:
   * 'dead_letter'`.
   */
  | 'unhandled'
  /** The step of a stored actor threw or could not be stored, and was undone. */
  | 'rejected'
  /** The child's mailbox, or the queue that holds events during its restart, was full. */
  | 'mailbox_full'
  /** The event is a reply that the requester is no longer waiting for. */
  | 'late_answer';

/** An event that could not be delivered. */
export interface DeadLetter {
  readonly path: string;
  readonly event: EventObject;
  readonly reason: DeadLetterReason;
  readonly atMs: number;
}

/** The number of dead letters kept for inspection. Older ones are only counted. */
export const DEAD_LETTERS_KEPT_MAX = 256;

/** A read-only view of a tree's dead letters. */
export interface DeadLettersView {
  /** The number of dead letters since the tree was created. */
  readonly count: number;
  /**
   * Returns the most recent dead letters (up to 256), oldest first. They are preceded by up to 256
   * older ones that were stored messages, so that harmless dead letters never displace those.
   */
  recent(): readonly DeadLetter[];
}

/** Counts dead letters and keeps the newest in a ring buffer. */
export class DeadLetters implements DeadLettersView {
  #count = 0;
  readonly #kept: DeadLetter[] = [];
  readonly #losses: DeadLetter[] = [];
  /** Called for each dead letter. */
  onDeadLetter: ((letter: DeadLetter) => void) | undefined = undefined;
  /** Also called for each dead letter, but set only while the tree is being inspected. */
  onInspect: ((letter: DeadLetter) => void) | undefined = undefined;
  /** Called for each dead letter that is not a stored message. */
  onUnstored: ((letter: DeadLetter) => void) | undefined = undefined;
  /** Called for each stored message that is given up. `reason` is a sentence. */
  onStored: ((path: string, type: string, reason: string) => void) | undefined = undefined;

  get count(): number {
    return this.#count;
  }

  add(letter: DeadLetter): void {
    this.addStored(letter);
    this.onUnstored?.(letter);
  }

  /**
   * Adds a stored message, which the caller logs with its own reason. `isLoss` marks one that its
   * recipient should have handled.
   */
  addStored(letter: DeadLetter, isLoss = false): void {
    if (isLoss && this.#losses.push(letter) > DEAD_LETTERS_KEPT_MAX) this.#losses.shift();
    this.#kept[this.#count % DEAD_LETTERS_KEPT_MAX] = letter;
    this.#count++;
    this.onDeadLetter?.(letter);
    this.onInspect?.(letter);
  }

  recent(): readonly DeadLetter[] {
    const from = this.#count % DEAD_LETTERS_KEPT_MAX;
    if (this.#count <= DEAD_LETTERS_KEPT_MAX) return this.#kept.slice();
    const older = this.#losses.filter((letter) => !this.#kept.includes(letter));
    return [...older, ...this.#kept.slice(from), ...this.#kept.slice(0, from)];
  }
}
