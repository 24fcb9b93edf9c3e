/** When a durable actor's snapshot is committed, which is what may be lost when the program dies. */
export type Durability =
  /**
   * Nothing that was acknowledged is lost. Effects (actions, mail to others, emitted events, the
   * start of its children) are let out after the commit of the transition that asked for them.
   */
  | 'every-transition'
  /**
   * What happened in the last `everyMs` milliseconds, at most `everyEvents` events, may be lost,
   * although its effects were let out at once. What `sendDurably` acknowledged is not.
   */
  | { readonly everyMs: number; readonly everyEvents: number };

/** What is known of an actor that runs no more. */
export interface Past {
  /** As it was written last; migrated where it was of an older version. */
  readonly snapshot: unknown;
  /** What a fresh start would be given. */
  readonly input: unknown;
  /** Milliseconds left, 0 when overdue, of a deadline whose event's type begins so. */
  leftMs(this: void, type: string): number | undefined;
}

/** How a child continues from the journal. */
export interface ResumeOptions {
  readonly from: 'snapshot';
  /** Default `every-transition`. */
  readonly durability?: Durability;
  /**
   * Version of the machine, such as `2.1`; default its `version`. A newer record does not fit. Needed
   * for `migrate`.
   */
  readonly version?: string;
  /**
   * Brings a persisted snapshot of an older version to the present one. Without it, an older one is
   * taken as it is. It runs before `meta.renamed` is applied. If it throws, the record does not fit.
   */
  migrate?(this: void, snapshot: unknown, version: string | undefined): unknown;
  /**
   * Makes the input of a new beginning, for an actor whose surroundings end with the program: it
   * starts in its initial state with what it knew, and its deadlines are its own to set again.
   * Without it, the actor goes on in the state where it was. If it throws, the record does not fit.
   */
  beginAnew?(this: void, past: Past): unknown;
  /**
   * What happens if the stored state does not fit this release of the machine. `hold` keeps the state
   * and the messages, and does not run the actor. `fresh` quarantines the state and starts from scratch.
   * Default `hold`, or `fresh` with `beginAnew` or `remember: false`.
   */
  readonly onMisfit?: 'hold' | 'fresh';
  /**
   * Crashes in a row right after continuing, before the snapshot is given up. Default 3, at which a child
   * of `startChild` is set aside instead, with its state.
   */
  readonly failuresMax?: number;
  /**
   * False keeps only its state, for a child that your own code starts and watches: it does not come back
   * without `startChild`, its crashes count for its supervisor, and its ids go with it. Default true.
   */
  readonly remember?: boolean;
}

export const onMisfitOf = ({ onMisfit, beginAnew, remember }: ResumeOptions): 'hold' | 'fresh' =>
  onMisfit ?? (beginAnew || remember === false ? 'fresh' : 'hold');

/** Crashes in a row, right after continuing from a snapshot, that give it up. */
export const RESUME_FAILURES_MAX_DEFAULT = 3;
/** An incarnation that lived so long did not crash over its snapshot. */
export const RESUME_SETTLED_MS = 10_000;
