/** Checks at the TCP level whether the host of another server is up. */
import { connect } from 'node:net';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { SERVER_PORT } from './server-identity.ts';

/**
 * The kernel accepts connections however busy the programs are, so a server that takes longer than
 * this is down.
 */
const PROBE_TIMEOUT_MS = 2_000;

/**
 * The idle time before TCP keepalive probes begin. Node sends ten probes, one per second. The first
 * one already fails if the other host has rebooted.
 */
export const KEEPALIVE_MS = 10_000;

/** `refused` means that the mesh is not running there, or that a firewall rejects the connection. */
export type Reachability = 'open' | 'refused' | 'silent';

/** Opens a connection to the port for other servers, and closes it again. Never rejects. */
export function probe(host: string): Promise<Reachability> {
  const socket = connect({ host, port: SERVER_PORT });
  return new Promise<Reachability>((resolve) => {
    socket
      .once('connect', () => resolve('open'))
      .on('error', (error) => resolve(codeOf(error) === 'ECONNREFUSED' ? 'refused' : 'silent'))
      // This process may have been stalled while the response was already waiting.
      .setTimeout(PROBE_TIMEOUT_MS, () => setImmediate(resolve, 'silent'));
  }).finally(() => socket.destroy());
}
