import { beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { rm } from '../../../../runtime/cli/commands/access/access.ts';
import { publishedDigest } from '../../../../runtime/deploy/digests.ts';
import { asUser } from '../../../../runtime/mesh/access/current-user.ts';
import { limitedControl } from '../../../../runtime/mesh/access/limited-control.ts';
import { changeUsers } from '../../../../runtime/mesh/access/users.ts';
import { serveControl } from '../../../../runtime/mesh/control/server.ts';
import { connectControl } from '../../../../runtime/mesh/control/client.ts';
import { meshWorld } from '../../../support/mesh/world.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';
import { until } from '../../../support/until.ts';

const REFUSED = 'MESH_ERR_ACCESS_REFUSED';
const user = (name, ...apps) => ({ name, apps, may: 'deploy', since: '2026-01-01T00:00:00Z' });
const ALICE = user('alice', 'shop', 'site', 'blog', 'wiki', 'mail-smtp', 'docs');
const USERS = [ALICE, user('bob', 'shop-admin'), user('carol', 'shop', 'shop-worker')];

describe('a change by a limited user', () => {
  let world, mesh, alice;
  const setUsers = (users) =>
    changeUsers(world.home, () => users.map((one) => ({ ...one, keys: [], signers: [] })));
  const spore = (name, manifest) => world.spore({ name, version: '1.0.0', manifest });
  const run = async (control, app, manifest, more) =>
    control.run({ app, digest: await spore(app, manifest), min: 0, max: 0, origin: {}, ...more });

  beforeAll(async () => {
    world = await meshWorld();
    mesh = await world.start({ nodes: 1 });
    const server = await serveControl(mesh, { home: world.home });
    // This client never notices a revocation, so every refusal for one comes from the mesh.
    alice = limitedControl(connectControl(world.home), ALICE);
    return async () => {
      await server.close();
      await world[Symbol.asyncDispose]();
    };
  });
  beforeEach(async () => {
    await setUsers(USERS);
    return () => vi.unstubAllEnvs();
  });

  it("cannot take the name of another user's app for a Procfile process or a port", async () => {
    const process = { command: 'node', args: ['{binary}'], env: {} };
    await expectRefusal(run(alice, 'shop', { processes: { admin: process } }), REFUSED);
    await expectRefusal(run(alice, 'shop', { ports: { admin: 'auto' } }), REFUSED);
    await run(alice, 'shop', { processes: { worker: process } }, { processes: { worker: 0 } });
    expect((await mesh.status('shop-worker')).plan.ties).toEqual({ partOf: 'shop' });
  });

  it("cannot roll back to a version that uses another app's volume", async () => {
    const { generation } = await run(mesh, 'blog', { data: true, dataName: 'bank' });
    await Array.fromAsync(mesh.follow('blog', generation));
    await run(mesh, 'blog', { data: false });
    await expectRefusal(alice.rollback('blog', generation, false, {}), REFUSED);
  });

  it("gets a removed app's secrets only with access to the volume that they stay with", async () => {
    const secretsOf = async (app) => (await mesh.settings(app)).secrets;
    const dave = user('dave', 'own', 'sharer', 'bare');
    await setUsers([dave]);
    const apps = { own: { data: true }, sharer: { data: true, dataName: 'own' }, bare: {} };
    for (const [app, manifest] of Object.entries(apps)) {
      await mesh.configure({ app, secrets: { KEY: 'swordfish' } });
      await run(mesh, app, manifest);
    }
    for (const app of Object.keys(apps)) await mesh.remove(app);
    await mesh.configure({ app: 'sharer', env: { A: 'b' } });
    expect(await Promise.all(Object.keys(apps).map(secretsOf))).toEqual([['KEY'], ['KEY'], []]);

    const erin = user('erin', 'sharer');
    await setUsers([dave, erin]);
    await expectRefusal(run(limitedControl(mesh, erin), 'sharer'), REFUSED);
    await run(limitedControl(mesh, dave), 'sharer', apps.sharer);
    expect(await secretsOf('sharer')).toEqual(['KEY']);

    await mesh.remove('sharer');
    await mesh.remove('own', true);
    expect(await Promise.all(['own', 'sharer'].map(secretsOf))).toEqual([[], []]);
    await run(limitedControl(mesh, erin), 'sharer');
  });

  it('is not published after the user was removed, and their release command is stopped', async () => {
    const release = ['node', '-e', 'console.log("began"); setInterval(() => {}, 1000)'];
    const refused = expectRefusal(run(alice, 'site', { release }), REFUSED);
    const logs = () => Array.fromAsync(mesh.logs({ app: 'site', lines: 1 })).catch(() => []);
    await until(async () => JSON.stringify(await logs()).includes('began'));
    await setUsers([]);
    await refused;
    await expectRefusal(alice.configure({ app: 'site', env: { A: 'b' }, origin: {} }), REFUSED);
    await expectRefusal(mesh.status('site'), 'MESH_ERR_FABRIC_UNKNOWN_APP');
  });

  it('is authorized again just before it is published', async () => {
    const digest = await spore('docs');
    let checks = 0;
    // The user is replaced by another one with the same name after the first check.
    const origin = {
      by: 'alice',
      get userSince() {
        return checks++ === 0 ? ALICE.since : '2025-01-01T00:00:00Z';
      },
    };
    await expectRefusal(mesh.run({ app: 'docs', digest, min: 0, max: 0, origin }), REFUSED);
  });

  it('fails with errors that name no other app or digest', async () => {
    const hosts = [{ host: 'www.example.com', path: '/' }];
    const { digest } = await run(mesh, 'mail', { ports: { smtp: 'auto' } }, { hosts });
    const limited = limitedControl(mesh, { ...ALICE, hosts: ['www.example.com'] });
    for (const [attempt, code] of [
      [() => run(limited, 'wiki', {}, { hosts }), 'MESH_ERR_FABRIC_HOST_TAKEN'],
      [() => limited.run({ app: 'wiki', digest }), 'MESH_ERR_FABRIC_NAME_MISMATCH'],
      [() => run(limited, 'mail-smtp'), 'MESH_ERR_FABRIC_INVALID'],
    ]) {
      const error = await attempt().catch((thrown) => thrown);
      expect(error.code).toBe(code);
      expect(JSON.stringify(error)).not.toMatch(/mail(?!-smtp)/);
    }
    expect(await publishedDigest(mesh, digest.slice(0, 12))).toBe(digest);
    vi.stubEnv(...Object.entries(asUser(ALICE))[0]);
    await expectRefusal(publishedDigest(mesh, digest.slice(0, 12)), 'MESH_ERR_REPO_UNKNOWN');
  });

  it('is listed by access rm, whichever key signed the package', async () => {
    await setUsers([user('dave', 'news')]);
    await run(limitedControl(mesh, user('dave', 'news')), 'news');
    vi.stubEnv('MESH_AUTHORIZED_KEYS', world.file('authorized_keys'));
    const out = { data: vi.fn(), note() {} };
    await rm({ args: { name: 'dave' }, home: world.home, out });
    expect(out.data.mock.calls[0][0]).toMatchObject({ apps: [], deployed: ['news'] });
  });
});
