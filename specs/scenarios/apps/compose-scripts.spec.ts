/**
 * Scripts that call the apps of a converted project by the names of their services.
 * @module-tag nightly
 */
import { chmodSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { appWorld } from '../../support/apps/app-world.ts';
import { mesh } from '../../support/mesh/command.ts';
import { needs } from '../../support/needs.ts';
import { put } from '../../support/scratch.ts';
import { needsSshd, startSshServer } from '../../support/ssh-server.ts';

const PROJECT = {
  'compose.yaml': `services:
  store: { build: store, expose: [80], volumes: ["files:/data"], environment: [SELF=$$MESH_SERVICE_STORE] }
volumes: { files: }`,
  'store/mesh.json': '{ "health": { "stableMs": 0 } }',
  'store/Procfile': 'web: node server.js\nconsole: sh',
  'store/server.js': `console.log('started');
require('http').createServer((q, r) => r.end(process.env[q.url.slice(1) || 'MESH_APP'])).listen(process.env.PORT, '127.0.0.1');`,
};

async function ok(running) {
  const { exitCode, stdout, stderr } = await running;
  expect(exitCode, stderr + stdout).toBe(0);
  return stdout;
}

/** The app does not use its volume, so it need not move its files. */
const accepted = (draft) => draft.replace(/^unconverted = .*/m, '');

async function blogWorld() {
  const world = await appWorld();
  const env = { MESH_AUTHORIZED_KEYS: world.file('authorized_keys') };
  const run = (line, more = {}) =>
    mesh(line.split(' '), { cwd: world.file('.'), env: { ...env, ...more } });
  const apply = async (folder) => {
    world.put(folder, PROJECT);
    world.put(folder, { 'apps.toml': accepted(await ok(run(`convert ${folder}/compose.yaml`))) });
    await ok(run(`apply ${folder}/apps.toml`));
  };
  return { ...world, run, apply };
}

describe('the name of a service', () => {
  it('finds its app, unless another app has that name too', async () => {
    await using world = await blogWorld();
    const { run, ask } = world;
    const { control, edgeUrl } = world.mesh();
    const appOf = async (name) => JSON.parse(await ok(run(`history ${name} --json`)))[0].app;
    await world.apply('blog');

    await ok(run('env set store COLOR=red', { COMPOSE_PROJECT_NAME: 'blog' }));
    expect(await ask('store', '/COLOR')).toBe('red');
    expect(await (await fetch(`${edgeUrl}/store/`)).text()).toBe('blog-store');
    expect(await ok(run('exec store -- cat /etc/hosts'))).toMatch(
      / store\.localhost|^(?![^]*blog-store)/,
    );
    expect(await appOf('store-console')).toBe('blog-store-console');
    const alerts = await ok(
      run(`notify add ${edgeUrl} --untested --app store,store-console --json`),
    );
    expect(JSON.parse(alerts).apps).toEqual(['blog-store', 'blog-store-console']);
    expect((await run('rm store')).stderr).toContain('MESH_ERR_FABRIC_UNKNOWN_APP');

    await world.apply('wiki');
    expect(await ask('store')).toBe('404');
    expect((await run('stop store')).stderr).toMatch(/blog-store or wiki-store[^]*UNKNOWN_APP/);
    expect(await ask('wiki-store', '/SELF')).toBe(
      await ask('wiki-store', '/MESH_SERVICE_WIKI_STORE'),
    );
    await control.remove('wiki-store');

    world.put('blog', { 'store/mesh.json': '{ "data": true, "health": { "stableMs": 0 } }' });
    await ok(run('deploy store blog/store'));
    expect([await appOf('store'), await ask('store')]).toEqual(['store', 'store']);
    await control.remove('store');
    expect(await ask('store')).toBe('blog-store');
    expect(JSON.parse(await ok(run('data prune store --json'))).app).toBe('store');
    await control.remove('store', true);

    await world.mesh().stop();
    expect(await ok(run('logs store'))).toContain('started');
    expect(await ok(run('data export store'))).toBe('store-data.tar.gz\n');
  });

  it('gives users the rights that they have for the real app', needs('ssh-keygen'), async () => {
    await using world = await blogWorld();
    const { control } = world.mesh();
    await world.apply('blog');
    const addUser = async (name, options) => {
      await execa('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', world.file(name)]);
      await ok(world.run(`access add ${name}.pub --name ${name} ${options}`));
      const keys = readFileSync(world.file('authorized_keys'), 'utf8');
      const [login] = new RegExp(`${name} SHA256:[^"]+`).exec(keys);
      return (line) => world.run(`access shell ${login}`, { SSH_ORIGINAL_COMMAND: `mesh ${line}` });
    };
    const REFUSED = 'MESH_ERR_ACCESS_REFUSED';
    const { digest } = (await control.status('blog-store')).plan;

    const deployer = await addUser('alice', '--app blog-store');
    expect(await ok(deployer('env ls store'))).toContain('SELF=');
    expect(await deployer('env set store A=1')).toMatchObject({
      exitCode: 2,
      stderr: expect.stringContaining('mesh env set blog-store A=1\n'),
    });
    expect((await deployer('env set store A=1 --exact')).stderr).toContain(REFUSED);
    expect((await deployer(`run store ${digest}`)).stderr).toContain(REFUSED);
    await ok(deployer(`run blog-store ${digest} --min 0 --max 0 --origin '{"project":"other"}'`));
    expect((await control.history('blog-store'))[0].origin).toMatchObject({
      by: 'alice',
      project: 'blog',
    });

    const viewer = await addUser('bob', '--app blog-store --look');
    expect(await ok(viewer('logs store'))).toContain('started');
    expect((await viewer('stop store')).stderr).toContain(REFUSED);

    const stranger = await addUser('carol', '--app store');
    const { stderr } = await stranger('logs store');
    expect(stderr).toContain('MESH_ERR_FABRIC_UNKNOWN_APP');
    expect(stderr).not.toContain('blog');
    for (const line of ['env set store A=1', 'env set store B=2 --exact']) await ok(stranger(line));
    expect((await control.settings('store')).env).toEqual({ A: '1', B: '2' });
  });

  it('works with --host, as does a release in a new folder', needsSshd, async () => {
    await using server = await startSshServer();
    chmodSync(join(server.laptop, '../server'), 0o711);
    const run = (line) => server.type('--host', 'server', ...line.split(' '));
    const apply = async (folder, files = {}, options = '') => {
      const path = join(server.laptop, folder);
      put(path, { ...PROJECT, ...files });
      put(path, { 'apps.toml': accepted(await ok(run(`convert ${folder}/compose.yaml`))) });
      return run(`apply ${folder}/apps.toml${options}`);
    };

    await ok(apply('blog'));
    await ok(run('data export store'));
    expect(existsSync(join(server.laptop, 'store-data.tar.gz'))).toBe(true);
    await ok(run('data import store store-data.tar.gz --force'));

    await ok(apply('r1', { '.env': 'COMPOSE_PROJECT_NAME=' }));
    expect(await ok(apply('r2', {}, ' --adopt'))).toContain('store: join project r2');
    for (const folder of ['r3', 'copy'])
      expect((await apply(folder)).stderr).toContain('mesh apply --adopt');
  });
});
