/** Authentication for the inspector, the dashboard and the feed. */
import type { Hono } from 'hono';
import { isAllowedHost } from '../../../system/allowed-hosts.ts';
import { FOLLOW_KEY_HEADER, RUN_HEADER } from '../ui/session-protocols.ts';
import { type Env, refuse } from './replies.ts';
import { type Sessions, isSameOrigin } from './sessions.ts';
import type { AuthHeaders, AuthenticatedUser } from './user.ts';
import type { CodedError } from '../../../../machines/kernel/coded-error.ts';

export interface Authenticator {
  /** Creates the error for an unauthenticated request. Default MESH_ERR_INSPECT_TOKEN. */
  readonly refusal?: (message: string) => CodedError;
  /**
   * HTML for the document's head that selects the UI's login method. By default, the UI uses the
   * token in its URL.
   */
  readonly head?: string;
  isOwnHost(headers: AuthHeaders): boolean;
  /** Checked for requests that make a change or open a WebSocket. */
  isSameOrigin(headers: AuthHeaders): boolean;
  /** Returns undefined if the request is not authenticated. */
  userOf(headers: AuthHeaders): AuthenticatedUser | undefined;
  /** Adds the login and logout routes. */
  addRoutes(app: Hono<Env>): void;
}

export interface SessionAuthOptions {
  readonly sessions: Sessions;
  /** Additional hostnames to accept, in the format of `isAllowedHost`. */
  readonly allowedHosts: readonly string[];
  /** Read at each request. By default, viewers may change nothing. */
  readonly permissions?: Pick<AuthenticatedUser, 'canSend' | 'canChange'>;
}

/** A generous limit on the size of a token. */
const TOKEN_BYTES_MAX = 4_096;

/**
 * Authenticates local users with a one-time token:
 *
 *     POST /api/session   the token as the body → 204, and the session in the header becomes valid
 *     GET  /api/session   204 if the session is valid
 *
 * If the inspector follows restarts, the last route also returns the ID of this run to anyone, and
 * the key to a valid session.
 */
export function sessionAuth({
  sessions,
  allowedHosts,
  permissions,
}: SessionAuthOptions): Authenticator {
  const user: AuthenticatedUser = {
    seesAll: true,
    get canChange() {
      return permissions?.canChange === true;
    },
    get canSend() {
      return permissions?.canSend === true;
    },
    mayView: () => true,
    mayChange: () => user.canChange,
  };
  return {
    isOwnHost: ({ host }) => isAllowedHost(host, allowedHosts),
    isSameOrigin,
    userOf: (headers) => (sessions.isIn(headers) ? user : undefined),
    addRoutes: (app) => {
      app.post('/api/session', async (context) => {
        const length = Number(context.req.header('content-length') ?? Number.NaN);
        const token = length <= TOKEN_BYTES_MAX ? await context.req.text() : '';
        return sessions.open(context.req.header(), token)
          ? context.body(null, 204)
          : refuse(
              context,
              'MESH_ERR_INSPECT_TOKEN',
              'The token is invalid or has already been used.',
            );
      });
      app.get('/api/session', (context) => {
        if (sessions.followKey !== undefined) context.header(RUN_HEADER, sessions.run);
        if (!sessions.isIn(context.req.header()))
          return refuse(context, 'MESH_ERR_INSPECT_TOKEN', 'The request has no valid session.');
        context.header(FOLLOW_KEY_HEADER, sessions.followKey);
        return context.body(null, 204);
      });
    },
  };
}
