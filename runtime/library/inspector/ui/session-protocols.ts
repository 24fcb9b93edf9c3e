/** The subprotocol that the server selects. */
export const LIVE_PROTOCOL = 'mesh.live';
/**
 * The prefix of the subprotocol that carries the session id. Browsers cannot set headers on a
 * WebSocket.
 */
export const SESSION_PROTOCOL = 'mesh.session.';

/** Returns the subprotocols to offer for a session. */
export const protocolsOf = (session: string): string[] => [
  LIVE_PROTOCOL,
  `${SESSION_PROTOCOL}${session}`,
];

/** The response headers of `GET /api/session` with which a page follows a restart. */
export const RUN_HEADER = 'Mesh-Run';
export const FOLLOW_KEY_HEADER = 'Mesh-Follow-Key';
