import type { AnyMachineSnapshot, EventObject } from 'xstate';
import type { VirtualClock } from '../../support/virtual-clock.ts';
import type { LoadedProgram } from './library.ts';

/** A running program, either under `createActor` or in a tree. */
export interface Subject extends AsyncDisposable {
  readonly program: LoadedProgram;
  /** A new process has a new clock. */
  readonly clock: VirtualClock;
  /** The events that the top machine has emitted since they were last taken. */
  readonly emitted: string[];
  /** The replies to `ask` since they were last taken. */
  readonly replies: string[];
  readonly warnings: readonly string[];
  /** The first error that reached the top machine or its supervisor. */
  readonly failure: string | undefined;
  /** Whether the top machine has ever satisfied `isReady`. */
  readonly hasBeenReady: boolean;
  /** Whether XState has left an actor running after its parent has ended. */
  readonly hasOrphans?: boolean;
  start(): Promise<void>;
  send(event: EventObject): void;
  ask(event: EventObject): void;
  read(path: string): Promise<AnyMachineSnapshot | undefined>;
  /** Sends the event whose transition throws after its other actions, and waits for the recovery. */
  crash(): Promise<void>;
  /** Shuts the actors down gracefully. */
  stop(): Promise<void>;
  /** Kills the process at a write of the current step. */
  killAt?(moment: number): void;
  /** Waits for the database, and replaces a killed process. */
  catchUp?(): Promise<void>;
  /** Runs between two steps of the script. */
  afterStep?(stepNumber: number): Promise<void>;
}
