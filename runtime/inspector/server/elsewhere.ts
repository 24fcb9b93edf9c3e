/** Forwards requests with `?machine=NAME` to that server's inspector. */
import { randomBytes } from 'node:crypto';
import { WebSocket } from 'ws';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { inspectError } from '../errors.ts';
import { protocolsOf } from '../ui/session-protocols.ts';
import type { Json } from '../ui/wire.types.ts';
import type { Answer } from './answers.ts';
import type { Question } from './link.types.ts';
import { write } from './websocket-router.ts';

/** Longer than the remote inspector's own timeout for its runtime. */
const TIMEOUT_MS = 20_000;
/** A server that loses power does not close its connections, so a missed ping closes them. */
const PING_MS = 5_000;
/** The most browser messages queued until the remote connection opens. */
const WAITING_MAX = 16;

interface Entry {
  readonly origin: string;
  readonly session: string;
}

export class Elsewhere {
  readonly #ask: (question: Question) => Promise<Answer>;
  /**
   * Sessions by server. A failed one is dropped, because the remote inspector may have restarted.
   */
  readonly #entries = new Map<string, Promise<Entry>>();

  constructor(ask: (question: Question) => Promise<Answer>) {
    this.#ask = ask;
  }

  /** Forwards a request without a body. */
  async get(machine: string, path: string, method = 'GET'): Promise<Response> {
    try {
      const { origin, session } = await this.#enter(machine);
      const answer = await fetch(`${origin}${path}`, { ...optionsWith(session), method });
      if (answer.status === 401) throw new Error('The remote inspector was restarted.');
      const headers = { 'Content-Type': answer.headers.get('content-type') ?? '' };
      return new Response(await answer.arrayBuffer(), { status: answer.status, headers });
    } catch (cause) {
      this.#entries.delete(machine);
      const found = errorMessage(cause);
      const message = `The request to ${machine} for ${path} failed: ${found}`;
      throw inspectError('MESH_ERR_INSPECT_FAILED', message, { cause });
    }
  }

  /**
   * Bridges a browser's WebSocket to the remote inspector. If either side closes, so does the
   * other, and the browser reconnects.
   */
  join(machine: string, page: WebSocket): void {
    const waiting: string[] = [];
    let other: WebSocket | undefined;
    page.on('message', (data: Buffer) => {
      if (other?.readyState === WebSocket.OPEN) write(other, data.toString());
      else if (waiting.push(data.toString()) > WAITING_MAX) page.terminate();
    });
    page.on('error', () => page.terminate());
    page.on('close', () => other?.terminate());
    const fail = (): void => {
      if (page.readyState === WebSocket.OPEN) this.#entries.delete(machine);
      page.terminate();
    };
    this.#enter(machine).then(({ origin, session }) => {
      if (page.readyState !== WebSocket.OPEN) return;
      const options = { handshakeTimeout: TIMEOUT_MS };
      const socket = (other = new WebSocket(`${origin}/live`, protocolsOf(session), options));
      socket.on('message', (data: Buffer) => write(page, data.toString()));
      socket.on('error', fail).on('close', fail);
      socket.on('open', () => {
        for (const text of waiting) write(socket, text);
        endWhenSilent(socket);
      });
    }, fail);
  }

  #enter(machine: string): Promise<Entry> {
    const entry = this.#entries.get(machine) ?? this.#open(machine);
    this.#entries.set(machine, entry);
    entry.catch(() => this.#entries.delete(machine));
    return entry;
  }

  async #open(machine: string): Promise<Entry> {
    const answer = await this.#ask({ what: 'inspector', machine });
    if (answer.type === 'error') throw new Error(answer.error.message);
    const url: Json | undefined = answer.type === 'body' ? answer.body : undefined;
    if (typeof url !== 'string') throw new Error('The server has no inspector.');
    const { origin, searchParams } = new URL(url);
    const session = randomBytes(32).toString('hex');
    const request = { ...optionsWith(session), method: 'POST', body: searchParams.get('token') };
    const { ok, status } = await fetch(`${origin}/api/session`, request);
    if (!ok) throw new Error(`The remote inspector responded with status ${status}.`);
    return { origin, session };
  }
}

const optionsWith = (session: string): RequestInit => ({
  headers: { Authorization: `Bearer ${session}` },
  signal: AbortSignal.timeout(TIMEOUT_MS),
});

function endWhenSilent(socket: WebSocket): void {
  let isAnswered = true;
  const timer = setInterval(() => {
    if (!isAnswered) return socket.terminate();
    isAnswered = false;
    socket.ping();
  }, PING_MS);
  socket.on('pong', () => (isAnswered = true));
  socket.on('close', () => clearInterval(timer));
}
