/** One file and one command, from a laptop over a real sshd and on the server itself. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { createTrustStore } from '../../runtime/workload/spore/trust.fs.ts';
import { needsSshd, startSshServer } from '../support/ssh-server.ts';

const SERVER = `const { TEXT, KEY, MESH_SERVICE_DB, PORT } = process.env;
require('http').createServer((_, answer) => answer.end([TEXT, KEY, !!MESH_SERVICE_DB].join())).listen(PORT, '127.0.0.1');`;

const app = (name, ...lines) =>
  [`[apps.${name}]`, 'source = "app"', 'health.stableMs = 0', ...lines, ''].join('\n');
const office = (text) =>
  app(
    'shop',
    'after = ["db"]',
    'secrets = ["KEY"]',
    `env.TEXT = "${text}"`,
    `hosts = ["${text}.example"]`,
  ) + app('db', 'type = "tcp"', 'data = true');

describe('mesh apply', needsSshd, () => {
  it('stores no package and trusts no key with --plan over SSH', async () => {
    await using server = await startSshServer();
    const write = (name, text) => writeFileSync(join(server.laptop, name), text);
    const plan = () => server.type('--host', 'server', 'apply', '--plan');
    const stored = async () => [
      readdirSync(server.home, { recursive: true }).filter((path) => path.endsWith('.spore')),
      await createTrustStore(homePaths(server.home).trust).list(),
    ];
    mkdirSync(join(server.laptop, 'app'));
    write('app/server.js', SERVER);
    write('app/words.txt', '');
    write('apps.toml', app('shop'));
    const before = await stored();
    expect(await plan()).toMatchObject({ exitCode: 0, stdout: 'shop: new\n1 app would change.\n' });
    expect(await stored()).toEqual(before);

    await server.type('--host', 'server', 'apply');
    const deployed = await stored();
    expect((await plan()).stdout).toMatch(/^shop: unchanged/);
    write('app/server.js', `${SERVER}\n`);
    expect((await plan()).stdout).toMatch(/^shop: change files/);
    write('app/.gitignore', 'words.txt');
    write('app/.meshignore', '');
    expect((await plan()).stderr).toContain('!words.txt');
    await server.type('keygen', 'other');
    await server.type('build', 'app', '--key', 'other.key', '-o', 'app.spore');
    write('apps.toml', '[apps.app]\nsource = "app.spore"');
    expect((await plan()).stderr).toContain('MESH_ERR_SPORE_UNTRUSTED');
    expect(await stored()).toEqual(deployed);
  });

  it('deploys in order, rolls everything back if one app fails, and is idempotent', async () => {
    await using server = await startSshServer();
    const control = connectControl(server.home);
    const file = join(server.laptop, 'apps.toml');
    const answer = async () => (await fetch(`${server.edgeUrl}/shop/`)).text();
    mkdirSync(join(server.laptop, 'app'));
    writeFileSync(join(server.laptop, 'app/server.js'), SERVER);
    for (const name of ['shop', 'broken'])
      await control.configure({ app: name, secrets: { KEY: 'swordfish' } });

    writeFileSync(file, office('one'));
    const first = await server.type('--host', 'server', 'apply');
    expect(first.stdout.trim(), first.stderr).toBe(
      'db: new\nshop: new, add host one.example, add variable TEXT\n2 apps changed.',
    );
    expect(await answer()).toBe('one,swordfish,true');
    const { stdout: exported } = await server.typeThere('export');
    expect(exported).not.toContain('swordfish');

    writeFileSync(file, office('two') + app('broken', 'command = "false"', 'env.A = 1'));
    const failed = await server.typeThere('apply', file);
    expect([failed.exitCode, failed.stdout]).toEqual([1, expect.stringMatching(/^db: unchanged/)]);
    expect(failed.stderr).toMatch(
      /broken failed. All apps are in their previous state[^]*MESH_ERR_CLI_PROJECT_FAILED/,
    );
    expect(await answer()).toBe('one,swordfish,true');
    expect(await control.settings('broken')).toEqual({ env: {}, secrets: ['KEY'] });

    writeFileSync(file, exported.replace('"one"', '"three"'));
    expect((await server.type('--host', 'server', 'apply', '--plan')).stdout).toContain(
      '1 app would change',
    );
    writeFileSync(file, exported);
    expect((await server.typeThere('apply', file)).stdout).toContain('Nothing to change.');
    const generations = (await control.apps()).map(({ plan }) => [plan.app, plan.generation]);
    expect(Object.fromEntries(generations)).toEqual({ db: 1, shop: 3 });

    // What the key of the laptop has signed could not start again.
    const [{ name }] = JSON.parse((await server.typeThere('trust', 'ls', '--json')).stdout);
    await server.typeThere('trust', 'rm', name);
    writeFileSync(file, office('one'));
    expect((await server.typeThere('apply', file)).stdout).toContain(
      'db: sign with a key that is trusted',
    );
    expect((await server.typeThere('restart', 'db')).exitCode).toBe(0);
  });
});
