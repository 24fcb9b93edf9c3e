/** One incarnation of a durable actor, from its record to its exit. */
import type { Snapshot } from 'xstate';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Cell, Timer } from '../delivery/cell.ts';
import type { FailureSource } from './failure.ts';
import type { DurableRecord, SavedStep } from './record.ts';
import type { RepeatedWork } from './repeated-work.ts';

/**
 * - `catchingUp`: the actor was restored, and due timers wait for its older stored messages.
 * - `live`: its steps are stored.
 * - `stopping`: its steps lead to its exit, and are not stored.
 * - `ended`: it has exited.
 */
type Phase = 'catchingUp' | 'live' | 'stopping' | 'ended';

/** What an incarnation takes over from its record. */
export interface Resumed extends Pick<DurableRecord, 'history' | 'spawned' | 'readyIn'> {
  readonly text: string;
  readonly failures: number;
  /** The record before and after it was fitted to the machine. */
  readonly records: Readonly<Record<'stored' | 'fitted', DurableRecord>>;
}

export class Life {
  phase: Phase;
  /** Set from the end of the start until the exit. */
  cell: Cell | undefined = undefined;
  /** What has crashed the incarnation. */
  source: FailureSource | undefined = undefined;
  /** Set if a promise has crashed the incarnation with its last attempt. */
  callError: CodedError | undefined = undefined;
  /** Set once the actor only waits for its running promises, before a stop or a move. */
  isLeaving = false;
  /** The error that prevented one of its steps from being written. */
  writeError: CodedError | undefined = undefined;
  /** See `Failure.streak`. Undefined once the incarnation has handled an outside event. */
  streak: number | undefined;
  /** A resumed incarnation's newest record in the journal. Undefined after a failed commit. */
  stored: string | null | undefined;
  /** The state in which this incarnation, or one that it continues, satisfied `ready`. */
  readyIn: DurableRecord['readyIn'];
  /** The first snapshot, if the error of a child has replaced it during the start. */
  passedSnapshot: Snapshot<unknown> | undefined = undefined;
  repeatedWork: RepeatedWork | undefined = undefined;
  /** The callbacks and observables that start after the next commit. Until then, other events wait. */
  startingCallbacks = 0;
  hasCallbacks = false;
  /** The cleanups of stopped callbacks that wait behind other effects. */
  cleanups: Set<() => void> | undefined = undefined;
  readonly isResumed: boolean;
  /** Whether its contexts come straight from the record, so that nothing else can share them. */
  readonly isAsStored: boolean;
  readonly startedAtMs: number;
  readonly history: SavedStep[];
  /** Due timers that are waiting for older stored messages, earliest first. */
  readonly overdue: Pick<Timer, 'dueAtMs' | 'fire'>[] = [];
  /** The descendants that have failed in this turn or during the start, until their parents know. */
  readonly failedChildren: Cell[] = [];

  /** `startedAtMs` is a monotonic time. */
  constructor(startedAtMs: number, resumed?: Resumed) {
    this.phase = resumed ? 'catchingUp' : 'live';
    this.streak = resumed?.failures ?? 0;
    this.stored = resumed?.text;
    this.readyIn = resumed?.readyIn;
    this.isResumed = resumed !== undefined;
    this.isAsStored = resumed !== undefined && resumed.records.stored === resumed.records.fitted;
    this.startedAtMs = startedAtMs;
    this.history = [...(resumed?.history ?? [])];
  }

  get storesSteps(): boolean {
    return this.phase === 'live' || this.phase === 'catchingUp';
  }

  /** Whether a new promise is only stored, and starts in the next incarnation. */
  get postponesPromises(): boolean {
    return this.isLeaving && this.storesSteps;
  }

  addOverdue(timer: Life['overdue'][number]): void {
    const before = this.overdue.findLastIndex(({ dueAtMs }) => dueAtMs <= timer.dueAtMs);
    this.overdue.splice(before + 1, 0, timer);
  }

  /** Fires the deferred timers that were due by this wall-clock time. */
  fireOverdue(untilMs: number): void {
    if (this.overdue.length === 0) return;
    const count = this.overdue.findLastIndex(({ dueAtMs }) => dueAtMs <= untilMs) + 1;
    for (const { fire } of this.overdue.splice(0, count)) fire();
  }
}
