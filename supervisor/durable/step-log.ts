/** How a durable actor reports its steps to an event log and a state timer. Only keyed actors have them. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import type { Journal, JournalLetter, JournalWrite } from './journal.ts';
import type { Split } from './parts.ts';
import type { DurableRecord, StateTimes } from './record.ts';
import type { StateNode } from './releases/chart.ts';
import type { Splitter } from './splitter.ts';
import type { Undo } from './undo.ts';

export interface StepLog {
  /** Returns the entries for a new incarnation. `record` is the one from which it has resumed. */
  started(top: Cell, record: string | null | undefined): string[];
  /** Called before each step of a turn. `source` is the sender, if it is inside the actor. */
  before(cell: Cell, source: Cell | 'timer' | undefined, event: EventObject): void;
  /** Returns the turn's entries. It has other work if it has requested an effect, entered a state or changed a timer. */
  after(messages: readonly JournalLetter[], hasOtherWork: boolean): string[];
}

/** A transition that XState has selected. */
export interface Taken {
  readonly source: StateNode;
  readonly target: readonly StateNode[] | undefined;
  readonly reenter: boolean;
}

export interface StateTimer {
  /** Called for each incarnation. A fresh one has no records. */
  begin(records?: Readonly<Record<'stored' | 'fitted', DurableRecord>>): void;
  /** Called after each microstep of one of the actor's machines. */
  stepped(cell: Cell, snapshot: AnyMachineSnapshot, transitions: readonly Taken[]): void;
  childStarted(cell: Cell): void;
  childStopped(cell: Cell): void;
  /** Returns the times for a record with this snapshot. The result is the same object until a time changes. */
  timesOf(snapshot: unknown, nowMs: number): StateTimes;
}

/** What the built-in journals can do beyond the public port. */
export interface LoggingJournal extends Journal {
  /** Set if the journal stores the `split` of a write instead of its `record`. */
  readonly createSplitter?: (() => Splitter) | undefined;
  /** Deletes what a removed actor has left: its dead letters, event IDs, quarantined records and bytes. */
  erase?(path: string): void;
  logFor?(path: string): StepLog | undefined;
  stateTimerFor?(path: string, undo: Undo): StateTimer | undefined;
}

export interface LoggedWrite extends JournalWrite {
  readonly log?: readonly string[] | undefined;
  readonly split?: Split | undefined;
}
