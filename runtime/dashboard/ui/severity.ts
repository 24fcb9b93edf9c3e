import type { GuardStatus } from '../../../machines/coordinator/stateguard.machine.ts';
import type { Severity } from '../../library/inspector/ui/parts/severity.ts';

/** The severity of each Coordinator state. */
export const STATE_SEVERITIES: Readonly<Record<GuardStatus, Severity>> = {
  ready: 'good',
  empty: 'idle',
  recovering: 'busy',
  stale: 'bad',
  storeUnavailable: 'bad',
};

const RELAY: Readonly<Record<string, Severity>> = {
  reachable: 'good',
  connected: 'good',
  unreachable: 'bad',
  unknown: 'idle',
};

/** Returns the severity of a relay state. Unlisted states are transitional. */
export const relaySeverity = (state: string): Severity => RELAY[state] ?? 'busy';

/** Rates a peer by the outcome of its last sync, or by its state if it has had none. */
export function peerSeverity(state: string, outcome?: string): Severity {
  if (outcome !== undefined) return outcome === 'done' ? 'good' : 'bad';
  return state === 'idle' ? 'idle' : 'busy';
}

/**
 * A certificate is renewed halfway through its lifetime. Renewal is overdue if less than this
 * fraction is left.
 */
const SHARE_LEFT = 0.25;
/** The lifetime as a multiple of the time left at renewal. */
const LIFETIME_FACTOR = 2;

/** Returns whether less than a quarter of the lifetime is left. Both times are RFC 3339. */
export function isNearEnd(renewAt: string | null, notAfter: string, nowMs: number): boolean {
  if (renewAt === null) return false;
  const endMs = Date.parse(notAfter);
  const lifetimeMs = (endMs - Date.parse(renewAt)) * LIFETIME_FACTOR;
  return endMs - nowMs < lifetimeMs * SHARE_LEFT;
}
