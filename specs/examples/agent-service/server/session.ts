/** Sign-up, sign-in and sign-out, with a session cookie. */
import { hash } from 'node:crypto';
import { Hono, type Context } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { deleteCookie, getCookie, setCookie } from 'hono/cookie';
import { validator } from 'hono/validator';
import { z } from 'zod';
import { settings } from '../settings.ts';
import { createThrottle } from './throttle.ts';
import { SESSION_SECONDS, type Users } from './users.ts';

const COOKIE = 'desk_session';
const BODY_BYTES_MAX = 4096;

export interface Session {
  user: string | undefined;
  /** Undefined if the simulator plays the model. */
  model: string | undefined;
  needsInvite: boolean;
}

const credentialsSchema = z.object({
  // A name becomes a part of actors' keys, so it must not contain a dot or a slash.
  name: z
    .string()
    .toLowerCase()
    .regex(/^[a-z0-9-]{2,24}$/, 'A name has 2 to 24 letters, digits or hyphens.'),
  password: z.string().min(10, 'A password has at least 10 characters.'),
  invite: z.string().default(''),
});

const credentials = validator('json', (body, c) => {
  const result = credentialsSchema.safeParse(body);
  return result.success ? result.data : c.text(result.error.issues[0]?.message ?? '', 400);
});

/** Compares hashes, so that the time taken reveals nothing about the code. */
const isInvited = (code: string) =>
  !settings.INVITE_CODE || hash('sha256', code) === hash('sha256', settings.INVITE_CODE);

export const currentUser = (c: Context, users: Users) =>
  users.findBySession(getCookie(c, COOKIE) ?? '');

export function sessionRoutes(users: Users): Hono {
  const routes = new Hono();
  const throttle = createThrottle();

  function signIn(c: Context, name: string): Response {
    setCookie(c, COOKIE, users.openSession(name), {
      httpOnly: true,
      sameSite: 'Strict',
      secure: c.req.header('x-forwarded-proto') === 'https',
      maxAge: SESSION_SECONDS,
    });
    return c.body(null, 204);
  }

  routes.use(bodyLimit({ maxSize: BODY_BYTES_MAX }));

  routes.get('/', (c) => {
    const session: Session = {
      user: currentUser(c, users),
      model: settings.MODEL_URL && settings.MODEL_NAME,
      needsInvite: settings.INVITE_CODE !== undefined,
    };
    return c.json(session, 200, { 'cache-control': 'no-store' });
  });

  routes.post('/sign-up', throttle, credentials, async (c) => {
    const { name, password, invite } = c.req.valid('json');
    if (!isInvited(invite)) return c.text('The invite code is wrong.', 403);
    if (!(await users.add(name, password))) return c.text('This name is taken.', 409);
    return signIn(c, name);
  });

  routes.post('/sign-in', throttle, credentials, async (c) => {
    const { name, password } = c.req.valid('json');
    if (!(await users.verify(name, password))) return c.text('The name or password is wrong.', 401);
    return signIn(c, name);
  });

  routes.post('/sign-out', (c) => {
    users.closeSession(deleteCookie(c, COOKIE) ?? '');
    return c.body(null, 204);
  });

  return routes;
}
