/**
 * The entries that `tree.inspect` delivers. They are plain data, except for snapshots, which are
 * XState's immutable objects. Expensive fields are computed when they are read.
 */
import type { EventObject, Snapshot } from 'xstate';
import type { DeadLetterReason } from '../delivery/dead-letters.ts';
import type { TreeNode } from '../describe.ts';
import type { ExitReasonJson } from '../exit-reason.ts';

/** The fields common to all entries. */
interface Entry {
  /**
   * The entry's sequence number in the tree, the same for all observers. A gap means that entries
   * were lost.
   */
  readonly seq: number;
  /** Wall-clock time in milliseconds since the epoch. */
  readonly atMs: number;
}

/**
 * An entry about one actor: a supervised child, a supervisor, or an actor that a machine spawned or
 * invoked.
 */
interface ActorEntry extends Entry {
  /**
   * The actor's path. A spawned or invoked actor has its machine's path, a slash and its own ID.
   */
  readonly path: string;
  readonly incarnation: number;
}

/** A delayed event that has not fired yet. */
export interface PendingTimer {
  readonly event: EventObject;
  /** Wall-clock time in milliseconds since the epoch. */
  readonly dueAtMs: number;
}

/** An actor's state at the time the observer was added. */
export interface InspectedActor {
  readonly path: string;
  readonly incarnation: number;
  readonly snapshot: Snapshot<unknown>;
  /** The name of the actor's logic, if a machine spawned or invoked it by name. */
  readonly src?: string;
  /** Returns the incarnation's current timers. */
  timers?(): PendingTimer[];
}

/** The first entry that each observer receives. It describes the existing tree. */
export interface TreeDescribed extends Entry {
  readonly type: 'tree.described';
  readonly tree: TreeNode;
  /** Every running actor, including those that machines spawned or invoked. */
  readonly actors: readonly InspectedActor[];
}

/** An incarnation has started. It may not be ready yet. */
export interface ActorStarted extends ActorEntry {
  readonly type: 'actor.started' | 'actor.restarted';
  /** The name of the actor's logic, if a machine spawned or invoked it by name. */
  readonly src?: string;
}

/** An incarnation has exited. */
export interface ActorStopped extends ActorEntry {
  readonly type: 'actor.stopped';
  /** Present only for the root and for supervised children. */
  readonly reason?: ExitReasonJson;
  /** If a durable actor's action threw after the commit: the action's event, and the snapshot that received it. */
  readonly failedStep?: { readonly event: EventObject; readonly snapshot: Snapshot<unknown> };
}

/** An event reached its actor. */
export interface EventDelivered extends ActorEntry {
  readonly type: 'event.delivered';
  readonly event: EventObject;
  /** The sender's path, if it is an actor in this tree. The sender of a stored event may be asleep or in another process. */
  readonly source?: string;
}

/** An actor emitted an event, whether or not it has listeners. */
export interface EventEmitted extends ActorEntry {
  readonly type: 'event.emitted';
  readonly event: EventObject;
}

/** The fields of XState's transition definition that identify a transition. */
export interface TransitionDefinition {
  /** The event descriptor, or '' for an eventless transition. */
  readonly eventType: string;
  readonly source: { readonly path: readonly string[] };
}

/** An actor has a new snapshot. An actor in a thread may report only the last of several. */
export interface TransitionTaken extends ActorEntry {
  readonly type: 'transition.taken';
  readonly event: EventObject;
  readonly snapshot: Snapshot<unknown>;
  /**
   * XState's definitions of the transitions taken, in order, including eventless ones and those
   * caused by raised events. Empty if the event changed nothing. Undefined if the actor is not a
   * machine or runs in a thread.
   */
  readonly transitions: readonly TransitionDefinition[] | undefined;
  /**
   * The state as text, such as `serving.idle`, or the snapshot's status for non-machine logic.
   * Computed when read.
   */
  readonly state: string;
  /** Returns the incarnation's current timers. */
  timers?(): PendingTimer[];
}

/** An event became a dead letter. */
export interface MailLost extends Entry {
  readonly type: 'mail.lost';
  readonly path: string;
  readonly event: EventObject;
  readonly reason: DeadLetterReason;
}

/** A delayed event was set, has fired, or was cancelled. */
export interface TimerMoved extends ActorEntry {
  readonly type: 'timer.set' | 'timer.fired' | 'timer.cancelled';
  readonly timer: string;
  /** The delay in milliseconds. Present only for `timer.set`. */
  readonly delayMs?: number;
}

/** The observer fell behind, and `lost` entries before the next one were dropped. */
export interface EntriesLost extends Entry {
  readonly type: 'entries.lost';
  readonly lost: number;
  /** The total number of entries that this observer has lost. */
  readonly lostInAll: number;
}

/** Any entry that `tree.inspect` delivers. */
export type TreeInspection =
  | TreeDescribed
  | ActorStarted
  | ActorStopped
  | EventDelivered
  | EventEmitted
  | TransitionTaken
  | MailLost
  | TimerMoved
  | EntriesLost;

/** Options for `tree.inspect`. */
export interface InspectOptions {
  /**
   * The number of entries buffered for the observer. The oldest are dropped first. Default: 4096.
   */
  readonly entriesMax?: number;
}
