/**
 * Who is let in to the page at its own host: whoever brought a login link, or proves a passkey, has a session for some
 * days. It is a cookie, which only this host gets (`__Host-`), only by HTTPS (`Secure`), and no script reads.
 *
 *     GET    /api/session             LoggedIn, or null
 *     POST   /api/session             {"link"} or {"passkey"} → LoggedIn, with the cookie
 *     DELETE /api/session             logs out
 *     POST   /api/session/challenge   what a passkey has to sign
 *     POST   /api/passkeys/challenge  what a new passkey is made from
 *     POST   /api/passkeys            {"passkey"}: adds it → LoggedIn
 *     DELETE /api/passkeys/:id        removes it → LoggedIn
 *
 * Whatever changes something, also a login, comes from the page itself: other hosts of the same domain are of the same
 * site for a browser, which sends them the cookie along.
 */
import type { Context, Hono } from 'hono';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { type Env, refuse } from '../../inspector/server/answers.ts';
import type { Door } from '../../inspector/server/door.ts';
import type { DoorHeaders, Visitor } from '../../inspector/server/visitor.ts';
import type { LoggedIn } from '../../inspector/ui/wire.types.ts';
import { nameIn } from '../../system/allowed-hosts.ts';
import { mayChange, mayLook } from '../access/rights.ts';
import { SESSION_MS, type Logins, type Owner, type Secret } from './logins.ts';
import { Passkeys, type Site } from './passkeys.ts';

const COOKIE = '__Host-mesh';
/** Close code of a WebSocket whose session is over. */
const LOGGED_OUT = 4_401;
/** Close code of one whose rights are others now: the page connects again, and is told. */
const OTHER_RIGHTS = 4_403;
/** A passkey that was just made comes with its certificate. */
const BODY_BYTES_MAX = 32_768;
/** How often is looked for sessions that are over. */
const POLL_MS = 30_000;

/** Of what browsers send for a passkey; the library checks the rest. */
const credential = z.looseObject({ id: z.string().min(1).max(2_048) }).pipe(z.custom<never>());
const loginBody = z.union([
  z.strictObject({ link: z.string().min(1).max(200) }),
  z.strictObject({ passkey: credential }),
]);
const passkeyBody = z.strictObject({ passkey: credential });

/** Names a session without opening it. */
interface Id {
  readonly id: string;
}

export class TeamDoor implements Door {
  readonly refusal = 'MESH_ERR_INSPECT_LOGIN';
  readonly head = '<meta name="logins">';
  readonly #host: string;
  readonly #logins: Logins;
  readonly #passkeys: Passkeys;
  /** Open WebSockets, each with whose it is and the rights that he had then. */
  readonly #sockets = new Map<WebSocket, { readonly owner: Owner & Id; readonly rights: string }>();

  /** `host`: where the page answers, in lower case and without a port. */
  constructor(host: string, logins: Logins) {
    this.#host = host;
    this.#logins = logins;
    this.#passkeys = new Passkeys(logins);
    setInterval(() => this.closeOver(), POLL_MS).unref();
  }

  isOwnHost({ host }: DoorHeaders): boolean {
    return host !== undefined && nameIn(host).replace(/\.$/, '') === this.#host;
  }

  isSameOrigin(headers: DoorHeaders): boolean {
    return headers.origin === this.#siteOf(headers).origin;
  }

  /** The edge says by what it was asked. */
  #siteOf({ host = '', 'x-forwarded-proto': scheme }: DoorHeaders): Site {
    return { host: this.#host, origin: `${scheme === 'https' ? 'https' : 'http'}://${host}` };
  }

