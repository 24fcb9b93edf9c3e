import type { MetaResponse, MetaRequest } from '../../../machines/gossip/meta-message.schema.ts';
import type { StoredCounts } from '../../../machines/gossip/requester.machine.ts';
import type { SessionOutcome } from '../../../machines/gossip/session-rules.ts';

/** One step of a sync with `peer`, for the inspector's Flows view. */
export type SyncReport = { readonly peer: string } & (
  | { readonly type: 'sending' | 'received'; readonly message: MetaRequest | MetaResponse }
  | { readonly type: 'unsent'; readonly message: MetaRequest | MetaResponse; readonly code: string }
  | { readonly type: 'compared'; readonly missing: number }
  | { readonly type: 'verified'; readonly valid: number; readonly authors: readonly string[] }
  /** `backfilled` counts the quarantined messages that the delivery's keys verified. Absent without keys. */
  | { readonly type: 'stored'; readonly counts: StoredCounts; readonly backfilled?: number }
  | { readonly type: 'closed'; readonly outcome: SessionOutcome }
  /** This peer does not answer, because `peer` has exceeded a limit. */
  | { readonly type: 'refused'; readonly session: string; readonly code: string }
  /** A sync was requested, but `peer` was already queried in this interval. */
  | { readonly type: 'limited'; readonly nextAt: string }
);
