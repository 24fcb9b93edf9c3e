/** Two people and two apps, over a real sshd. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { EXIT } from '../../runtime/cli/exit-code.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import { mesh, startMeshCommand } from '../support/mesh/command.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { needsSshd, startSshd } from '../support/ssh/server.ts';
import { nextOutput } from '../support/until.ts';

const REFUSED = 'MESH_ERR_ACCESS_REFUSED';
const SERVER = `console.log('ready'); require('http').createServer((_, to) => to.end('alice')).listen(process.env.PORT)`;

/** The mesh runs in this process, so nothing may block it. */
const run = execa({ reject: false, stdin: 'ignore' });

describe('mesh access over SSH', needsSshd, () => {
  it('lets each key run only what its role allows on its app', async () => {
    await using world = await meshWorld();
    const running = await world.start();
    const control = await serveControl(running, { home: world.home });
    await using _ = { [Symbol.asyncDispose]: () => control.close() };
    for (const name of ['site', 'shop']) {
      const digest = await world.spore({ version: '1.0.0', name });
      await deploy(running, digest, { app: name, min: 1, max: 1 });
    }
    mkdirSync(world.file('ssh'));
    await using sshd = await startSshd(world.file('ssh'));
    const env = { MESH_HOME: world.home, MESH_AUTHORIZED_KEYS: sshd.authorizedKeys };
    const here = (...args) => mesh(args, { cwd: world.file('.'), env });
    await here('access', 'add', sshd.keyOf('alice'), '--app', 'site');
    await here('access', 'add', sshd.keyOf('bob'), '--app', 'site', '--look');

    /** As from a laptop whose ~/.ssh/config knows the machine. */
    const as = (name) => {
      const config = sshd.configOf(name);
      mkdirSync(world.file(name));
      const wrapper = `#!/bin/sh\n[ "$1" = -F ] && shift 2\nexec /usr/bin/ssh -F ${config} "$@"\n`;
      writeFileSync(world.file(`${name}/ssh`), wrapper, { mode: 0o755 });
      const env = {
        PATH: `${world.file(name)}:${process.env.PATH}`,
        XDG_CONFIG_HOME: world.file(name),
      };
      const options = { cwd: world.file(name), env };
      const there = (args) => ['--host', 'mesh.example', ...args];
      return {
        mesh: (...args) => mesh(there(args), options),
        start: (...args) => startMeshCommand(there(args), options),
        git: (...args) => run('git', args, { ...options, env: { ...process.env, ...env } }),
        ssh: (...args) => run('ssh', ['-F', config, ...args]),
      };
    };
    const alice = as('alice');
    const bob = as('bob');

    const refused = async (run) => {
      const { exitCode, stdout } = await run;
      expect(exitCode).not.toBe(0);
      return JSON.parse(stdout).error.code;
    };
    const restarted = await alice.mesh('restart', 'site', '--json');
    expect(restarted).toMatchObject({ exitCode: 0 });
    const { deployments } = JSON.parse((await bob.mesh('status', 'site', '--json')).stdout);
    expect(deployments[0]).toMatchObject({ outcome: 'succeeded', origin: { by: 'alice' } });
    writeFileSync(world.file('alice/server.js'), SERVER);
    const push = (app) => alice.git('push', `mesh.example:${app}`, 'HEAD:main');
    await alice.git('init', '--quiet');
    await alice.git('add', 'server.js');
    const who = ['-c', 'user.name=Alice', '-c', 'user.email=alice@example.com'];
    await alice.git(...who, 'commit', '--quiet', '--message', 'Greet');
    expect(await push('site')).toMatchObject({ exitCode: 0 });
    expect((await push('shop')).stderr).toContain(REFUSED);
    const history = JSON.parse((await bob.mesh('history', 'site', '--json')).stdout);
    expect(history[0]).toMatchObject({ origin: { by: 'alice', subject: 'Greet' } });
    expect(await alice.mesh('run', 'site', 'server.js')).toMatchObject({ exitCode: 0 });
    const trusted = JSON.parse((await here('trust', 'ls', '--json')).stdout);
    expect(trusted).toContainEqual(
      expect.objectContaining({ app: 'site', name: expect.stringMatching(/^alice-/) }),
    );
    expect(await refused(alice.mesh('run', 'shop', 'server.js', '--json'))).toBe(REFUSED);
    const rows = JSON.parse((await alice.mesh('ps', '--json')).stdout);
    expect(new Set(rows.map(({ app }) => app))).toEqual(new Set(['site']));

    expect(await refused(alice.mesh('restart', 'shop', '--json'))).toBe(REFUSED);
    expect(await refused(bob.mesh('restart', 'site', '--json'))).toBe(REFUSED);
    expect(await refused(alice.mesh('access', 'ls', '--json'))).toBe(REFUSED);

    // What else ssh(1) can ask for.
    expect(await alice.ssh('mesh.example')).toMatchObject({
      exitCode: 0,
      stdout: expect.stringContaining('Shell access is not available.'),
    });
    expect(await alice.ssh('mesh.example', 'id')).toMatchObject({
      exitCode: EXIT.verification,
      stdout: '',
    });
    expect(await alice.ssh('-s', 'mesh.example', 'sftp')).toMatchObject({ stdout: '' });
    const forwarded = await alice.ssh(
      '-W',
      `127.0.0.1:${new URL(running.edgeUrl).port}`,
      'mesh.example',
    );
    expect(forwarded.stderr).toContain('administratively prohibited');

    const removed = () => here('access', 'rm', 'alice', '--json');
    expect(JSON.parse((await removed()).stdout)).toMatchObject({ apps: ['site'] });
    const following = bob.start('logs', 'site', '-f');
    const output = text(following.stderr);
    await nextOutput(following.stdout);
    await here('access', 'rm', 'bob');
    expect(await output).toContain('The permissions of bob have changed.');
    expect((await bob.ssh('mesh.example', 'mesh ps')).stderr).toContain('Permission denied');
  });
});
