/** A recorded flow. It is plain JSON, and holds names, counts and error codes but no keys or message bodies. */
import type { StateValue } from 'xstate';

export type FlowKind = 'deployment' | 'certificate' | 'recovery' | 'sync' | 'publish' | 'request';

/** In an update, blue is the old version's instance, and green is the new version's. */
type Colour = 'blue' | 'green';

export type FlowOutcome = 'running' | 'succeeded' | 'failed' | 'refused' | 'superseded';

/** One lane of the sequence diagram. */
export interface FlowParticipant {
  readonly id: string;
  readonly name: string;
  /** Neighbouring participants with the same group are drawn in one box, such as the parts of one Coordinator. */
  readonly group?: string;
  readonly colour?: Colour;
}

/** The state that an actor was in when a step was recorded. */
export interface FlowState {
  readonly path: string;
  /** The machine's name in `mesh machine ls`. */
  readonly machine: string;
  readonly value: StateValue;
}

/** One arrow of the sequence diagram. */
export interface FlowStep {
  /** Counts up from 1. A gap means that steps were dropped from a very long flow. */
  readonly seq: number;
  /** Milliseconds since the epoch. */
  readonly atMs: number;
  /** Participant ids. They are equal if a participant works on its own. */
  readonly from: string;
  readonly to: string;
  readonly name: string;
  readonly detail?: string;
  readonly isReply?: true;
  readonly isFailure?: true;
  /** The step happened in another process. This process saw its result, such as a stored package or a signed reply. */
  readonly isInferred?: true;
  /** The instance that the step is about. */
  readonly colour?: Colour;
  /** The actors that handled the step. */
  readonly states: readonly FlowState[];
}

export interface FlowSummary {
  /** Counts up from 1 within a process. */
  readonly id: number;
  readonly kind: FlowKind;
  readonly title: string;
  readonly outcome: FlowOutcome;
  /** The error code of a flow that failed or was refused. */
  readonly code?: string;
  /** Milliseconds since the epoch. */
  readonly startedAtMs: number;
  readonly updatedAtMs: number;
  /** Includes dropped steps. */
  readonly stepCount: number;
}

/** One published package, deployment, sample of requests, certificate request, Coordinator recovery or gossip sync. */
export interface Flow extends FlowSummary {
  readonly participants: readonly FlowParticipant[];
  readonly steps: readonly FlowStep[];
}
