/**
 * The database of keyed actors as a port. Each call is atomic. A call that rejects may still take effect,
 * also later; each is written so that repeating it is safe. Adapters: `runtime/system/keyed-store/`.
 */
import type {
  ClusterOverview,
  HeldActorView,
  KeyedActorView,
  LetterView,
  ProcessView,
} from './cluster.types.ts';

export interface ClusterStore {
  /** Makes the slots of these keyed supervisors where they are missing. Returns the first slot of each. */
  register(supervisors: readonly string[]): Promise<readonly number[]>;

  /** Adds a process, and returns its number. */
  join(joining: Joining): Promise<number>;
  /** Renews a lease. Returns all processes; the caller is not among them if it was declared dead. */
  beat(beat: Beat): Promise<readonly Process[]>;
  /** Deletes the processes whose lease is over, and returns their names. */
  evict(): Promise<readonly string[]>;
  leave(node: number): Promise<void>;

  /** Processes and slots as of one moment. */
  layout(): Promise<Layout>;
  /**
   * Takes slots that are still as they were seen, and frees others. Fenced and numbered like `commit`. Ends the holds in the
   * slots that it takes, and brings their parked mail back.
   */
  move(move: Move): Promise<void>;

  /**
   * Stores letters in order, unless this batch of the sender, or a later one, is there. No id occurs twice for one path in
   * it. Returns the indexes of those whose id was known before the batch, which are left out.
   */
  post(sender: number, batch: number, letters: readonly Posted[]): Promise<readonly number[]>;
  /** The BATCH_MAX actors for which most letters wait. */
  backlog(): Promise<readonly { readonly path: string; readonly waiting: number }[]>;
  /** The oldest letters that are not parked, at most MAIL_MAX and about BATCH_CHARS_MAX. */
  mail(of: Selection): Promise<readonly StoredLetter[]>;
  /** How long ago these letters were stored, by the clock of the database. Reading it with all mail would cost every event. */
  ages(seqs: readonly number[]): Promise<readonly Pick<LetterView, 'seq' | 'ageMs'>[]>;
  /** Letters in ANSWER_SLOT whose path starts so; bounded like `mail`. */
  answers(prefix: string): Promise<readonly StoredLetter[]>;
  /** Deletes letters that no keyed actor consumes. */
  remove(seqs: readonly number[]): Promise<void>;

  /** At most BATCH_MAX actors that are due and not held, and the first time after `nowMs` at which another one is due. */
  due(of: Selection, nowMs: number): Promise<{ paths: readonly string[]; nextMs: number | null }>;
  /** The rows that exist and have a higher `rev` than the given one. */
  load(known: readonly Omit<ActorRow, 'record'>[]): Promise<readonly LoadedRow[]>;
  /** The next BATCH_MAX paths of a supervisor's actors, in the order of the database. The first page is after ''. */
  paths(supervisor: string, after: string): Promise<readonly string[]>;
  /** The release that has last surveyed each slot; see `survey.ts`. */
  surveys(): Promise<readonly { readonly slot: number; readonly release: string }[]>;
  /** All or nothing. A number that was committed is not written again. */
  commit(node: number, number: number, changes: Changes): Promise<CommitResult>;

  /** Deletes some of what has expired; true if there may be more. */
  cleanUp(nowMs: number): Promise<boolean>;
  overview(): Promise<StoredOverview>;
  find(prefix: string, limit: number): Promise<readonly FoundActor[]>;
  /** Swaps the record of an actor with the newest that was set aside, unless a living process owns its slot. */
  restore(path: string): Promise<'restored' | 'owned' | 'not_found'>;

  /** Hints only save time: they may be lost. `onHint` gets those for this inbox and for EVERYBODY. */
  listen?(inbox: number, onHint: (hint: Hint) => void): void;
  notify?(inbox: number, hint: Hint): void;
  close(): Promise<void>;
}

/**
 * `evicted`: the process was declared dead. `stale`: an actor's stored `rev` is not the one before the new `rev`, or a consumed
 * letter is already gone, so the process has read from another server than it writes to.
 */
export type CommitResult = 'committed' | 'evicted' | 'stale';

export type Hint = 'mail' | 'answer' | 'layout';
export const EVERYBODY = 0;

/** Slots of each keyed supervisor. It can never change: stored rows know their slot. */
export const SLOTS = 1024;
/** Slots below SLOTS belong to no supervisor. This one holds answers on their way to the process that asked. */
export const ANSWER_SLOT = 0;
/**
 * Appended to the address of an answer to say that none will come. A process of an earlier release finds no question at such an
 * address, so it cannot mistake the letter for the answer.
 */
export const REFUSAL_SUFFIX = '-refused';
/** Letters for durable children that are not keyed; only a tree with a file has such. */
export const LOCAL_SLOT = 1;

