/**
 * Authentication for the team dashboard. A login link or a passkey starts a session that lasts
 * several days. The session cookie is sent only to this host (`__Host-`), only over HTTPS
 * (`Secure`), and cannot be read by scripts.
 *
 *     GET    /api/session             LoggedIn, or null
 *     POST   /api/session             {"link"} or {"passkey"} → LoggedIn, with the cookie
 *     DELETE /api/session             logs out
 *     POST   /api/session/challenge   the challenge for a passkey login
 *     POST   /api/passkeys/challenge  the options for creating a passkey
 *     POST   /api/passkeys            {"passkey"}: adds it → LoggedIn
 *     DELETE /api/passkeys/:id        removes it → LoggedIn
 *
 * Every request that changes state, including a login, must be same-origin. Browsers treat other
 * hosts of the same domain as same-site, and would send the cookie with their requests.
 */
import type { Context, Hono } from 'hono';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { type Env, refuse, refused } from '../../library/inspector/server/replies.ts';
import type { Authenticator } from '../../library/inspector/server/authenticator.ts';
import type { AuthHeaders, AuthenticatedUser } from '../../library/inspector/server/user.ts';
import type { LoggedIn } from '../../dashboard/ui/views.types.ts';
import { nameIn } from '../../system/allowed-hosts.ts';
import { mayChange, mayView } from '../access/permissions.ts';
import { SESSION_MS, type Logins, type Owner, type Secret } from './logins.ts';
import { Passkeys, type Site } from './passkeys.ts';
import { dashboardError } from '../../dashboard/errors.ts';

const COOKIE = '__Host-mesh';
/** The WebSocket close code for an expired or revoked session. */
const LOGGED_OUT = 4_401;
/**
 * The WebSocket close code for changed permissions. The dashboard reconnects and receives the new
 * ones.
 */
const PERMISSIONS_CHANGED = 4_403;
/** Large enough for a new passkey with its attestation certificate. */
const BODY_BYTES_MAX = 32_768;
/** How often to check for expired sessions. */
const POLL_MS = 30_000;

/** A minimal check of a browser's passkey response. The library validates the rest. */
const credential = z.looseObject({ id: z.string().min(1).max(2_048) }).pipe(z.custom<never>());
const loginBody = z.union([
  z.strictObject({ link: z.string().min(1).max(200) }),
  z.strictObject({ passkey: credential }),
]);
const passkeyBody = z.strictObject({ passkey: credential });

/** Identifies a session, but cannot be used to log in. */
interface Id {
  readonly id: string;
}

export class DashboardAuth implements Authenticator {
  readonly refusal = loginError;
  readonly head = '<meta name="logins">';
  readonly #host: string;
  readonly #logins: Logins;
  readonly #passkeys: Passkeys;
  /** The open WebSockets, each with its owner and their permissions at connection time. */
  readonly #sockets = new Map<WebSocket, { owner: Owner & Id; permissions: string }>();

  /** `host` is the dashboard's host name, in lower case and without a port. */
  constructor(host: string, logins: Logins) {
    this.#host = host;
    this.#logins = logins;
    this.#passkeys = new Passkeys(logins);
    setInterval(() => this.closeRevoked(), POLL_MS).unref();
  }

  isOwnHost({ host }: AuthHeaders): boolean {
    return host !== undefined && nameIn(host).replace(/\.$/, '') === this.#host;
  }

  isSameOrigin(headers: AuthHeaders): boolean {
    return headers.origin === this.#siteOf(headers).origin;
  }

  /** The edge reports the scheme of the original request. */
  #siteOf({ host = '', 'x-forwarded-proto': scheme }: AuthHeaders): Site {
    return { host: this.#host, origin: `${scheme === 'https' ? 'https' : 'http'}://${host}` };
  }

