/** Forwards requests with `?machine=NAME` to that server's inspector. */
import { randomBytes } from 'node:crypto';
import { WebSocket } from 'ws';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { inspectError } from '../../library/inspector/errors.ts';
import { protocolsOf } from '../../library/inspector/ui/session-protocols.ts';
import type { Json } from '../../library/inspector/ui/wire.types.ts';
import type { Reply } from '../../library/inspector/server/replies.ts';
import { write } from '../../library/inspector/server/websocket-router.ts';
import type { DashboardRequest } from './requests.types.ts';

/** Longer than the remote inspector's own timeout for its runtime. */
const TIMEOUT_MS = 20_000;
/** A server that loses power does not close its connections, so a missed ping closes them. */
const PING_MS = 5_000;
/** The most browser messages queued until the remote connection opens. */
const WAITING_MAX = 16;

interface RemoteSession {
  readonly origin: string;
  readonly session: string;
}

export class RemoteInspectors {
  readonly #ask: (request: DashboardRequest) => Promise<Reply>;
  /**
   * Sessions by server. A failed one is dropped, because the remote inspector may have restarted.
   */
  readonly #sessions = new Map<string, Promise<RemoteSession>>();

  constructor(ask: (request: DashboardRequest) => Promise<Reply>) {
    this.#ask = ask;
  }

  /** Forwards a request without a body. */
  async get(server: string, path: string, method = 'GET'): Promise<Response> {
    try {
      const { origin, session } = await this.#sessionFor(server);
      const response = await fetch(`${origin}${path}`, { ...optionsWith(session), method });
      if (response.status === 401) throw new Error('The remote inspector was restarted.');
      const headers = { 'Content-Type': response.headers.get('content-type') ?? '' };
      return new Response(await response.arrayBuffer(), { status: response.status, headers });
    } catch (cause) {
      this.#sessions.delete(server);
      const found = errorMessage(cause);
      const message = `The request to ${server} for ${path} failed: ${found}`;
      throw inspectError('MESH_ERR_INSPECT_FAILED', message, { cause });
    }
  }

  /**
   * Bridges a browser's WebSocket to the remote inspector. If either side closes, so does the
   * other, and the browser reconnects.
   */
  join(server: string, browser: WebSocket): void {
    const waiting: string[] = [];
    let remote: WebSocket | undefined;
    browser.on('message', (data: Buffer) => {
      if (remote?.readyState === WebSocket.OPEN) write(remote, data.toString());
      else if (waiting.push(data.toString()) > WAITING_MAX) browser.terminate();
    });
    browser.on('error', () => browser.terminate());
    browser.on('close', () => remote?.terminate());
    const fail = (): void => {
      if (browser.readyState === WebSocket.OPEN) this.#sessions.delete(server);
      browser.terminate();
    };
    this.#sessionFor(server).then(({ origin, session }) => {
      if (browser.readyState !== WebSocket.OPEN) return;
      const options = { handshakeTimeout: TIMEOUT_MS };
      const socket = (remote = new WebSocket(`${origin}/live`, protocolsOf(session), options));
      socket.on('message', (data: Buffer) => write(browser, data.toString()));
      socket.on('error', fail).on('close', fail);
      socket.on('open', () => {
        for (const text of waiting) write(socket, text);
        closeWhenUnreachable(socket);
      });
    }, fail);
  }

  #sessionFor(server: string): Promise<RemoteSession> {
    const remote = this.#sessions.get(server) ?? this.#open(server);
    this.#sessions.set(server, remote);
    remote.catch(() => this.#sessions.delete(server));
    return remote;
  }

  async #open(server: string): Promise<RemoteSession> {
    const reply = await this.#ask({ what: 'inspector', machine: server });
    if (reply.type === 'error') throw new Error(reply.error.message);
    const url: Json | undefined = reply.type === 'body' ? reply.body : undefined;
    if (typeof url !== 'string') throw new Error('The server has no inspector.');
    const { origin, searchParams } = new URL(url);
    const session = randomBytes(32).toString('hex');
    const init = { ...optionsWith(session), method: 'POST', body: searchParams.get('token') };
    const { ok, status } = await fetch(`${origin}/api/session`, init);
    if (!ok) throw new Error(`The remote inspector responded with status ${status}.`);
    return { origin, session };
  }
}

const optionsWith = (session: string): RequestInit => ({
  headers: { Authorization: `Bearer ${session}` },
  signal: AbortSignal.timeout(TIMEOUT_MS),
});

function closeWhenUnreachable(socket: WebSocket): void {
  let hasPonged = true;
  const timer = setInterval(() => {
    if (!hasPonged) return socket.terminate();
    hasPonged = false;
    socket.ping();
  }, PING_MS);
  socket.on('pong', () => (hasPonged = true));
  socket.on('close', () => clearInterval(timer));
}
