import type { FlowSummary } from '../../../flows/flow.types.ts';

/** The response to `GET /api/flows`. */
export interface FlowsView {
  /** False for a tree that is not a mesh, a Coordinator or a peer. */
  readonly available: boolean;
  /** Oldest first. */
  readonly flows: readonly FlowSummary[];
}