  userOf(headers: AuthHeaders): AuthenticatedUser | undefined {
    const owner = this.#ownerOf(headers);
    const user = owner && this.#logins.userOf(owner);
    if (owner === undefined || user === undefined) return undefined;
    const trackSocket = (socket: WebSocket): void => {
      this.#sockets.set(socket, { owner, permissions: JSON.stringify(user) });
      socket.once('close', () => this.#sockets.delete(socket));
    };
    if (user === null) {
      const all = () => true;
      const { name } = owner;
      return {
        name,
        seesAll: true,
        canChange: true,
        canSend: false,
        mayView: all,
        mayChange: all,
        trackSocket,
      };
    }
    return {
      name: user.name,
      since: user.since,
      seesAll: false,
      canChange: user.may === 'deploy',
      canSend: false,
      mayView: (app) => mayView(user, app),
      mayChange: (app) => mayChange(user, app),
      trackSocket,
    };
  }

  /** Closes the WebSockets of sessions that have expired or whose permissions have changed. */
  closeRevoked(): void {
    for (const [socket, { owner, permissions }] of this.#sockets)
      if (!this.#logins.isOpen(owner.id)) socket.close(LOGGED_OUT);
      else if (JSON.stringify(this.#logins.userOf(owner)) !== permissions)
        socket.close(PERMISSIONS_CHANGED);
  }

  addRoutes(app: Hono<Env>): void {
    app.get('/api/session', (context) => {
      const owner = this.#ownerOf(context.req.header());
      return context.json(owner ? this.#loginInfo(owner) : null);
    });
    app.post('/api/session/challenge', async (context) =>
      context.json(await this.#passkeys.optionsToLogIn(this.#siteOf(context.req.header()))),
    );
    app.post('/api/session', async (context) => {
      const body = loginBody.safeParse(await bodyOf(context));
      if (!body.success)
        return refuse(context, 'MESH_ERR_INSPECT_REQUEST', 'The login request is malformed.');
      const found =
        'link' in body.data
          ? await this.#logins.redeem(body.data.link)
          : await this.#byPasskey(context, body.data.passkey);
      if (found === undefined)
        return refuseLogin(
          context,
          'link' in body.data
            ? 'This login link has already been used or has expired.'
            : "This passkey is not registered here, or its owner's access was revoked.",
        );
      context.header('Set-Cookie', cookieOf(found.session));
      return context.json(this.#loginInfo(found.owner));
    });
    app.delete('/api/session', async (context) => {
      const owner = this.#ownerOf(context.req.header());
      if (owner !== undefined) await this.#logins.end(owner.id);
      this.closeRevoked();
      context.header('Set-Cookie', cookieOf(undefined));
      return context.body(null, 204);
    });
    this.#addPasskeyRoutes(app);
  }

  #addPasskeyRoutes(app: Hono<Env>): void {
    app.post('/api/passkeys/challenge', async (context) => {
      const owner = this.#ownerOf(context.req.header());
      if (owner === undefined) return notLoggedIn(context);
      const site = this.#siteOf(context.req.header());
      return context.json(await this.#passkeys.optionsToAdd(owner, site));
    });
    app.post('/api/passkeys', async (context) => {
      const owner = this.#ownerOf(context.req.header());
      if (owner === undefined) return notLoggedIn(context);
      const body = passkeyBody.safeParse(await bodyOf(context));
      const site = this.#siteOf(context.req.header());
      const isAdded =
        body.success &&
        (await verified(() => this.#passkeys.add(owner, body.data.passkey, site))) === true;
      return isAdded
        ? context.json(this.#loginInfo(owner), 201)
        : refuseLogin(context, 'This passkey cannot be added.');
    });
    app.delete('/api/passkeys/:id', async (context) => {
      const owner = this.#ownerOf(context.req.header());
      if (owner === undefined) return notLoggedIn(context);
      await this.#logins.removePasskey(owner, context.req.param('id'));
      return context.json(this.#loginInfo(owner));
    });
  }

  async #byPasskey(
    context: Context<Env>,
    passkey: never,
  ): Promise<{ owner: Owner; session: Secret } | undefined> {
    const site = this.#siteOf(context.req.header());
    const owner = await verified(() => this.#passkeys.ownerOf(passkey, site));
    return owner && { owner, session: await this.#logins.startSession(owner) };
  }

  #ownerOf({ cookie = '' }: AuthHeaders): (Owner & Id) | undefined {
    const found = cookie.split('; ').find((one) => one.startsWith(`${COOKIE}=`));
    return found === undefined ? undefined : this.#logins.ownerOf(found.slice(COOKIE.length + 1));
  }

  #loginInfo(owner: Owner): LoggedIn {
    const user = this.#logins.userOf(owner);
    return {
      name: owner.name,
      apps: user?.apps ?? null,
      seesAll: owner.isOperator,
      passkeys: this.#logins.passkeysOf(owner).map(({ id, createdAtMs }) => ({ id, createdAtMs })),
    };
  }
}

const loginError = (message: string) => dashboardError('MESH_ERR_INSPECT_LOGIN', message);

const refuseLogin = (context: Context<Env>, message: string): Response =>
  refused(context, loginError(message).toJSON());

const notLoggedIn = (context: Context<Env>): Response =>
  refuseLogin(context, 'You are not logged in.');

/** Maps the library's verification errors to undefined. */
async function verified<Value>(verify: () => Promise<Value>): Promise<Value | undefined> {
  try {
    return await verify();
  } catch (error) {
    // Errors with a code come from the disk or from this program.
    if (error instanceof Error && 'code' in error) throw error;
    return undefined;
  }
}

/** Without a session, returns a cookie that makes the browser delete it. */
const cookieOf = (session: Secret | undefined): string =>
  `${COOKIE}=${session?.secret ?? ''}; Path=/; Secure; HttpOnly; SameSite=Strict; ` +
  `Max-Age=${session === undefined ? 0 : SESSION_MS / 1_000}`;

async function bodyOf(context: Context<Env>): Promise<unknown> {
  const length = Number(context.req.header('content-length') ?? Number.NaN);
  return length <= BODY_BYTES_MAX ? jsonIn(await context.req.text()) : undefined;
}
