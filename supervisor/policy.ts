/**
 * The interface through which durable and keyed actors change supervision. `durable/policy.ts` and
 * `keyed/policy.ts` implement it. Supervision is complete without a policy, so a reader can skip
 * every `policy?.` call.
 */
import type { EventObject } from 'xstate';
import type { Child } from './child.ts';
import type { AnyChildSpec } from './child-spec.ts';
import type { Cell } from './delivery/cell.ts';
import type { ExitReason } from './exit-reason.ts';
import type { ReplyToStart, StartResult } from './operations.ts';
import type { Supervisor } from './supervisor.ts';

/** How a child leaves its supervisor: after an exit, by `deleteChild`, or after a failed `startChild`. */
export type Removal = 'removed' | 'deleted' | 'not_started';
export type ChildChange = 'ready' | 'finished' | 'stopped' | Removal;

/** With `taken_over`, the policy deals with the child, and the supervisor does not restart it. */
export type RestartTerms = { readonly minDelayMs: number } | 'taken_over';
export type Admission = 'admit' | 'refuse' | 'default';
/** With `later`, the policy calls `continueStop`. Only `default` sends the stop command. */
export type StopTiming = 'now' | 'later' | 'default';

/** A hook that returns false, undefined or `default` leaves its step to plain supervision. */
export interface Policy {
  /** Adds the children of an earlier run to a starting supervisor, and returns those to start. */
  restore(supervisor: Supervisor): readonly Child[];
  /** Whether the child finished in an earlier run, and must not start again. */
  hasFinished(child: Child): boolean;
  /** Whether the supervisor continues to start without waiting for this child to become ready. */
  startsInBackground(child: Child): boolean;
  /** Called before each start. It may create the incarnation itself. */
  launch(child: Child): Cell | undefined;
  /** Whether the new incarnation is ready at once, although `ready` has returned false. */
  skipsReady(child: Child, cell: Cell): boolean;
  /** Whether the child counts as ready after `startTimeoutMs`, instead of failing. */
  toleratesStartTimeout(child: Child, cell: Cell): boolean;
  /** Returns true if it has handled the failure. */
  startFailed(child: Child, reason: ExitReason, cause: unknown): boolean;
  beforeStop(child: Child, cell: Cell): StopTiming;
  /** Called when an actor finishes. Returns true if the policy will call `childExited` later. */
  defersExit(child: Child, cell: Cell, reason: ExitReason): boolean;
  exited(child: Child, reason: ExitReason): void;
  /** Whether the child restarts regardless of its restart type. */
  forcesRestart(child: Child, reason: ExitReason): boolean;
  beforeRestart(child: Child, reason: ExitReason): RestartTerms;
  /** Decides in place of the supervisor's intensity limit. */
  admitRestart(child: Child, reason: ExitReason): Admission;
  childChanged(child: Child, change: ChildChange): void;
  flagsChanged(supervisor: Supervisor): void;
  /** Called for an event that the child will not handle. Returns true if the policy resends it. */
  unhandled(child: Child, event: EventObject, why: 'unread' | 'dropped'): boolean;

  // The remaining hooks serve `operations.ts`.
  /** Throws for an invalid spec of a child of the supervisor at `parent`. */
  check(spec: AnyChildSpec, parent: string): void;
  /** Whether a generated ID must be skipped. */
  isReserved(supervisor: Supervisor, id: string): boolean;
  /** Returns true if `startChild` refers to a restored child. The policy then replies. */
  claim(supervisor: Supervisor, id: string, spec: AnyChildSpec, reply: ReplyToStart): boolean;
  /** Returns true if the policy sends the result of `startChild` or `restartChild` itself. */
  confirmStart(child: Child, result: StartResult, isNew: boolean, reply: ReplyToStart): boolean;
  /** Returns true if it has switched a running child to its new logic. */
  reload(child: Child): boolean;
}
