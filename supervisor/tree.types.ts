import type { AnyActor, EventObject, Snapshot } from 'xstate';
import type { AnyChildSpec, TemplateChild } from './child-spec.ts';
import type { Cluster } from './cluster/cluster.types.ts';
import type { AskOptions } from './delivery/asks.ts';
import type { DeadLettersView } from './delivery/dead-letters.ts';
import type { TreeNode } from './describe.ts';
import type {
  ChangeResult,
  ChangedChild,
  ChangedFlags,
  ChildCounts,
  ChildInfo,
  DeleteChildResult,
  RestartChildResult,
  StartChildResult,
  TerminateChildResult,
} from './operations.ts';
import type { DurableReceipt, SendDurably } from './durable/acknowledgements.ts';
import type { InspectOptions, TreeInspection } from './inspection/inspection.types.ts';
import type { DownEvent, WatchEvent } from './watchers.ts';
import type { SupervisorReport } from './reports.ts';
import type { ExitReason } from './exit-reason.ts';

/** One supervisor of a tree, by the path it was asked for; it follows restarts. */
export interface SupervisorHandle {
  readonly path: string;
  startChild(spec: AnyChildSpec | TemplateChild): Promise<StartChildResult>;
  terminateChild(id: string): Promise<TerminateChildResult>;
  restartChild(id: string): Promise<RestartChildResult>;
  deleteChild(id: string): Promise<DeleteChildResult>;
  changeFlags(flags: ChangedFlags): Promise<ChangeResult>;
  changeChild(id: string, fields: ChangedChild): Promise<ChangeResult>;
  whichChildren(): ChildInfo[];
  countChildren(): ChildCounts;
}

/** A supervision tree, seen from outside: every child is named by its path. */
export interface Tree {
  /** The root's id. */
  readonly path: string;
  /** Resolves when every static child is ready; rejects with the coded cause. Call it once or more. */
  start(): Promise<void>;
  /** Stops children in reverse order, each within its time; resolves when all is gone. */
  stop(): Promise<void>;
  /** Resolves when the root has ended: stopped, failed to start, or given up. Never rejects. */
  readonly ended: Promise<ExitReason>;
  /**
   * False when the event became a dead letter or was dropped; a path that names nobody is no error.
   * Throws `MESH_ERR_SUPERVISOR_EVENT_INVALID`.
   */
  send(path: string, event: EventObject): boolean;
  /**
   * Sends the event with an address in `replyTo`, and resolves with the event that is sent there: by
   * the action `reply`, or by `system.get(replyTo)`. Rejects with `MESH_ERR_SUPERVISOR_ASK_UNREACHABLE`
   * when no actor gets it, `…_ASK_UNANSWERED` when that actor ends first, `…_ASK_TIMED_OUT`,
   * `…_ASK_INVALID` or `…_EVENT_INVALID`.
   */
  ask(path: string, event: EventObject, options?: AskOptions): Promise<EventObject>;
  /**
   * Sends an event to a child with `resume: 'snapshot'`, and resolves when its effect on that child
   * is on disk. With an id it is applied once, however often it is sent, also over restarts of the
   * program; `isDuplicate` tells. The newest 4096 ids of a child are kept, until seven days after it was
   * removed. Rejects with `MESH_ERR_JOURNAL_EVENT_REFUSED` (not applied), with
   * `MESH_ERR_JOURNAL_EVENT_TIMED_OUT` or `MESH_ERR_JOURNAL_UNAVAILABLE` (send it again), or with what
   * the child crashed of.
   */
  sendDurably(path: string, event: EventObject, options?: SendDurably): Promise<DurableReceipt>;
  /**
   * A child as an `Actor` of XState's own type, for `subscribe`, `on`, `select`, `waitFor` and whatever
   * takes a ref. It follows restarts: the next incarnation shows by its first snapshot, and observers
   * are told `complete` or `error` only when the child is not started again. The ref of a child that has
   * ended gives its last snapshot, and its output or error.
   */
  actor(path: string): AnyActor;
  /**
   * Calls the listener with each event of that type that the child emits, in every incarnation; `*` is
   * any type. Returns how to stop listening. Unlike `actor(path).on(…)` it also hears a later child of that path.
   */
  on(path: string, type: string, listener: (emitted: EventObject) => void): () => void;
  /** Calls the listener with each new snapshot of the child. Short for `actor(path).subscribe(…)`. */
  subscribe(path: string, listener: (snapshot: Snapshot<unknown>) => void): () => void;
  /**
   * The present snapshot of whoever has this path; of a child that has finished its last, with its
   * output; of a supervisor, a small one. Undefined for a path that nobody has, and until the thread of
   * an actor has told its first.
   */
  snapshotOf(path: string): Snapshot<unknown> | undefined;
  /**
   * The last commit of a keyed actor, wherever it is, without waking it; undefined if it has none. Mail that still waits
   * is not in it. Rejects with `MESH_ERR_CLUSTER_UNAVAILABLE`. For any other path it is `snapshotOf`.
   */
  read(path: string): Promise<Snapshot<unknown> | undefined>;
  /** Only of a tree with keyed actors. */
  readonly cluster?: Cluster;
  supervisor(path: string): SupervisorHandle | undefined;
  startChild(supervisorPath: string, spec: AnyChildSpec | TemplateChild): Promise<StartChildResult>;
  terminateChild(supervisorPath: string, id: string): Promise<TerminateChildResult>;
  restartChild(supervisorPath: string, id: string): Promise<RestartChildResult>;
  deleteChild(supervisorPath: string, id: string): Promise<DeleteChildResult>;
  /**
   * Kills an actor, or a supervisor with everything below it, as OTP's `exit(Pid, kill)` does. Its supervisor treats
   * that as a crash. Resolves to false if the path is the root or names no living child.
   */
  kill(path: string): Promise<boolean>;
  /** Changes flags of a running supervisor. Rejects with `MESH_ERR_SUPERVISOR_SPEC_INVALID`. */
  changeFlags(supervisorPath: string, flags: ChangedFlags): Promise<ChangeResult>;
  /**
   * Changes the spec of a child; a durable one goes on with a new logic at once. Rejects with
   * `MESH_ERR_SUPERVISOR_SPEC_INVALID`.
   */
  changeChild(supervisorPath: string, id: string, fields: ChangedChild): Promise<ChangeResult>;
  /** In start order; empty when there is no such supervisor. */
  whichChildren(supervisorPath: string): ChildInfo[];
  countChildren(supervisorPath: string): ChildCounts;
  /** Tells when the path goes and comes back; the listener is not told how it is now. */
  watch(path: string, listener: (event: WatchEvent) => void): () => void;
  /**
   * Tells once that the incarnation which has this path now is gone, and why; `noproc` if there is
   * none (OTP `monitor`). Returns how to give up, after which nothing is told.
   */
  monitor(path: string, listener: (event: DownEvent) => void): () => void;
  onReport(listener: (report: SupervisorReport) => void): () => void;
  /**
   * Tells the observer what is there, then each start, stop, event, transition, timer and lost letter,
   * until the function that it returns is called. The observer runs in a turn of its own; if it is too
   * slow, it is told how much it missed; if it throws, it is removed and that is reported, once. Costs
   * one comparison while nobody looks.
   */
  inspect(observer: (seen: TreeInspection) => void, options?: InspectOptions): () => void;
  readonly deadLetters: DeadLettersView;
  describe(): TreeNode;
}
