/** Checks who may see and drive a run, through the real routes and actors. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startTree } from 'mycelium-actors';
import { desk } from '../actors/tree.ts';
import { createApp } from '../server/app.ts';
import { Users } from '../server/users.ts';

const RUN = '/api/runs/ann.1';
const password = 'a password for tests';

const tree = await startTree(desk, { journal: ':memory:' });
const app = createApp(tree, new Users(':memory:'));

async function post(path: string, body: object, cookie = '') {
  const headers = {
    cookie,
    'content-type': 'application/json',
    'idempotency-key': crypto.randomUUID(),
  };
  return app.request(path, { method: 'POST', headers, body: JSON.stringify(body) });
}

async function canFollow(cookie: string): Promise<boolean> {
  const response = await app.request(RUN, { headers: { cookie } });
  await response.body?.cancel();
  return response.ok;
}

async function getCookie(action: string, name: string): Promise<string> {
  const response = await post(`/api/session/${action}`, {
    name,
    password,
    invite: process.env.INVITE_CODE,
  });
  return response.headers.get('set-cookie') ?? '';
}

const ann = await getCookie('sign-up', 'ann');
const bob = await getCookie('sign-up', 'bob');

await it('hides the cookie from scripts and other sites', () => {
  assert.match(ann, /HttpOnly; SameSite=Strict/);
});

await it('refuses a wrong password, a taken name and a name with a dot', async () => {
  const response = await post('/api/session/sign-in', {
    name: 'ann',
    password: 'another password',
  });
  assert.equal(response.status, 401);
  assert.equal(await getCookie('sign-up', 'Ann'), '');
  assert.equal(await getCookie('sign-up', 'ann.b'), '');
});

await it('keeps strangers out of a run', async () => {
  for (const stranger of [bob, '', 'desk_session=ann']) {
    assert.equal(await canFollow(stranger), false);
    assert.equal((await post(RUN, { type: 'share', guest: 'bob' }, stranger)).status, 403);
  }
});

await it('lets a guest only watch, until the owner removes the guest', async () => {
  await post(RUN, { type: 'share', guest: 'bob' }, ann);
  assert.equal(await canFollow(bob), true);

  const response = await post(RUN, { type: 'prompt', text: 'Hello', user: 'ann' }, bob);
  assert.partialDeepStrictEqual(await response.json(), { isHandled: false });

  await post(RUN, { type: 'unshare', guest: 'bob' }, ann);
  assert.equal(await canFollow(bob), false);
});

await it('ends a session on the server', async () => {
  const session = await getCookie('sign-in', 'ann');
  assert.equal(await canFollow(session), true);

  await post('/api/session/sign-out', {}, session);
  assert.equal(await canFollow(session), false);
});

await it('limits the attempts to sign in', async () => {
  const attempts = Array.from({ length: 21 }, () => post('/api/session/sign-in', {}));
  assert.ok((await Promise.all(attempts)).some(({ status }) => status === 429));
});

await tree.stop();
