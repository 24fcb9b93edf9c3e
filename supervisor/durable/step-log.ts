/** How a durable actor reports its steps to an event log. Only keyed actors have one. */
import type { EventObject } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import type { Journal, JournalWrite } from './journal.ts';

export interface StepLog {
  /** Returns the entries for a new incarnation. `record` is the one from which it has resumed. */
  started(top: Cell, record: string | null | undefined): string[];
  /** Called before each step of a turn. `source` is the sender, if it is inside the actor. */
  before(cell: Cell, source: Cell | 'timer' | undefined, event: EventObject): void;
  /** Returns the turn's entries. `outputs` is the number of its messages and effects. */
  after(outputs: number): string[];
}

export interface LoggingJournal extends Journal {
  logFor?(path: string): StepLog | undefined;
}

export interface LoggedWrite extends JournalWrite {
  readonly log?: readonly string[] | undefined;
}
