/**
 * Options for an HTTP agent that drops idle connections before the proxy does, which is after five seconds during an
 * upgrade. Without `timeout`, a request fails with "socket hang up" if it is sent just as the proxy closes the connection.
 */
export const KEEP_ALIVE = { keepAlive: true, timeout: 4_000 };
