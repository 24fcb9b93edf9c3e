/** The events that the machines send to each other. Each goes straight to its recipient. */
import type { ActorRef, EventObject, Snapshot } from 'xstate';
import type { ToolCall, ToolEntry } from './transcript.ts';

/** A ref can be stored in a context or an event, and stays valid across restarts. */
export type Ref<Event extends EventObject> = ActorRef<Snapshot<unknown>, Event>;

/** To a run, from the machines and calls below it. */
export type Progress =
  | { type: 'reply.streamed'; text: string; attempt: number; problem?: string }
  | { type: 'reply.finished'; text: string; tokens: number }
  | { type: 'approval.requested'; call: ToolCall; from: Ref<Decision> }
  | { type: 'tool.started'; call: ToolCall }
  | { type: 'tool.finished'; entry: ToolEntry };

/** A run's answer to `approval.requested`. */
export type Decision = { type: 'approval.granted' } | { type: 'approval.denied' };

export interface RunSummary {
  id: string;
  title: string;
  status: 'working' | 'waiting' | 'idle';
}

/** To an account, from its runs. */
export type AccountEvent =
  | { type: 'reserve'; runId: string; turn: number; from: Ref<Reservation> }
  | { type: 'settle'; runId: string; spent: number }
  | { type: 'run.changed'; run: RunSummary };

/** An account's answer to `reserve`. The allowance is 0 if no tokens are left. */
export type Reservation = { type: 'budget.reserved'; turn: number; allowance: number };
