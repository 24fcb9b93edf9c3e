/**
 * The interfaces through which the edge opens TLS connections to instances. They are implemented
 * elsewhere.
 */
import { Socket, type OnReadOpts } from 'node:net';
import { edgeError } from './errors.ts';
import type { Target } from './routing-table.ts';

/** Opens mutual TLS connections with mesh certificates. */
export interface UpstreamTls {
  /**
   * Starts connecting. The socket emits `secureConnect` once the peer has proved that it belongs to
   * the target's app, and fails otherwise. Returns `undefined` while the edge has no valid
   * certificate.
   */
  connect(target: Target, onread?: OnReadOpts): Socket | undefined;
  /**
   * Whether the socket can carry another request, which requires both certificates to still be
   * valid.
   */
  canReuse(socket: object): boolean;
}

/**
 * The single byte (ASCII NAK) that a server sends in a tunnel if it cannot connect to the instance.
 */
export const NO_LISTENER = 0x15;

/** Opens connections to instances on other servers. */
export interface UpstreamTunnels {
  /** Starts connecting. The socket emits `secureConnect` once writes go to the instance. */
  connect(target: Target, onread: OnReadOpts): Socket;
}

/**
 * Opens a TLS connection or tunnel, or returns a socket that fails immediately. It never falls back
 * to plain text.
 */
export function secureSocketTo(
  { tls, tunnels }: { readonly tls: UpstreamTls | null; readonly tunnels: UpstreamTunnels | null },
  target: Target,
  onread: OnReadOpts,
): Socket {
  const socket =
    target.machine === undefined ? tls?.connect(target, onread) : tunnels?.connect(target, onread);
  if (socket !== undefined) return socket;
  return new Socket().destroy(
    edgeError(
      'MESH_ERR_EDGE_UPSTREAM_IDENTITY',
      `Cannot connect to ${target.instance}: the edge has no valid mesh certificate.`,
    ),
  );
}

/** Whether a connection failed because either side could not authenticate. */
export function isIdentityFault(socket: object, error: Error): boolean {
  const { code = '' } = error as { readonly code?: string };
  if (code === 'MESH_ERR_EDGE_UPSTREAM_IDENTITY' || code.startsWith('ERR_SSL_')) return true;
  return 'authorizationError' in socket && Boolean(socket.authorizationError);
}
