/**
 * Detects whether an app discards an unread request body before it parses the next request. An app
 * that does not would treat the leftover as the next client's request, so its connections are not
 * reused after an upload.
 */
import { connect } from 'node:net';
import type { EdgeContext } from '../edge-context.ts';
import type { TargetState } from '../routing-table.ts';
import { BodyReader } from '../wire/body.ts';
import { HeadParser, isRefusal } from '../wire/head-parser.ts';
import { readResponseHead } from '../wire/response-head.ts';

/** No app serves this path, so none reads the body of a request for it. */
const PATH = '/.well-known/mycelium-mesh';
const HIDDEN = `GET ${PATH} HTTP/1.1\r\nHost: localhost\r\n\r\n`.repeat(3);
const PROBE_METHODS = ['GET', 'OPTIONS', 'GET'] as const;
const RESPONSE_BYTES_MAX = 1024 * 1024;
const NOTHING = { span: (): void => {} };

/**
 * Returns true only once the app has passed a probe, which starts on the first call. The probe
 * sends a few harmless requests with other requests hidden in their bodies. The hidden requests
 * must get no response.
 */
export function skipsUnreadBodies(context: EdgeContext, state: TargetState): boolean {
  if (state.skipsUnreadBodies === null) {
    const { tls, machine: server, protocol } = state.target;
    const isPlain = tls === undefined && server === undefined && protocol === undefined;
    state.skipsUnreadBodies = false;
    if (isPlain) probe(context, state, () => (state.skipsUnreadBodies = true));
  }
  return state.skipsUnreadBodies;
}

function probe({ clock, limits }: EdgeContext, state: TargetState, onProved: () => void): void {
  const responses = new ProbeResponses(limits);
  const { host, port, socket: path } = state.target;
  const start = (method: string): string => `${method} ${PATH} HTTP/1.1\r\nHost: localhost\r\n`;
  const length = HIDDEN.length;
  const socket = connect(path === undefined ? { host, port } : { path }, () =>
    socket.write(
      `${start(PROBE_METHODS[0])}Content-Length: ${length}\r\n\r\n${HIDDEN}` +
        `${start(PROBE_METHODS[1])}Transfer-Encoding: chunked\r\n\r\n${length.toString(16)}\r\n${HIDDEN}\r\n0\r\n\r\n` +
        `${start(PROBE_METHODS[2])}Connection: close\r\n\r\n`,
    ),
  );
  const timer = clock.setTimeout(() => socket.destroy(), limits.connectTimeoutMs);
  socket
    .on('data', (bytes: Buffer) => {
      if (!responses.read(bytes)) socket.destroy();
    })
    .on('end', () => {
      if (responses.areAsExpected) onProved();
    })
    // After an error, the probe simply does not pass.
    .on('error', () => {})
    .on('close', () => clock.clearTimeout(timer));
}

/** Checks that the probe gets exactly one response per request. */
class ProbeResponses {
  readonly #parser: HeadParser;
  readonly #body = new BodyReader();
  readonly #statuses: number[] = [];
  #bytes = 0;

  constructor(limits: EdgeContext['limits']) {
    this.#parser = new HeadParser('response', limits);
  }

  get areAsExpected(): boolean {
    const [first, , last] = this.#statuses;
    return this.#statuses.length === PROBE_METHODS.length && this.#body.done && first === last;
  }

  /** Returns false as soon as the responses are not as expected. */
  read(bytes: Buffer): boolean {
    this.#bytes += bytes.length;
    let at = 0;
    while (at < bytes.length) {
      if (!this.#body.done) at = this.#body.feed(bytes, at, bytes.length, NOTHING);
      else {
        at = this.#parser.push(bytes, at, bytes.length);
        if (this.#parser.refused !== null) return false;
        if (this.#parser.text !== null && !this.#begin(this.#parser.text)) return false;
      }
      if (this.#body.failed !== null) return false;
    }
    return this.#bytes <= RESPONSE_BYTES_MAX;
  }

  #begin(text: string): boolean {
    const method = PROBE_METHODS[this.#statuses.length];
    if (method === undefined) return false;
    const head = readResponseHead(text, this.#parser.marks, { method, upgrade: false });
    this.#parser.reset();
    if (isRefusal(head)) return false;
    const isLast = this.#statuses.push(head.status) === PROBE_METHODS.length;
    this.#body.begin(head.framing, head.contentLength);
    return head.framing !== 'untilClose' && (isLast || head.reusable);
  }
}
