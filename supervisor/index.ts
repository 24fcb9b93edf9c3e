/**
 * OTP supervision for any XState actor.
 *
 * @module supervisor
 */
export {
  childSpec,
  type AnyChildSpec,
  type AutoShutdown,
  type Backoff,
  type BoundedMailbox,
  type ChildSpec,
  type ChildSpecFor,
  type InputScope,
  type KeyedOptions,
  type MailboxOnRestart,
  type Overflow,
  type Placement,
  type RestartType,
  type Shutdown,
  type Strategy,
  type SupervisorSpec,
  type TemplateChild,
  type TreeSpec,
  type TypedChildSpec,
} from './child-spec.ts';
export type * from './keyed/keyed.types.ts';
export type { ChildStatus } from './child.ts';
export type { AnswerTo, Asked, AskOptions, ReplyTo } from './delivery/asks.ts';
export type { MailboxInfo } from './delivery/mailbox.ts';
export { keyed, type KeyedSpec } from './keyed/keyed-spec.ts';
export { reply } from './reply.ts';
export type { DeadLetter, DeadLetterReason, DeadLettersView } from './delivery/dead-letters.ts';
export { stateText, type TreeNode } from './describe.ts';
export type { DurableReceipt, SendDurably } from './durable/acknowledgements.ts';
export { JOURNAL_ERRORS, journalError } from './durable/errors.ts';
export {
  EVENT_IDS_MAX,
  QUARANTINED_MAX,
  type Journal,
  type JournalEntry,
  type JournalLetter,
  type JournalWrite,
  type QuarantinedRecord,
} from './durable/journal.ts';
export { restoreState } from './durable/record.ts';
export type { Durability, Past, ResumeOptions } from './durable/resume-options.ts';
export { SUPERVISOR_ERRORS } from './errors.ts';
export type { ExitReason, ExitReasonJson } from './exit-reason.ts';
export type * from './inspection/inspection.types.ts';
export { shownByThread } from './threads/shown.ts';
export {
  threadLogic,
  type MirrorOf,
  type ThreadLimits,
  type ThreadLogic,
  type ThreadLogicOptions,
} from './threads/thread-logic.ts';
export type { Renamed } from './durable/releases/renamed.ts';
export type { DownEvent, WatchEvent } from './watchers.ts';
export type {
  ChangeResult,
  ChangedChild,
  ChangedFlags,
  ChildCounts,
  ChildInfo,
  ChildStarted,
  DeleteChildResult,
  Refused,
  RestartChildResult,
  StartChildResult,
  SupervisorInfo,
  TerminateChildResult,
} from './operations.ts';
export type {
  AsyncAttribution,
  AsyncScope,
  Defer,
  Logger,
  LogLine,
  ThreadFact,
  ThreadLink,
  ThreadOrder,
  Threads,
  ThreadSnapshot,
  Tracer,
  TreeOptions,
} from './ports.ts';
export { lineOf } from './reports.ts';
export type { LastError, SupervisorReport, SupervisorReportType } from './reports.ts';
export type { SupervisorSnapshot, SupervisorStatus } from './supervisor.ts';
export { supervisorMachine, type SupervisorEvent } from './supervisor.machine.ts';
export { createTree } from './create-tree.ts';
export { dynamicPath, treeSpec } from './tree.ts';
export type { SupervisorHandle, Tree } from './tree.types.ts';
export type {
  CheckedSpec,
  DynamicPath,
  EventAt,
  PathOf,
  SnapshotAt,
  SupervisorPathOf,
  TreeOf,
  TypedTree,
  WorkerPathOf,
} from './typed-tree.types.ts';
