/**
 * Who may look: a page makes up a session and opens it with the one-time token of an invitation. The
 * session is sent as a header, or as a subprotocol of a WebSocket, and never as a cookie: browsers send
 * those to every port of a host (RFC 6265, section 8.5), so each app on this machine would be given it.
 */
import { hash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { SESSION_PROTOCOL } from '../ui/session-protocols.ts';
import { isSameSecret } from '../../system/untrusted-input.ts';

/** Pages that were invited; beyond that the oldest needs another invitation. */
const SESSIONS_MAX = 64;
/** 32 random bytes in base64url, or more. */
const SESSION = /^[\w-]{43,128}$/;

/** The fields that say who asks; Node gives them, and Hono. */
export type AccessHeaders = Pick<
  IncomingHttpHeaders,
  'authorization' | 'host' | 'origin' | 'sec-websocket-protocol'
>;

/** A secret that works once. */
export class OneTimeToken {
  #token: string | undefined;

  /** The one before it, if nobody used it, becomes invalid. */
  issue(token: string): void {
    this.#token = token;
  }

  /** True for the first who brings it. */
  use(token: string): boolean {
    if (this.#token === undefined || !isSameSecret(token, this.#token)) return false;
    this.#token = undefined;
    return true;
  }
}

export class Sessions {
  readonly #invitation = new OneTimeToken();
  /** Their hashes, oldest first. */
  readonly #known: Set<string>;
  readonly #onOpened: (hashes: readonly string[]) => void;

  /** `known`: hashes of sessions that an earlier program opened, as `onOpened` was told them. */
  constructor(
    known: readonly string[] = [],
    onOpened: (hashes: readonly string[]) => void = () => undefined,
  ) {
    this.#known = new Set(known.slice(-SESSIONS_MAX));
    this.#onOpened = onOpened;
  }

  /** Lets the first who brings the token open a session. */
  invite(token: string): void {
    this.#invitation.issue(token);
  }

  /** Idempotent: a page that is reloaded before it has the answer asks again. */
  open(headers: AccessHeaders, token: string): boolean {
    if (this.isIn(headers)) return true;
    const session = sessionIn(headers);
    if (session === undefined || !SESSION.test(session) || !this.#invitation.use(token))
      return false;
    this.#known.add(hash('sha256', session));
    for (const oldest of this.#known)
      if (this.#known.size > SESSIONS_MAX) this.#known.delete(oldest);
    this.#onOpened([...this.#known]);
    return true;
  }

  /** Whether a request, or the upgrade to a WebSocket, brings a session that is open. */
  isIn(headers: AccessHeaders): boolean {
    const session = sessionIn(headers);
    return session !== undefined && this.#known.has(hash('sha256', session));
  }
}

/** From `Authorization: Bearer SESSION` (RFC 6750, section 2.1), or from a subprotocol. */
function sessionIn(headers: AccessHeaders): string | undefined {
  const offered = (headers['sec-websocket-protocol'] ?? '').split(',').map((one) => one.trim());
  const inProtocol = offered.find((one) => one.startsWith(SESSION_PROTOCOL));
  const [, bearer] = /^Bearer (\S+)$/i.exec(headers.authorization ?? '') ?? [];
  return bearer ?? inProtocol?.slice(SESSION_PROTOCOL.length);
}

/** A browser sends the Origin of a page that changes something or opens a WebSocket. */
export const isSameOrigin = ({ origin, host }: AccessHeaders): boolean =>
  origin === undefined || origin.replace(/^https?:\/\//, '') === host;