  visitorOf(headers: DoorHeaders): Visitor | undefined {
    const owner = this.#ownerOf(headers);
    const person = owner && this.#logins.personOf(owner);
    if (owner === undefined || person === undefined) return undefined;
    const keep = (socket: WebSocket): void => {
      this.#sockets.set(socket, { owner, rights: JSON.stringify(person) });
      socket.once('close', () => this.#sockets.delete(socket));
    };
    if (person === null) {
      const all = () => true;
      const { name } = owner;
      return {
        name,
        seesAll: true,
        canChange: true,
        canSend: false,
        mayLook: all,
        mayChange: all,
        keep,
      };
    }
    return {
      name: person.name,
      seesAll: false,
      canChange: person.may === 'deploy',
      canSend: false,
      mayLook: (app) => mayLook(person, app),
      mayChange: (app) => mayChange(person, app),
      keep,
    };
  }

  /** Closes the pages of those whose session is over, or who have other rights now. */
  closeOver(): void {
    for (const [socket, { owner, rights }] of this.#sockets)
      if (!this.#logins.isOpen(owner.id)) socket.close(LOGGED_OUT);
      else if (JSON.stringify(this.#logins.personOf(owner)) !== rights) socket.close(OTHER_RIGHTS);
  }

  addRoutes(app: Hono<Env>): void {
    app.get('/api/session', (context) => {
      const owner = this.#ownerOf(context.req.header());
      return context.json(owner ? this.#told(owner) : null);
    });
    app.post('/api/session/challenge', async (context) =>
      context.json(await this.#passkeys.optionsToLogIn(this.#siteOf(context.req.header()))),
    );
    app.post('/api/session', async (context) => {
      const body = loginBody.safeParse(await bodyOf(context));
      if (!body.success) return refuse(context, 'MESH_ERR_INSPECT_REQUEST', 'This is no login.');
      const found =
        'link' in body.data
          ? await this.#logins.redeem(body.data.link)
          : await this.#byPasskey(context, body.data.passkey);
      if (found === undefined)
        return refuse(
          context,
          'MESH_ERR_INSPECT_LOGIN',
          'link' in body.data
            ? 'This login link was used, or is over.'
            : 'This passkey is not known here, or its owner has no access any more.',
        );
      context.header('Set-Cookie', cookieOf(found.session));
      return context.json(this.#told(found.owner));
    });
    app.delete('/api/session', async (context) => {
      const owner = this.#ownerOf(context.req.header());
      if (owner !== undefined) await this.#logins.end(owner.id);
      this.closeOver();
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
        (await proved(() => this.#passkeys.add(owner, body.data.passkey, site))) === true;
      return isAdded
        ? context.json(this.#told(owner), 201)
        : refuse(context, 'MESH_ERR_INSPECT_LOGIN', 'This passkey cannot be added.');
    });
    app.delete('/api/passkeys/:id', async (context) => {
      const owner = this.#ownerOf(context.req.header());
      if (owner === undefined) return notLoggedIn(context);
      await this.#logins.removePasskey(owner, context.req.param('id'));
      return context.json(this.#told(owner));
    });
  }

  async #byPasskey(
    context: Context<Env>,
    passkey: never,
  ): Promise<{ owner: Owner; session: Secret } | undefined> {
    const site = this.#siteOf(context.req.header());
    const owner = await proved(() => this.#passkeys.ownerOf(passkey, site));
    return owner && { owner, session: await this.#logins.begin(owner) };
  }

  #ownerOf({ cookie = '' }: DoorHeaders): (Owner & Id) | undefined {
    const found = cookie.split('; ').find((one) => one.startsWith(`${COOKIE}=`));
    return found === undefined ? undefined : this.#logins.ownerOf(found.slice(COOKIE.length + 1));
  }

  #told(owner: Owner): LoggedIn {
    const person = this.#logins.personOf(owner);
    return {
      name: owner.name,
      apps: person?.apps ?? null,
      seesAll: owner.isOperator,
      passkeys: this.#logins.passkeysOf(owner).map(({ id, createdAtMs }) => ({ id, createdAtMs })),
    };
  }
}

const notLoggedIn = (context: Context<Env>): Response =>
  refuse(context, 'MESH_ERR_INSPECT_LOGIN', 'You are not logged in.');

/** The library throws at whatever proves nothing. */
async function proved<Value>(prove: () => Promise<Value>): Promise<Value | undefined> {
  try {
    return await prove();
  } catch (error) {
    // Of the disk, and of this program.
    if (error instanceof Error && 'code' in error) throw error;
    return undefined;
  }
}

/** Undefined where there is no session any more: the browser forgets it. */
const cookieOf = (session: Secret | undefined): string =>
  `${COOKIE}=${session?.secret ?? ''}; Path=/; Secure; HttpOnly; SameSite=Strict; ` +
  `Max-Age=${session === undefined ? 0 : SESSION_MS / 1_000}`;

async function bodyOf(context: Context<Env>): Promise<unknown> {
  const length = Number(context.req.header('content-length') ?? Number.NaN);
  return length <= BODY_BYTES_MAX ? jsonIn(await context.req.text()) : undefined;
}
