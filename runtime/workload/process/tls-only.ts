/** Finds out whether a port that does not answer plain HTTP expects TLS. */
import { connect } from 'node:tls';
import type { ProbeRequest } from '../../../actors/workload/ports/process.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { probeText } from '../../../machines/workload/diagnosis.ts';

export const TLS_ONLY = probeText('tls_only');

/** A starting app is probed many times a second, and may log each handshake. */
const RETRY_MS = 1_000;
const PORTS_MAX = 1_024;

/** Nothing is sent after the handshake, so the certificate does not matter. */
function shakesHands({ host = '127.0.0.1', port, timeoutMs }: ProbeRequest): Promise<boolean> {
  const socket = connect({ host, port, rejectUnauthorized: false });
  const deadline = setTimeout(() => socket.destroy(), timeoutMs);
  return new Promise<boolean>((resolve) => {
    socket.on('secureConnect', () => resolve(true));
    // Only a TLS server sends an alert, for example because it wants a host name.
    socket.on('error', (error) => resolve(/_ALERT_|_UNRECOGNIZED_NAME/.test(codeOf(error) ?? '')));
    socket.on('close', () => resolve(false));
  }).finally(() => {
    clearTimeout(deadline);
    socket.destroy();
  });
}

/** With `isUrgent`, a new port is tested at once. Otherwise it must keep failing for a while. */
export function createTlsCheck(clock: Clock) {
  const results = new Map<number, { readonly atMs: number; readonly isTls: boolean }>();
  return async (request: ProbeRequest, isUrgent: boolean): Promise<boolean> => {
    const last = results.get(request.port);
    const atMs = clock.monotonicNow();
    if (last && atMs - last.atMs < RETRY_MS && (last.isTls || !isUrgent)) return last.isTls;

    const isTls = (isUrgent || last !== undefined) && (await shakesHands(request));
    if (results.size >= PORTS_MAX) results.clear();
    results.set(request.port, { atMs, isTls });
    return isTls;
  };
}
