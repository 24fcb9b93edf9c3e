/** How a durable actor reports its steps to an event log. Only keyed actors have one. */
import type { EventObject } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import type { Journal, JournalWrite } from './journal.ts';
import type { Split } from './parts.ts';
import type { Splitter } from './splitter.ts';

export interface StepLog {
  /** Returns the entries for a new incarnation. `record` is the one from which it has resumed. */
  started(top: Cell, record: string | null | undefined): string[];
  /** Called before each step of a turn. `source` is the sender, if it is inside the actor. */
  before(cell: Cell, source: Cell | 'timer' | undefined, event: EventObject): void;
  /** Returns the turn's entries. `outputs` is the number of its messages and effects. */
  after(outputs: number): string[];
}

/** What the built-in journals can do beyond the public port. */
export interface LoggingJournal extends Journal {
  /** Set if the journal stores the `split` of a write instead of its `record`. */
  readonly createSplitter?: (() => Splitter) | undefined;
  logFor?(path: string): StepLog | undefined;
}

export interface LoggedWrite extends JournalWrite {
  readonly log?: readonly string[] | undefined;
  readonly split?: Split | undefined;
}
