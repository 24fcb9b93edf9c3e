/**
 * `mesh access` as whoever runs a mesh types it.
 * @module-tag slow
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { EXIT } from '../../../../../runtime/cli/exit-code.ts';
import { readUsers } from '../../../../../runtime/mesh/access/users.ts';
import { distrustSigners, trustSigner } from '../../../../../runtime/mesh/access/signers.ts';
import { readPublicKey } from '../../../../../runtime/workload/spore/keys.fs.ts';
import { createTrustStore } from '../../../../../runtime/workload/spore/trust.fs.ts';
import { meshArgs } from '../../../../support/bundled.ts';
import { mesh } from '../../../../support/mesh/command.ts';
import { needs } from '../../../../support/needs.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';

describe('mesh access', needs('ssh-keygen'), () => {
  const folder = scratchPerSpec();

  const home = () => folder.file('home');
  const lines = () => readFileSync(folder.file('authorized_keys'), 'utf8');
  const access = (...args) => {
    const env = { MESH_HOME: home(), MESH_AUTHORIZED_KEYS: folder.file('authorized_keys') };
    return mesh(['access', ...args], { cwd: folder.path, env });
  };
  /** A public key, as the one that has it would send it. */
  const keyOf = (name, comment = `${name}@laptop`) => {
    const file = folder.file(name);
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', comment, '-f', file]);
    return `${name}.pub`;
  };
  const failure = async (...args) => {
    const { exitCode, stdout } = await access(...args, '--json');
    expect(exitCode).not.toBe(EXIT.ok);
    return JSON.parse(stdout).error;
  };

  it('adds a user, changes their role and apps, and removes them', async () => {
    const key = keyOf('id_ed25519', 'Alice.Smith@laptop');
    expect(await access('add', key, '--app', 'site')).toMatchObject({
      exitCode: EXIT.ok,
      stdout: 'alice-smith\n',
      stderr: expect.stringContaining('may deploy and view site, and nothing else'),
    });
    const first = lines();
    expect(first).toMatch(
      /^restrict,pty,command="[^"]+ access shell --home '[^"]+' alice-smith SHA256:[^" ]+" /,
    );
    // The same again changes nothing, and brings back a line that is gone.
    writeFileSync(folder.file('authorized_keys'), '');
    expect(await access('add', key, '--app', 'site')).toMatchObject({ exitCode: EXIT.ok });
    expect(lines()).toBe(first);
    await access('set', 'alice-smith', '--look', '--app', 'site', '--app', 'shop');
    expect(await readUsers(home())).toMatchObject([{ apps: ['site', 'shop'], may: 'look' }]);
    expect(await access('rm', 'alice-smith')).toMatchObject({ stdout: 'alice-smith\n' });
    expect([lines(), await readUsers(home())]).toEqual(['', []]);
    expect(await failure('rm', 'alice-smith')).toMatchObject({ code: 'MESH_ERR_ACCESS_UNKNOWN' });
  });

  it('refuses to add a user whose name or key is already taken', async () => {
    await access('add', keyOf('deploy'), '--app', 'site');
    const before = lines();
    const other = keyOf('other');
    const known = await failure('add', other, '--name', 'deploy', '--app', 'site');
    expect(known).toMatchObject({
      code: 'MESH_ERR_ACCESS_KNOWN',
      message: expect.stringMatching(/deploy.*site.*different key/),
    });
    expect(await failure('add', 'deploy.pub', '--all-apps')).toMatchObject({
      code: 'MESH_ERR_ACCESS_KNOWN',
    });
    expect(await failure('add', 'deploy.pub', '--name', 'two', '--all-apps')).toMatchObject({
      code: 'MESH_ERR_ACCESS_KEY_TAKEN',
      message: expect.stringMatching(/SHA256:\S+ .*deploy/),
    });
    expect(lines()).toBe(before);
  });

  it('refuses a deployer of single apps while apps cannot be isolated', needs('root'), async () => {
    await access('add', keyOf('ann'), '--app', 'site', '--app', 'shop');
    await access('add', keyOf('ben'), '--all-apps');
    const [fingerprint] = /SHA256:[^" ]+/.exec(lines());
    writeFileSync(folder.file('bwrap'), '#!/bin/sh\nexit 1', { mode: 0o755 });
    const env = {
      PATH: `${folder.path}:${process.env['PATH']}`,
      MESH_HOME: home(),
      MESH_AUTHORIZED_KEYS: folder.file('authorized_keys'),
      SSH_ORIGINAL_COMMAND: 'mesh restart site --json',
    };
    // In this namespace, root has no other users for apps.
    const codeOf = (...args) => {
      const line = [
        '--map-root-user',
        process.execPath,
        ...meshArgs(['access', ...args, '--json']),
      ];
      return JSON.parse(spawnSync('unshare', line, { cwd: folder.path, env }).stdout).error?.code;
    };
    const REFUSED = 'MESH_ERR_ACCESS_REFUSED';
    expect(codeOf('add', keyOf('cem'), '--app', 'site')).toBe(REFUSED);
    expect(codeOf('set', 'ben', '--app', 'site')).toBe(REFUSED);
    expect(codeOf('shell', 'ann', fingerprint)).toBe(REFUSED);
    expect(codeOf('set', 'ann', '--app', 'site', '--key', keyOf('new'))).toBeUndefined();
    expect(codeOf('add', 'cem.pub', '--app', 'site', '--look')).toBeUndefined();
  });

  it('refuses a key that already has a shell', async () => {
    const key = keyOf('admin');
    writeFileSync(folder.file('authorized_keys'), readFileSync(folder.file(key)));
    expect(await failure('add', key, '--app', 'site')).toMatchObject({
      code: 'MESH_ERR_ACCESS_KEY_TAKEN',
      message: expect.stringMatching(/line 1 .*authorized_keys/),
    });
    expect(await readUsers(home())).toEqual([]);
  });

  it('reports authorized_keys lines that are edited, missing or shadowed by an earlier line', async () => {
    for (const name of ['ann', 'ben', 'cem', 'dan']) await access('add', keyOf(name), '--all-apps');
    const [ann, ben, , dan] = lines().split('\n');
    const open = readFileSync(folder.file('dan.pub'), 'utf8');
    writeFileSync(
      folder.file('authorized_keys'),
      `${open}${ann}\n${ben.replace('restrict,', '')}\n${dan}\n`,
    );
    const { stdout, stderr } = await access('ls', '--json');
    expect(JSON.parse(stdout).map(({ name, login }) => [name, login])).toEqual([
      ['ann', 'ok'],
      ['ben', 'edited'],
      ['cem', 'missing'],
      ['dan', 'open'],
    ]);
    expect(stderr).toMatch(/dan .*earlier entry/);
    expect((await access('rm', 'dan')).stderr).toMatch(/line 1 .*authorized_keys/);
    // As if another machine had removed her.
    writeFileSync(folder.file('home/people.json'), '{"kind":"People","version":1,"people":[]}');
    expect((await access('ls')).stderr).toContain('mesh access rm ann');
    expect(await access('rm', 'ann')).toMatchObject({ exitCode: EXIT.ok });
    expect(lines()).not.toContain('mesh:ann');
  });

  it('stores every user when several are added concurrently', async () => {
    const names = ['ann', 'ben', 'cem', 'dan', 'eve'];
    const keys = names.map((name) => keyOf(name));
    await Promise.all(keys.map((key) => access('add', key, '--app', 'site')));
    expect((await readUsers(home())).map(({ name }) => name).toSorted()).toEqual(names);
    expect(lines().trim().split('\n')).toHaveLength(names.length);
  });

  it("does not trust a viewer's signing key, and revokes one that is already trusted", async () => {
    await mesh(['keygen', 'alice'], { cwd: folder.path });
    const trust = createTrustStore(folder.file('home/trust.json'));
    expect(await access('add', 'alice.pub', '--look', '--all-apps')).toMatchObject({
      exitCode: EXIT.ok,
    });
    expect(await trust.list()).toEqual([]);
    await trustSigner(home(), 'alice', readPublicKey(folder.file('alice.pub')).publicKey, null);
    expect(await trust.list()).toHaveLength(1);
    expect((await access('set', 'alice', '--look')).stderr).toContain('Revoked the signing keys');
    expect(await trust.list()).toEqual([]);
  });

  it("trusts a user's signing keys only while the user has access", async () => {
    await mesh(['keygen', 'alice'], { cwd: folder.path });
    const output = await access('add', 'alice.pub', '--app', 'site');
    expect(output.stderr).toContain('This key only signs packages.');
    const trust = createTrustStore(folder.file('home/trust.json'));
    const [entry] = await trust.list();
    expect(entry).toMatchObject({
      name: expect.stringMatching(/^alice-[0-9a-f]{8}$/),
      app: 'site',
    });
    const key = Buffer.from(entry.publicKey, 'hex');
    await trustSigner(home(), 'alice', key, 'site');
    await trust.add(key, { name: 'by-hand', app: 'shop' });
    await expect(trustSigner(home(), 'bob', key, 'blog')).rejects.toMatchObject({
      code: 'MESH_ERR_ACCESS_UNKNOWN',
    });
    const byHand = { ...entry, name: 'by-hand', app: 'shop' };
    await access('set', 'alice', '--app', 'site', '--app', 'blog');
    await trustSigner(home(), 'alice', key, 'blog');
    await access('set', 'alice', '--app', 'blog');
    expect(await trust.list()).toEqual([byHand, { ...entry, app: 'blog' }]);
    await access('rm', 'alice');
    expect(await trust.list()).toEqual([byHand]);
    expect(await distrustSigners(home(), ['alice'], null)).toEqual([]);
  });

  it('refuses an invalid key or name, and denies access if the user list is damaged', async () => {
    writeFileSync(folder.file('note.pub'), 'hello');
    expect(await failure('add', 'note.pub')).toMatchObject({ code: 'MESH_ERR_ACCESS_KEY' });
    expect(await failure('add', '.')).toMatchObject({ code: 'MESH_ERR_ACCESS_KEY' });
    expect(await failure('add', 'nowhere.pub')).toMatchObject({ code: 'MESH_ERR_CLI_INPUT' });
    const key = keyOf('id_ed25519', '');
    expect(await failure('add', key)).toMatchObject({ message: expect.stringContaining('--name') });
    expect(await failure('add', key, '--name', 'A B')).toMatchObject({
      code: 'MESH_ERR_CLI_USAGE',
    });
    await access('add', key, '--name', 'alice', '--all-apps');
    expect(await failure('shell', 'alice', 'SHA256:x')).toMatchObject({
      code: 'MESH_ERR_ACCESS_REFUSED',
      message: expect.stringMatching(/key.*alice/),
    });
    appendFileSync(folder.file('home/people.json'), '}');
    expect(await failure('shell', 'alice', 'SHA256:x')).toMatchObject({
      code: 'MESH_ERR_ACCESS_FILE',
    });
  });
});
