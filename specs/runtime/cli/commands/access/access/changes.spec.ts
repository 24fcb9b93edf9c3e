/** `mesh access` with several keys, similar names, and two meshes that share one authorized_keys file. */
import { readFileSync, writeFileSync } from 'node:fs';
import { beforeEach, expect, it, vi } from 'vitest';
import { add, ls, rm, set } from '../../../../../../runtime/cli/commands/access/access.ts';
import { parseKeyLines } from '../../../../../../runtime/cli/commands/access/authorized-keys.ts';
import { appsSignedBy } from '../../../../../../runtime/cli/commands/package/trust.ts';
import { generateKey } from '../../../../../../runtime/index.ts';
import { changeUsers, readUsers } from '../../../../../../runtime/mesh/access/users.ts';
import { createTrustStore } from '../../../../../../runtime/workload/spore/trust.fs.ts';
import { scratchPerSpec } from '../../../../../support/scratch-per-spec.ts';
import { keyOf } from '../../../../../support/spore-kit.ts';

const folder = scratchPerSpec();
beforeEach(() => {
  vi.stubEnv('MESH_AUTHORIZED_KEYS', folder.file('authorized_keys'));
  return () => vi.unstubAllEnvs();
});

function keyFile(...seeds) {
  const header = Buffer.from('\0\0\0\vssh-ed25519\0\0\0 ');
  const lines = seeds.map(
    (seed) => `ssh-ed25519 ${Buffer.concat([header, keyOf(seed).publicKey]).toString('base64')}`,
  );
  writeFileSync(folder.file('given.pub'), lines.join('\n'));
  return folder.file('given.pub');
}

async function run(command, args, options = {}, home = 'mesh') {
  let result;
  const out = { data: (value) => (result = value), note() {}, warn() {} };
  await command({
    args,
    options,
    home: folder.file(home),
    out,
    settings: async () => ({ edge: {} }),
  });
  return result;
}

const addUser = (name, seeds, home) =>
  run(add, { file: keyFile(...seeds) }, { name, look: true, allApps: true }, home);

it('`mesh access rm` removes only the authorized_keys lines of that user in that mesh', async () => {
  await addUser('ann', [1]);
  await addUser('anna', [2]);
  await addUser('ann', [3], 'mesh-2');
  await run(rm, { name: 'ann' });
  const lines = parseKeyLines(readFileSync(folder.file('authorized_keys'), 'utf8'));
  expect(lines.map(({ managed }) => managed)).toEqual([
    { home: folder.file('mesh'), name: 'anna' },
    { home: folder.file('mesh-2'), name: 'ann' },
  ]);
});

it('`mesh access add` refuses a key that logs in to another mesh under the same name', async () => {
  await addUser('ann', [1], 'mesh-2');
  await expect(addUser('ann', [1])).rejects.toMatchObject({ code: 'MESH_ERR_ACCESS_KEY_TAKEN' });
});

it('`mesh access ls` flags a key that still logs in as another user', async () => {
  await addUser('anna', [1]);
  await changeUsers(folder.file('mesh'), ([anna]) => [{ ...anna, name: 'ann' }]);
  expect(await run(ls, {})).toMatchObject([{ name: 'ann', login: 'open' }]);
});

it('`mesh access set` revokes the sessions of a user who loses one of two keys', async () => {
  await addUser('ann', [1, 2]);
  const since = '2026-01-01T00:00:00Z';
  await changeUsers(folder.file('mesh'), ([ann]) => [{ ...ann, since }]);
  await run(set, { name: 'ann' }, { key: keyFile(2) });
  expect((await readUsers(folder.file('mesh')))[0].since).not.toBe(since);
});

it('`mesh access set` trusts the signing key of a deployer, but not of a viewer', async () => {
  const { publicKeyPath: key } = await generateKey({ name: 'ann', folder: folder.path });
  await addUser('ann', [1]);
  const trusted = () => createTrustStore(folder.file('mesh/trust.json')).list();
  await run(set, { name: 'ann' }, { key });
  expect(await trusted()).toEqual([]);
  await run(set, { name: 'ann' }, { key, deploy: true });
  expect(await trusted()).toHaveLength(1);
});

it('appsSignedBy lists only the running apps for which a removed key is no longer trusted', async () => {
  const entry = { id: 'key', publicKey: 'aa' };
  const control = {
    ps: async () => ['shop', 'shop-eu', 'other'].map((app) => ({ app })),
    apps: async () => [
      ...['shop', 'shop-eu', 'stopped'].map((app) => ({ app, signedBy: 'key' })),
      { app: 'other', signedBy: 'key-2' },
    ],
  };
  expect(await appsSignedBy([entry], [{ ...entry, app: 'shop' }], control)).toEqual(['shop-eu']);
});

it.each([{}, { app: 'site', allApps: true }])(
  '`mesh access add` refuses the options %j',
  async (options) => {
    const added = run(add, { file: keyFile(1) }, { name: 'ann', ...options });
    await expect(added).rejects.toMatchObject({ code: 'MESH_ERR_CLI_USAGE' });
  },
);
