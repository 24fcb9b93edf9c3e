/** Who was let in on one machine is known on all of them, and who was removed on one is gone from all. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, vi } from 'vitest';
import { MESH_MAIN } from '../support/bundled.ts';
import { openLab } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

afterEach(() => void vi.unstubAllEnvs());

it('servers share trusted keys and users', needs('root', 'ip', 'etcd', 'restic'), async () => {
  using folder = scratch();
  vi.stubEnv('MESH_AUTHORIZED_KEYS', folder.file('authorized_keys'));
  const keyOf = (name) => {
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', folder.file(name)]);
    return folder.file(`${name}.pub`);
  };
  await using lab = openLab(2);
  const [alpha, beta] = lab.machines;
  await alpha.up('up', '--address', alpha.address, '--name', 'alpha');

  // The second server deploys and backs up, although it joins after an app's signer was removed.
  const [site, key, spore] = ['site', 'signer', 'old.spore'].map(folder.file);
  const writeSite = (text) =>
    put(site, { 'index.html': text, 'mesh.json': '{ "health": { "stableMs": 0 } }' });
  execFileSync(process.execPath, [MESH_MAIN, 'keygen', 'signer'], {
    cwd: folder.path,
    stdio: 'pipe',
  });
  alpha.mesh('trust', 'add', `${key}.pub`);
  writeSite('old');
  alpha.mesh('build', site, '--key', `${key}.key`, '-o', spore);
  alpha.mesh('run', 'site', spore);
  alpha.mesh('trust', 'rm', 'signer');
  const [, ...command] = alpha.mesh('invite').trim().split(' ');
  await beta.up(...command, '--name', 'beta');
  writeSite('new');
  await beta.start('run', 'site', site);
  expect(beta.get('/site/')).toBe('new');
  await beta.feed('four words of mine', 'backup', folder.file('vault'));
  const backups = JSON.parse(beta.mesh('backup', 'ls', '--json'));
  expect(backups.map(({ isPartial }) => isPartial)).toEqual([undefined]);

  const usersOn = ({ home }) => {
    const { people: users } = JSON.parse(readFileSync(join(home, 'people.json'), 'utf8'));
    return users.map(({ name, may }) => `${name} ${may}`).toSorted();
  };
  const bothHave = (...users) =>
    eventually(() => {
      for (const server of lab.machines) expect(usersOn(server)).toEqual(users);
    });

  // A step that fails on one server must not keep that server from syncing its users.
  writeFileSync(join(beta.home, 'trust.json'), '{');
  alpha.mesh('access', 'add', keyOf('alice'), '--app', 'site');
  await bothHave('alice deploy');
  beta.mesh('access', 'add', keyOf('bob'), '--app', 'site');
  alpha.mesh('access', 'set', 'alice', '--look');
  await bothHave('alice look', 'bob deploy');
  // Both at once, while they do not hear each other.
  beta.plug(false);
  alpha.mesh('access', 'rm', 'alice');
  const added = beta.start('access', 'add', keyOf('cem'), '--app', 'site');
  await expect(added).rejects.toThrow('MESH_ERR_ACCESS_NOT_SHARED');
  beta.plug(true);
  await bothHave('bob deploy', 'cem deploy');
  await eventually(() => expect(beta.mesh('tree')).toMatch(/─ trust .*last error/));
});
