/** Authenticates WebSocket upgrades and routes them by path. */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { WebSocketServer, type WebSocket } from 'ws';
import { requestUrl } from '../../../system/untrusted-input.ts';
import { LIVE_PROTOCOL } from '../ui/session-protocols.ts';
import type { Authenticator } from './authenticator.ts';
import type { AuthenticatedUser } from './user.ts';

/**
 * Limits on open WebSockets. Administrators are counted separately, so that limited users cannot
 * lock them out. Each administrator's socket receives a copy of every actor update.
 */
const SOCKETS_MAX = { administrators: 64, limitedUsers: 256, oneLimitedUser: 16 };
/** Messages from the UI are small. */
const FRAME_BYTES_MAX = 65_536;

/** The handler for one path's WebSockets. */
export interface WebSocketRoute {
  /** Returns whether the URL itself authorizes the connection without a session. Default false. */
  readonly allows?: (url: URL) => boolean;
  /**
   * Returns the handler for a URL, or undefined if there is none. `user` is undefined if
   * `allows` authorized the URL.
   */
  readonly find: (
    url: URL,
    user: AuthenticatedUser | undefined,
  ) => ((socket: WebSocket) => void) | undefined;
}

export interface WebSocketRouterOptions {
  readonly authenticator: Authenticator;
  /** Keyed by path. */
  readonly routes: Readonly<Record<string, WebSocketRoute>>;
}

export class WebSocketRouter {
  readonly #options: WebSocketRouterOptions;
  readonly #server = new WebSocketServer({
    noServer: true,
    maxPayload: FRAME_BYTES_MAX,
    // The other offered subprotocol contains the session id, which must not be echoed.
    handleProtocols: (offered) => offered.has(LIVE_PROTOCOL) && LIVE_PROTOCOL,
  });
  /** The open sockets of limited users, with each user's name. */
  readonly #limited = new Map<WebSocket, string | undefined>();

  constructor(options: WebSocketRouterOptions) {
    this.#options = options;
  }

  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const found = this.#find(request);
    if (typeof found !== 'string') {
      this.#server.handleUpgrade(request, socket, head, found);
      return;
    }
    // Node removes its own error listener from an upgraded socket.
    socket.on('error', () => socket.destroy()).once('finish', () => socket.destroy());
    socket.end(`HTTP/1.1 ${found}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
  }

  /** Returns the socket's handler, or the HTTP status that refuses it. */
  #find(request: IncomingMessage): ((socket: WebSocket) => void) | string {
    const { headers } = request;
    const { authenticator, routes } = this.#options;
    if (!authenticator.isOwnHost(headers) || !authenticator.isSameOrigin(headers))
      return '403 Forbidden';
    const url = requestUrl(request);
    if (url === null) return '400 Bad Request';
    const route = routes[url.pathname];
    const user = authenticator.userOf(headers);
    if (user === undefined && route?.allows?.(url) !== true) return '401 Unauthorized';
    const overLimit = this.#overLimit(user);
    if (overLimit !== undefined) return overLimit;
    const found = route?.find(url, user);
    if (found === undefined) return '404 Not Found';
    return (socket) => {
      if (user?.seesAll === false) this.#limited.set(socket, user.name);
      socket.once('close', () => this.#limited.delete(socket));
      user?.trackSocket?.(socket);
      found(socket);
    };
  }

  /** The status that refuses one more socket, if a limit is reached. */
  #overLimit(user: AuthenticatedUser | undefined): string | undefined {
    const names = [...this.#limited.values()];
    const full = '503 Service Unavailable';
    if (user?.seesAll !== false)
      return this.#server.clients.size - names.length >= SOCKETS_MAX.administrators
        ? full
        : undefined;
    if (names.filter((name) => name === user.name).length >= SOCKETS_MAX.oneLimitedUser)
      return '429 Too Many Requests';
    return names.length >= SOCKETS_MAX.limitedUsers ? full : undefined;
  }
}

/** A client that stops reading is disconnected to bound memory. It resumes from its cursor. */
const BUFFERED_BYTES_MAX = 8 * 1024 * 1024;

/** Sends a text frame, or terminates the connection if too much is already buffered. */
export function write(socket: WebSocket, text: string, bytesMax = BUFFERED_BYTES_MAX): void {
  if (socket.bufferedAmount > bytesMax) socket.terminate();
  else socket.send(text);
}

/** Sends a `refused` message. */
export function refuseFrame(socket: WebSocket, code: string, message: string): void {
  write(socket, JSON.stringify({ type: 'refused', code, message }));
}
