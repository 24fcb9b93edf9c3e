import type { AnyActor, EventObject, Snapshot } from 'xstate';
import type { AnyChildSpec, TemplateChild } from './child-spec.ts';
import type { Cluster } from './keyed/keyed.types.ts';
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
  SupervisorInfo,
  TerminateChildResult,
} from './operations.ts';
import type { DurableReceipt, SendDurably } from './durable/acknowledgements.ts';
import type { InspectOptions, TreeInspection } from './inspection/inspection.types.ts';
import type { DownEvent, WatchEvent } from './watchers.ts';
import type { SupervisorReport } from './reports.ts';
import type { ExitReason } from './exit-reason.ts';

/** A handle to the supervisor at a path. It stays valid across restarts. */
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
  /** Returns the strategy and the restart budget, or undefined while the supervisor is down. */
  info(): SupervisorInfo | undefined;
}

/** A supervision tree. Every child is addressed by its path. */
export interface Tree {
  /** The root supervisor's ID. */
  readonly path: string;
  /**
   * Starts the tree and resolves when every static child is ready. Rejects with a coded error if
   * the start fails. Safe to call more than once.
   */
  start(): Promise<void>;
  /**
   * Stops the children in reverse order, each within its shutdown timeout. Resolves when all have
   * exited.
   */
  stop(): Promise<void>;
  /**
   * Resolves when the root exits because it was stopped, failed to start or gave up. Never rejects.
   * If the root of `startTree` gives up, the exit code of the process becomes 1. Unless the program
   * has read this property, the reason is also thrown as an uncaught exception.
   */
  readonly ended: Promise<ExitReason>;
  /**
   * Sends an event to the child at `path`. Returns false if the event was dropped or became a dead
   * letter. An unknown path does not throw. Throws `MESH_ERR_SUPERVISOR_EVENT_INVALID` for a
   * malformed event.
   */
  send(path: string, event: EventObject): boolean;
  /**
   * Sends a request and resolves with the reply. The event carries a reply address in `replyTo`,
   * which the actor answers with the `reply` action or through `system.get(replyTo)`. Rejects with
   * `MESH_ERR_SUPERVISOR_ASK_UNREACHABLE` if no actor receives the event, `…_ASK_UNANSWERED` if the
   * actor exits before it replies, `…_ASK_TIMED_OUT`, `…_ASK_INVALID` or `…_EVENT_INVALID`.
   */
  ask(path: string, event: EventObject, options?: AskOptions): Promise<EventObject>;
  /**
   * Sends an event to a child with `resume: 'snapshot'`, and resolves once the resulting state is
   * on disk. An event with an ID is applied only once, even across program restarts, and
   * `isDuplicate` reports a repeat. Each child's newest 4096 IDs are kept until seven days after
   * the child is removed. Rejects with `MESH_ERR_JOURNAL_EVENT_REFUSED` (not applied), with
   * `MESH_ERR_JOURNAL_EVENT_TIMED_OUT` or `MESH_ERR_JOURNAL_UNAVAILABLE` (send it again), or with
   * the error that crashed the child.
   */
  sendDurably(path: string, event: EventObject, options?: SendDurably): Promise<DurableReceipt>;
  /**
   * Returns a child as an XState `Actor`, for use with `subscribe`, `on`, `select`, `waitFor` and
   * anything else that takes a ref. The ref survives restarts: observers receive the new
   * incarnation's first snapshot, and get `complete` or `error` only if the child will not be
   * restarted. After the child exits, the ref keeps its last snapshot and its output or error.
   */
  actor(path: string): AnyActor;
  /**
   * Calls the listener for each event of this type that any incarnation of the child emits. `*`
   * matches all types. Returns an unsubscribe function. Unlike `actor(path).on(…)`, it also covers
   * a later child with the same path.
   */
  on(path: string, type: string, listener: (emitted: EventObject) => void): () => void;
  /**
   * Calls the listener with each new snapshot of the child. Shorthand for
   * `actor(path).subscribe(…)`.
   */
  subscribe(path: string, listener: (snapshot: Snapshot<unknown>) => void): () => void;
  /**
   * Returns the current snapshot at `path`. For a finished child this is the last snapshot, with
   * its output. For a supervisor it is a summary. Returns undefined for an unknown path, or for an
   * actor in a thread that has not sent its first snapshot yet.
   */
  snapshotOf(path: string): Snapshot<unknown> | undefined;
  /**
   * Reads the last committed snapshot of a keyed actor in any process, without waking the actor.
   * Queued events are not reflected. Resolves to undefined if nothing was committed, and rejects
   * with `MESH_ERR_CLUSTER_UNAVAILABLE`. For any other path it behaves like `snapshotOf`, but also
   * reads a suspended or restarting durable actor if its saved state fits its machine.
   */
  read(path: string): Promise<Snapshot<unknown> | undefined>;
  /**
   * Returns metrics in the Prometheus text format. With keyed actors it reads the journal, and can
   * reject with `MESH_ERR_CLUSTER_UNAVAILABLE`.
   */
  metrics(): Promise<string>;
  /** Present only if the tree has keyed actors. */
  readonly cluster?: Cluster;
  supervisor(path: string): SupervisorHandle | undefined;
  startChild(supervisorPath: string, spec: AnyChildSpec | TemplateChild): Promise<StartChildResult>;
  terminateChild(supervisorPath: string, id: string): Promise<TerminateChildResult>;
  restartChild(supervisorPath: string, id: string): Promise<RestartChildResult>;
  deleteChild(supervisorPath: string, id: string): Promise<DeleteChildResult>;
  /**
   * Kills an actor, or a supervisor and all its descendants, like OTP's `exit(Pid, kill)`. The
   * parent supervisor treats this as a crash. Resolves to false if the path is the root or is not a
   * live child.
   */
  kill(path: string): Promise<boolean>;
  /** Changes the flags of a running supervisor. Rejects with `MESH_ERR_SUPERVISOR_SPEC_INVALID`. */
  changeFlags(supervisorPath: string, flags: ChangedFlags): Promise<ChangeResult>;
  /**
   * Changes a child's spec. A durable child switches to new logic immediately. Rejects with
   * `MESH_ERR_SUPERVISOR_SPEC_INVALID`.
   */
  changeChild(supervisorPath: string, id: string, fields: ChangedChild): Promise<ChangeResult>;
  /** Lists the children in start order. Returns an empty list if there is no such supervisor. */
  whichChildren(supervisorPath: string): ChildInfo[];
  countChildren(supervisorPath: string): ChildCounts;
  /**
   * Calls the listener whenever the actor at `path` goes down or comes up. The current status is
   * not reported. Returns an unsubscribe function.
   */
  watch(path: string, listener: (event: WatchEvent) => void): () => void;
  /**
   * Calls the listener once, with the exit reason, when the current incarnation at `path` exits
   * (OTP's `monitor`). The reason is `noproc` if nothing is running there. Returns a function that
   * cancels the monitor.
   */
  monitor(path: string, listener: (event: DownEvent) => void): () => void;
  onReport(listener: (report: SupervisorReport) => void): () => void;
  /**
   * Sends the observer the current tree, and then every start, stop, event, transition, timer and
   * dead letter. Returns an unsubscribe function. The observer runs asynchronously. If it falls
   * behind, it is told how much it missed. If it throws, it is removed and the error is reported
   * once. Without observers, inspection costs one comparison.
   */
  inspect(observer: (seen: TreeInspection) => void, options?: InspectOptions): () => void;
  readonly deadLetters: DeadLettersView;
  describe(): TreeNode;
}
