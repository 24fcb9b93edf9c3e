import type { InstanceView } from '../../workload/mesh-status.ts';
import { duration } from '../../library/commands/output/format.ts';

/** Formats an instance's certificate for a table cell: `workload/hello, 23h 50m`. */
export function formatIdentity({ identity }: InstanceView, nowMs: number): string {
  if (identity === null) return '-';
  const { spiffeId, state, notAfter } = identity;
  if (spiffeId === null || notAfter === null) return state;
  const name = spiffeId.replace(/^spiffe:\/\/[^/]+\//, '');
  if (state === 'expired') return `${name}, expired`;
  if (identity.served)
    return `${name}, serves an old one, ${formatRemaining(identity.served, nowMs)}`;
  const left = duration(Date.parse(notAfter) - nowMs);
  return state === 'valid' ? `${name}, ${left}` : `${name}, ${left}, ${state}`;
}

/**
 * Formats the remaining validity of an instance's certificate (`23h 50m`), or the reason it has
 * none.
 */
export function formatCertificate({ identity }: InstanceView, nowMs: number): string {
  if (identity === null) return '-';
  const { state, notAfter } = identity;
  if (identity.served) return `${formatRemaining(identity.served, nowMs)} (old)`;
  const isValid = notAfter !== null && state !== 'expired';
  return isValid ? duration(Date.parse(notAfter) - nowMs) : state;
}

function formatRemaining({ notAfter }: { readonly notAfter: string }, nowMs: number): string {
  const leftMs = Date.parse(notAfter) - nowMs;
  return leftMs > 0 ? duration(leftMs) : 'expired';
}

/** Whether any instance has a certificate, so that the table needs a column for it. */
export const hasIdentities = (rows: readonly InstanceView[]): boolean =>
  rows.some(({ identity }) => identity !== null);