/**
 * Mail for a held actor is parked by subtracting this from its `seq`. Owners read only positive numbers, so parked mail costs them
 * nothing. A release that knows no holds still finds it, in order and ahead of newer mail.
 */
export const PARKED_OFFSET = 2 ** 52;

/** Letters or actors in one statement. */
export const BATCH_MAX = 1000;
/** Letters of one turn. More than a batch, so that an owner that is behind writes each actor less often. */
export const MAIL_MAX = 4000;
/** Characters in one statement; one letter or record may come on top. */
export const BATCH_CHARS_MAX = 16 * 1024 * 1024;
/** How long an id of `sendDurably` is known: webhooks are repeated for days. */
export const ID_KEPT_MS = 7 * 24 * 3_600_000;
/** How long an answer waits for a process that may have died. */
export const ANSWER_KEPT_MS = 3_600_000;
export const DEAD_LETTERS_MAX = 10_000;
/** Rows that one clean-up deletes from a table, so that it stays short. */
export const CLEANED_MAX = 10_000;
/** Rows of each list of an overview. */
export const SHOWN_MAX = 20;

export interface Joining {
  readonly name: string;
  readonly leaseMs: number;
  /** Processes of this name are declared dead. */
  readonly replaces: boolean;
}

export interface Process extends Pick<ProcessView, 'node' | 'name' | 'versions'> {
  /** Where it gets hints and answers: the first number that it had. */
  readonly inbox: number;
  /** The number of its last move. */
  readonly moves: number;
}

interface Beat extends Pick<ProcessView, 'node' | 'versions' | 'awake' | 'commitMs'> {
  readonly inbox: number;
  readonly leaseMs: number;
}

export interface Slot {
  readonly slot: number;
  /** May be a process that is gone. */
  readonly owner: number | null;
  /** The newest version of the machine that has written to it; empty for none. */
  readonly version: string;
}

export interface Layout {
  readonly processes: readonly Process[];
  readonly slots: readonly Slot[];
}

interface Move {
  readonly node: number;
  readonly number: number;
  readonly take: readonly Slot[];
  readonly give: readonly number[];
}

/** No text in a letter or a row holds a control character. */
export interface Letter {
  readonly slot: number;
  readonly path: string;
  readonly event: string;
}

export interface Posted extends Letter {
  readonly id: string | undefined;
}

export interface StoredLetter extends Omit<Letter, 'slot'> {
  readonly seq: number;
}

/** The actors of some slots, with exceptions. */
export interface Selection {
  /** 1 at the index of each slot. */
  readonly slots: Uint8Array;
  readonly except: readonly string[];
  readonly also: readonly string[];
}

export interface ActorRow {
  readonly path: string;
  /** Null for an actor that has finished and left no result. */
  readonly record: string | null;
  /** Grows by one with each commit that writes the row. */
  readonly rev: number;
}

export interface LoadedRow extends ActorRow {
  /** SQLite gives 0 or 1. */
  readonly isHeld: boolean | number;
}

interface ActorWrite extends ActorRow {
  readonly slot: number;
  readonly wakeAtMs: number | null;
  /** When clean-up deletes it. */
  readonly expiresAtMs: number | null;
}

/** What one commit writes. */
export interface Changes {
  readonly actors: Map<string, ActorWrite>;
  readonly consumed: number[];
  readonly letters: Letter[];
  readonly dead: { readonly path: string; readonly event: string; readonly reason: string }[];
  readonly quarantined: { readonly path: string; readonly record: string; readonly code: string }[];
  readonly versions: Omit<Slot, 'owner'>[];
  readonly holds: (Omit<HeldActorView, 'ageMs'> & { readonly slot: number })[];
  /** The `seq` of letters to park. A letter stays as it is unless an earlier commit has held its actor. */
  readonly parked: number[];
  /** Paths of sleeping actors that become due at once. None of them is in `actors`. */
  readonly woken: string[];
  /** The surveying release by slot. */
  readonly surveys: Map<number, string>;
}

export interface ShownLetter extends Omit<LetterView, 'event'> {
  readonly event: string;
}

export interface StoredOverview extends Omit<ClusterOverview, 'mail' | 'deadLetters' | 'held'> {
  readonly waiting: number;
  readonly oldest: readonly ShownLetter[];
  readonly heldCount: number;
  readonly held: readonly HeldActorView[];
  readonly deadCount: number;
  readonly dead: readonly (ShownLetter & { readonly reason: string })[];
}

type FoundActor = Pick<KeyedActorView, 'path' | 'process' | 'wakeAtMs' | 'waiting' | 'heldReason'> &
  Pick<ActorRow, 'record'>;
