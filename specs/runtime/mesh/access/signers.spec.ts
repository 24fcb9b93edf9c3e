import { writeFileSync } from 'node:fs';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { rm, set } from '../../../../runtime/cli/commands/access/access.ts';
import { changeUsers, readUsers } from '../../../../runtime/mesh/access/users.ts';
import { assertUnchanged } from '../../../../runtime/mesh/access/revocation.ts';
import { trustSigner } from '../../../../runtime/mesh/access/signers.ts';
import { Logins } from '../../../../runtime/mesh/login/logins.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { createTrustStore } from '../../../../runtime/workload/spore/trust.fs.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { keyOf } from '../../../support/spore-kit.ts';

const KEYS = [keyOf(1).publicKey, keyOf(2).publicKey];
const BOTH = ['site', 'shop'];

describe("a user's signing keys", () => {
  const folder = scratchPerSpec();
  beforeEach(() => {
    vi.stubEnv('MESH_AUTHORIZED_KEYS', folder.file('authorized_keys'));
    return () => vi.unstubAllEnvs();
  });

  // Null means all apps. A key that is trusted for all apps is not narrowed to some.
  it.each([
    { change: 'set --look', run: set, options: { look: true }, apps: BOTH, left: [] },
    { change: 'set --look', run: set, options: { look: true }, apps: null, left: [] },
    { change: 'set --app', run: set, options: { app: 'site' }, apps: BOTH, left: ['site'] },
    { change: 'set --app', run: set, options: { app: 'site' }, apps: null, left: [] },
    { change: 'set --deploy', run: set, options: { deploy: true }, apps: null, left: BOTH },
    { change: 'rm', run: rm, options: {}, apps: BOTH, left: [] },
    { change: 'rm', run: rm, options: {}, apps: null, left: [] },
  ])(
    'that were trusted for $apps stay trusted for $left after $change',
    async ({ run, options, apps, left }) => {
      const home = folder.file('home');
      const since = '2026-01-01T00:00:00Z';
      await changeUsers(home, () => [
        { name: 'alice', apps, may: 'deploy', since, keys: [], signers: [] },
      ]);
      for (const key of KEYS)
        for (const app of apps ?? [null]) await trustSigner(home, 'alice', key, app);

      await run({ args: { name: 'alice' }, options, home, out: { data() {}, note() {} } });

      const trust = createTrustStore(homePaths(home).trust);
      for (const key of KEYS)
        for (const app of BOTH)
          expect(await trust.isTrusted(key, app), app).toBe(left.includes(app));
    },
  );

  it.each([
    { change: 'replacing the SSH key', keys: [2], isKept: false },
    { change: 'adding an SSH key', keys: [1, 2], isKept: true },
  ])('and their sessions and logins are kept after $change: $isKept', async ({ keys, isKept }) => {
    const sshKey = (seed) =>
      `ssh-ed25519 ${Buffer.concat([Buffer.from('\0\0\0\vssh-ed25519\0\0\0 '), keyOf(seed).publicKey]).toString('base64')}`;
    const home = folder.file('home');
    const alice = { name: 'alice', apps: BOTH, may: 'deploy', since: '2026-01-01T00:00:00Z' };
    await changeUsers(home, () => [{ ...alice, keys: [sshKey(1)], signers: [] }]);
    await trustSigner(home, 'alice', KEYS[0], 'site');
    const logins = await Logins.open(folder.file('logins.json'));
    const owner = { name: 'alice', isOperator: false, since: alice.since };
    const { secret } = await logins.startSession(owner);
    await logins.putPasskey({ ...owner, id: 'phone' });
    writeFileSync(folder.file('new.pub'), keys.map(sshKey).join('\n'));

    const options = { key: folder.file('new.pub') };
    await set({ args: { name: 'alice' }, options, home, out: { data() {}, note() {} } });

    await logins.setUsers(await readUsers(home));
    const [session] = await Promise.allSettled([assertUnchanged(home, alice)]);
    expect([
      session.status === 'fulfilled',
      logins.ownerOf(secret) !== undefined,
      logins.hasPasskey('phone'),
      await createTrustStore(homePaths(home).trust).isTrusted(KEYS[0], 'site'),
    ]).toEqual([isKept, isKept, isKept, isKept]);
  });
});
