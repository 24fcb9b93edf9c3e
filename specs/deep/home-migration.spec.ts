/** The migration of a state directory, on servers that share etcd and in a live upgrade from the previous release. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { runningPeer } from '../../runtime/gossip/peer/control-socket.ts';
import { HomeMigration } from '../../runtime/mesh/migration/home-migration.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { EtcdControlPlane } from '../../runtime/workload/fabric/control-plane.etcd.ts';
import { PREVIOUS_RELEASE, ROOT, sharedCheckOut } from '../compat/releases.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { startEtcd } from '../support/etcd.ts';
import { needs } from '../support/needs.ts';
import { BY_030, TEXT, TODAY, listOf, oldHome } from '../support/old-values.ts';
import { put, scratch } from '../support/scratch.ts';
import { errorWith } from '../support/thrown-code.ts';
import { eventually } from '../support/until.ts';

async function serverOf({ urls }, prefix, server, listed) {
  const etcd = new EtcdClient({ urls });
  const options = { etcd, prefix, server, agents: [server], info: '{}', onContact: () => {} };
  const controlPlane = new EtcdControlPlane(options);
  const home = oldHome({ server, controlPlane });
  await controlPlane.contact;
  await home.fabric.registerAgent({ node: server, cpuMilli: 0, memoryMb: 0 });
  home.usedBy('0.6.0');
  const entries = listed.map((text) => ['V', text]);
  put(home.dir.path, { 'earlier-release.json': listOf('0.2.0', 'hello', entries) });

  const warnings = [];
  async function upgrade() {
    const migration = await HomeMigration.begin(home.paths);
    await migration.escapeValues(controlPlane, (_, error) => warnings.push(error));
    migration.finish();
    return migration.guard(home.variables);
  }
  return { ...home, warnings, upgrade };
}

describe('HomeMigration on several servers', needs('etcd'), () => {
  it('escapes a value once, whether the servers start together or later', async () => {
    await using cluster = await startEtcd(1);
    const prefix = `/mesh/${randomUUID()}`;
    const texts = ['$MESH_SERVICE_DB', '$$MESH_SERVICE_DB'];
    await using alpha = await serverOf(cluster, prefix, 'alpha', texts);
    const plans = [await alpha.set({ V: texts[0] }), await alpha.set({ V: texts[1] })];
    await using beta = await serverOf(cluster, prefix, 'beta', texts);
    await Promise.all([alpha.upgrade(), beta.upgrade()]);

    plans.push(await alpha.set({ V: texts[0] }));
    await using gamma = await serverOf(cluster, prefix, 'gamma', texts);
    await gamma.upgrade();
    const values = await Promise.all(plans.map(async (plan) => (await gamma.variables.of(plan)).V));
    expect(values).toEqual([...texts, 'db:1']);
    expect([alpha, beta, gamma].flatMap(({ warnings }) => warnings)).toEqual([]);
  });

  it('holds back only the affected app until there is a quorum', async () => {
    await using cluster = await startEtcd(1);
    await using alpha = await serverOf(cluster, `/mesh/${randomUUID()}`, 'alpha', [TEXT]);
    const affected = await alpha.set({ V: TEXT });
    const other = await alpha.set({ V: TEXT }, {}, { app: 'other' });
    await cluster.kill(0);

    const variables = await alpha.upgrade();
    const unavailable = errorWith('MESH_ERR_FABRIC_UNAVAILABLE', 'quorum');
    expect(alpha.warnings).toEqual([unavailable]);
    await expect(variables.of(affected)).rejects.toEqual(unavailable);
    expect(await variables.of(other)).toMatchObject({ V: TODAY });

    cluster.start(0);
    await eventually(async () => expect(await variables.of(affected)).toMatchObject({ V: TEXT }));
  });
});

const versionOf = (home) => JSON.parse(readFileSync(join(home, 'home.json'), 'utf8')).version;

const ECHO = `require('http').createServer((request, response) => {
  const { V, S, LATER, MESH_SERVICE_DB } = process.env;
  response.end(JSON.stringify({ V, S, LATER }).replaceAll(MESH_SERVICE_DB, 'db:1'));
}).listen(process.env.PORT, '127.0.0.1');`;

it(
  'gives an app the values that it had with 0.3.0 and 0.6.0, after a failed upgrade, a live upgrade and a restore',
  needs('git', 'an earlier release', 'restic'),
  async () => {
    using dir = scratch();
    chmodSync(dir.path, 0o711);
    put(dir.path, { 'echo/server.js': ECHO, 'echo/mesh.json': '{"health":{"stableMs":0}}' });
    const env = { ...minimalEnv(), MESH_HOME: dir.file('home'), MESH_APPS_DIR: dir.file('apps') };
    const commandOf =
      (checkout) =>
      (args, more = {}) =>
        execa(process.execPath, [join(checkout, 'runtime/cli/main.ts'), ...args], {
          cwd: dir.path,
          env,
          ...more,
        });
    const [first, previous] = ['0f76b489', PREVIOUS_RELEASE].map((release) =>
      commandOf(sharedCheckOut(release)),
    );
    const today = commandOf(ROOT);
    const port = String(await freePort());
    const values = async () => (await fetch(`http://127.0.0.1:${port}/echo/`)).json();
    const relay = ['--relay', `http://127.0.0.1:${await freePort()}`];
    const expected = { V: BY_030, S: BY_030, LATER: TODAY };
    async function up(command, ...more) {
      const child = command(['up', '--port', port, '--nodes', '1', ...more], { reject: false });
      await eventually(() => command(['ps']));
      return { [Symbol.asyncDispose]: async () => void (child.kill(), await child) };
    }

    {
      await using _running = await up(first);
      await first(['run', 'db', './echo']);
      await first(['env', 'set', 'echo', `V=${TEXT}`]);
      await first(['secret', 'set', 'echo', 'S'], { input: TEXT });
      await first(['run', 'echo', './echo']);
      expect(await values()).toEqual({ V: BY_030, S: BY_030 });
      await first(['backup', './vault'], { input: 'words' });
    }
    {
      await using _running = await up(previous);
      await previous(['env', 'set', 'echo', `LATER=${TEXT}`]);
      expect(await values()).toEqual(expected);
      for (const args of [
        ['msg', 'ls'],
        ['peer', 'start', ...relay],
      ])
        await expect(today(args)).rejects.toThrow('MESH_ERR_CONTROL_TOO_OLD');
    }
    {
      await using _running = await up(previous, ...relay);
      const keys = () => readFileSync(dir.file('home/hidden-keys.json'), 'utf8');
      const before = keys();
      // The new runtime fails at its last step, and the previous one serves again, with its peer.
      await using stranger = createServer().listen(0, '127.0.0.1');
      await once(stranger, 'listening');
      put(dir.path, { 'mesh.toml': `admin_port = ${stranger.address().port}` });
      await expect(today(['upgrade'])).rejects.toThrow('MESH_ERR_CLI_UPGRADE');
      await eventually(async () => expect(await values()).toEqual(expected));
      await previous(['msg', 'ls']);
      expect([versionOf(env.MESH_HOME), keys()]).toEqual([1, before]);

      rmSync(dir.file('mesh.toml'));
      await today(['upgrade']);
      await eventually(async () => expect(await runningPeer(env.MESH_HOME)).toBeDefined());
      await today(['restart', 'echo']);
      expect(await values()).toEqual(expected);
      await eventually(() => expect(versionOf(env.MESH_HOME)).toBe(2));
    }
    const { stderr } = await previous(['up', '--port', port], { reject: false });
    expect(stderr).toContain('MESH_ERR_CONTROL_HOME_UNUSABLE');

    env.MESH_HOME = dir.file('restored');
    await today(['restore', './vault'], { input: 'words' });
    await using _running = await up(today);
    await eventually(async () => expect(await values()).toEqual({ V: BY_030, S: BY_030 }));
  },
);
