import type { AnyMachineSnapshot, EventObject } from 'xstate';
import type { VirtualClock } from '../../support/virtual-clock.ts';

/** A running program, either under `createActor` or in a tree. */
export interface Subject extends AsyncDisposable {
  /** A new process has a new clock. */
  readonly clock: VirtualClock;
  /** The events that the top machine has emitted since they were last taken. */
  readonly emitted: string[];
  readonly warnings: readonly string[];
  /** The first error that reached the top machine or its supervisor. */
  readonly failure: string | undefined;
  start(): Promise<void>;
  send(event: EventObject): void;
  read(): Promise<AnyMachineSnapshot | undefined>;
  /** Runs between two steps of the script. */
  afterStep?(stepNumber: number): Promise<void>;
}
