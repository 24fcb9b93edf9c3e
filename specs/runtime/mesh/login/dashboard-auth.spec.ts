/** The way in to the page at a host of its own, as a browser goes it. Passkeys are proved in a browser. */
import { describe, expect, it, beforeEach } from 'vitest';
import { createDashboardApp as createApp } from '../../../../runtime/dashboard/server/app.ts';
import { Recordings } from '../../../../runtime/library/inspector/server/recordings.ts';
import { Rows } from '../../../../runtime/library/inspector/server/rows.ts';
import { Logins } from '../../../../runtime/mesh/login/logins.ts';
import { DashboardAuth } from '../../../../runtime/mesh/login/dashboard-auth.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const HOST = 'mesh.example.com';
const ORIGIN = `https://${HOST}`;
const ALICE = { name: 'alice', isOperator: false };

const folder = scratchPerSpec();
let logins, auth, app;
beforeEach(async () => {
  logins = await Logins.open(folder.file('logins.json'));
  await logins.setUsers([{ name: 'alice', apps: ['shop'], may: 'look' }]);
  auth = new DashboardAuth(HOST, logins);
  const ask = async () => ({ type: 'body', body: { available: false, why: '', hint: '' } });
  const parts = { rows: new Rows(), recordings: new Recordings(), pageDir: '/nowhere', ask };
  app = createApp({ authenticator: auth, ...parts });
});

const request = (method, path, { headers = {}, body } = {}) =>
  app.request(path, {
    method,
    headers: {
      host: HOST,
      'x-forwarded-proto': 'https',
      ...(method !== 'GET' && { origin: ORIGIN }),
      ...(body && { 'content-length': String(body.length) }),
      ...headers,
    },
    ...(body && { body }),
  });
const logIn = async (owner) => {
  const { secret } = await logins.invite(owner);
  const response = await request('POST', '/api/session', {
    body: JSON.stringify({ link: secret }),
  });
  return { response, cookie: response.headers.get('set-cookie').split(';')[0] };
};

describe('DashboardAuth', () => {
  it('sets a host-only, Secure and HttpOnly session cookie', async () => {
    const { response, cookie } = await logIn(ALICE);
    expect(await response.json()).toEqual({
      name: 'alice',
      apps: ['shop'],
      seesAll: false,
      passkeys: [],
    });
    expect(response.headers.get('set-cookie')).toMatch(
      /^__Host-mesh=[\w-]{43}; Path=\/; Secure; HttpOnly; SameSite=Strict; Max-Age=604800$/,
    );
    const shown = await request('GET', '/api/workloads', { headers: { cookie } });
    expect(shown.status).toBe(200);
    const others = { headers: { cookie: `a=b; ${cookie}; c=d` } };
    expect((await request('GET', '/api/workloads', others)).status).toBe(200);
  });

  it("limits one user's links and sessions, so that they cannot push out the others'", async () => {
    const link = await logins.invite(ALICE);
    const root = { name: 'root', isOperator: true };
    const [own, other] = [await logins.startSession(ALICE), await logins.startSession(root)];
    await Promise.all(Array.from({ length: 50 }, () => logins.startSession(ALICE)));
    await Promise.all(Array.from({ length: 20 }, () => logins.invite(ALICE)));
    expect([logins.ownerOf(own.secret), await logins.redeem(link.secret)]).toEqual([
      undefined,
      undefined,
    ]);
    expect(logins.ownerOf(other.secret)).toMatchObject(root);
  });

  it('explains how to get a new link if a link was already used', async () => {
    const { secret } = await logins.invite(ALICE);
    const body = JSON.stringify({ link: secret });
    await request('POST', '/api/session', { body });
    const again = await request('POST', '/api/session', { body });
    expect(again.status).toBe(401);
    expect(await again.json()).toMatchObject({
      error: {
        code: 'MESH_ERR_INSPECT_LOGIN',
        message: expect.stringContaining('link'),
        hint: expect.stringContaining('mesh access link'),
      },
    });
  });

  it.each([
    [{ origin: 'https://shop.example.com' }],
    [{ origin: `http://${HOST}` }],
    [{ origin: `${ORIGIN}:8443` }],
    [{ origin: 'null' }],
    [{ origin: '' }],
  ])('refuses a cross-origin change with %j', async (headers) => {
    const { cookie } = await logIn({ name: 'root', isOperator: true });
    for (const path of ['/api/workloads/shop/stop', '/api/session', '/api/passkeys/challenge']) {
      const response = await request('POST', path, {
        headers: { cookie, ...headers },
        body: '{}',
      });
      expect(response.status).toBe(403);
    }
    expect(auth.isSameOrigin({ host: HOST, 'x-forwarded-proto': 'https', ...headers })).toBe(false);
  });

  it.each(['shop.example.com', 'localhost', '127.0.0.1', 'mesh.example.com.evil.example'])(
    'refuses the Host header %s',
    async (host) => {
      expect((await request('GET', '/', { headers: { host } })).status).toBe(403);
    },
  );

  it('invalidates the session on logout, including copies of its cookie', async () => {
    const { cookie } = await logIn(ALICE);
    const out = await request('DELETE', '/api/session', { headers: { cookie } });
    expect(out.headers.get('set-cookie')).toContain('Max-Age=0');
    const after = await request('GET', '/api/workloads', { headers: { cookie } });
    expect(after.status).toBe(401);
    expect(await (await request('GET', '/api/session', { headers: { cookie } })).json()).toBeNull();
  });

  it.each(['', '{}', '{"link":5}', '{"passkey":{}}', `{"link":"${'a'.repeat(40_000)}"}`])(
    'refuses a login with the body %.20s',
    async (body) => {
      const response = await request('POST', '/api/session', { body });
      expect(response.status).toBe(400);
    },
  );

  it('refuses an unknown passkey', async () => {
    const passkey = { id: 'AAAA', rawId: 'AAAA', type: 'public-key', response: {} };
    const body = JSON.stringify({ passkey });
    expect((await request('POST', '/api/session', { body })).status).toBe(401);
    const { cookie } = await logIn(ALICE);
    const added = await request('POST', '/api/passkeys', { headers: { cookie }, body });
    expect(added.status).toBe(401);
  });

  it("closes a user's WebSockets immediately when the session ends or the permissions change", async () => {
    const codes = { alice: [], root: [] };
    for (const [name, isOperator] of [
      ['alice', false],
      ['root', true],
    ]) {
      const { cookie } = await logIn({ name, isOperator });
      const visitor = auth.userOf({ host: HOST, cookie });
      visitor.trackSocket({ close: (code) => codes[name].push(code), once: () => undefined });
    }
    auth.closeRevoked();
    expect(codes).toEqual({ alice: [], root: [] });
    await logins.setUsers([{ name: 'alice', apps: ['shop'], may: 'deploy' }]);
    auth.closeRevoked();
    expect(codes).toEqual({ alice: [4_403], root: [] });
    await logins.setUsers([]);
    auth.closeRevoked();
    expect(codes).toEqual({ alice: [4_403, 4_401], root: [] });
  });
});
