/**
 * Sessions for the local inspector. The browser generates a session id and activates it with a
 * one-time token. The id travels in a header or a WebSocket subprotocol, never in a cookie:
 * browsers send cookies to every port of a host (RFC 6265, section 8.5), so every app on this
 * server would receive it.
 */
import { createHmac, hash, randomBytes } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { SESSION_PROTOCOL } from '../ui/session-protocols.ts';
import { isSameSecret } from '../../../system/untrusted-input.ts';

/** The most sessions kept. Beyond that, the oldest needs a new link. */
const SESSIONS_MAX = 64;
/** At least 32 random bytes in base64url. */
const SESSION = /^[\w-]{43,128}$/;

/** The headers used for authentication, from either Node or Hono. */
export type AccessHeaders = Pick<
  IncomingHttpHeaders,
  'authorization' | 'host' | 'origin' | 'sec-websocket-protocol'
>;

export const newToken = (): string => randomBytes(24).toString('base64url');

/** A secret that works once. */
export class OneTimeToken {
  #token: string | undefined;

  /** Replaces any unused token. */
  issue(token: string): void {
    this.#token = token;
  }

  /** Returns true only for the first use of the correct token. */
  use(token: string): boolean {
    if (this.#token === undefined || !isSameSecret(token, this.#token)) return false;
    this.#token = undefined;
    return true;
  }
}

export class Sessions {
  /** If set, `HMAC-SHA256(followKey, run + id)` in hex opens the session `id`. See `follow.ts`. */
  followKey: string | undefined;
  readonly run = randomBytes(16).toString('hex');
  /** Each tree's unused token. */
  readonly #invitations = new Map<string, string>();
  /** The hashes of the session ids, oldest first. */
  readonly #known: Set<string>;
  readonly #onOpened: (hashes: readonly string[]) => void;

  /** `known` holds the session hashes that a previous process received through `onOpened`. */
  constructor(
    known: readonly string[] = [],
    onOpened: (hashes: readonly string[]) => void = () => undefined,
  ) {
    this.#known = new Set(known.slice(-SESSIONS_MAX));
    this.#onOpened = onOpened;
  }

  /** Lets the first client that presents this token open a session, and revokes the tree's previous token. */
  invite(token: string | undefined, tree = ''): void {
    if (token === undefined) this.#invitations.delete(tree);
    else this.#invitations.set(tree, token);
  }

  #accepts(token: string, session: string): boolean {
    for (const [tree, issued] of this.#invitations)
      if (isSameSecret(token, issued)) return this.#invitations.delete(tree);
    if (this.followKey === undefined) return false;
    const hmac = createHmac('sha256', this.followKey).update(this.run + session);
    return isSameSecret(token, hmac.digest('hex'));
  }

  /**
   * Opens a session. It is idempotent, because a tab that reloads before the response repeats the
   * request.
   */
  open(headers: AccessHeaders, token: string): boolean {
    if (this.isIn(headers)) return true;
    const session = sessionIn(headers);
    if (session === undefined || !SESSION.test(session) || !this.#accepts(token, session))
      return false;
    this.#known.add(hash('sha256', session));
    for (const oldest of this.#known)
      if (this.#known.size > SESSIONS_MAX) this.#known.delete(oldest);
    this.#onOpened([...this.#known]);
    return true;
  }

  /** Returns whether a request or WebSocket upgrade has a valid session. */
  isIn(headers: AccessHeaders): boolean {
    const session = sessionIn(headers);
    return session !== undefined && this.#known.has(hash('sha256', session));
  }
}

/**
 * Reads the session id from `Authorization: Bearer SESSION` (RFC 6750, section 2.1) or a
 * subprotocol.
 */
function sessionIn(headers: AccessHeaders): string | undefined {
  const offered = (headers['sec-websocket-protocol'] ?? '').split(',').map((one) => one.trim());
  const inProtocol = offered.find((one) => one.startsWith(SESSION_PROTOCOL));
  const [, bearer] = /^Bearer (\S+)$/i.exec(headers.authorization ?? '') ?? [];
  return bearer ?? inProtocol?.slice(SESSION_PROTOCOL.length);
}

/** Browsers send an Origin header with every request that makes a change or opens a WebSocket. */
export const isSameOrigin = ({ origin, host }: AccessHeaders): boolean =>
  origin === undefined || origin.replace(/^https?:\/\//, '') === host;
