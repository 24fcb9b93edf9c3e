/** @module-tag slow */
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { asUser } from '../../../../../runtime/mesh/access/current-user.ts';
import type { User } from '../../../../../runtime/mesh/access/permissions.ts';
import { appWorld, type AppWorld } from '../../../../support/apps/app-world.ts';
import { mesh } from '../../../../support/mesh/command.ts';
import { repetitions } from '../../../../support/repetitions.ts';
import { scratch } from '../../../../support/scratch.ts';
import { until } from '../../../../support/until.ts';

const SERVER = `require('http').createServer((q, r) => r.end()).listen(process.env.PORT, '127.0.0.1');`;

const shop = (version: number, more = {}, server = SERVER) => ({
  'mesh.json': JSON.stringify({ version: `${version}.0.0`, health: { stableMs: 20 }, ...more }),
  Procfile: 'web: exec node server.js\n',
  'server.js': server,
});
const withWorker = (version: number) => ({
  ...shop(version),
  Procfile: 'web: exec node server.js\nmail: exec sleep 1000\n',
});
const job = (script: string) => ({
  'mesh.json': JSON.stringify({
    schedule: '0 0 1 1 *',
    data: true,
    runtime: { command: 'sh', args: ['-c', script] },
  }),
});

const statusOf = (world: AppWorld, app: string) => world.mesh().control.status(app);
const untilState = (world: AppWorld, app: string, state: string) =>
  until(async () => (await statusOf(world, app)).state === state, `${app} is ${state}`);

/** Kills the app's instances until it is in a crash loop. */
async function crashLoop(world: AppWorld, app: string): Promise<void> {
  const killed = new Set<number>();
  await until(async () => {
    const { state, instances } = await statusOf(world, app);
    if (state === 'crash_looping') return true;
    for (const { pid, role } of instances)
      if (role === 'active' && pid !== null && !killed.has(pid)) {
        killed.add(pid);
        process.kill(pid, 'SIGKILL');
      }
    return false;
  }, `${app} is in a crash loop`);
}

/** The commands in the output. A command ends with its line, its sentence or its backtick. */
const commandsIn = ({ stdout, stderr }: { stdout: string; stderr: string }): string[] =>
  [...`${stdout}${stderr}`.matchAll(/(?<=: |with |run |with `)mesh .*?(?=[.,] |\.?$|`)/gm)].map(
    ([command]) => command,
  );

interface Situation {
  /** Default: `shop`. */
  readonly app?: string;
  readonly arrange: (world: AppWorld) => Promise<unknown>;
  readonly advice: readonly string[];
  /** The state after all advice was followed. Default: not checked. */
  readonly state?: string;
}

const SITUATIONS: Record<string, Situation> = {
  'a crash loop of the only version': {
    async arrange(world) {
      await world.deploy('shop', shop(1));
      await crashLoop(world, 'shop');
    },
    advice: ['mesh logs shop'],
  },
  'a crash loop after a reverted deployment': {
    async arrange(world) {
      for (const version of [1, 2]) await world.deploy('shop', shop(version));
      await expect(world.deploy('shop', shop(3, {}, 'process.exit(1)'))).rejects.toThrow('revert');
      await crashLoop(world, 'shop');
    },
    advice: ['mesh logs shop', 'mesh rollback shop'],
    state: 'running',
  },
  'a crash loop after a rollback to the first version': {
    async arrange(world) {
      for (const version of [1, 2]) await world.deploy('shop', shop(version));
      await world.run('rollback', 'shop');
      await crashLoop(world, 'shop');
    },
    advice: ['mesh logs shop'],
  },
  'a crash loop of a Procfile process': {
    app: 'shop-mail',
    async arrange(world) {
      for (const version of [1, 2]) await world.deploy('shop', withWorker(version));
      await crashLoop(world, 'shop-mail');
    },
    advice: ['mesh logs shop-mail', 'mesh rollback shop'],
    state: 'running',
  },
  'a failed first deployment': {
    arrange: (world) =>
      expect(world.deploy('shop', shop(1, {}, 'process.exit(1)'))).rejects.toThrow('failed'),
    advice: ['mesh logs shop'],
  },
  'a stopped app whose package has another name': {
    async arrange(world) {
      await world.deploy('blog', shop(1));
      await world.run('run', 'shop', (await statusOf(world, 'blog')).plan.digest, '--any-name');
      await world.run('stop', 'shop');
    },
    advice: ['mesh restart shop'],
    state: 'running',
  },
  'an app that was stopped during a rollback': {
    async arrange(world) {
      for (const version of [1, 2])
        await world.deploy('shop', shop(version, { health: { stableMs: 20, warmupMs: 500 } }));
      await world.mesh().control.rollback('shop');
      await world.mesh().control.stopApp('shop');
    },
    advice: ['mesh restart shop'],
    state: 'running',
  },
  'an app that was scaled to zero, and then stopped': {
    async arrange(world) {
      await world.deploy('shop', shop(1));
      await world.run('scale', 'shop', '0');
      await world.run('stop', 'shop');
    },
    advice: ['mesh scale shop 1'],
    state: 'running',
  },
  'a Procfile process without instances': {
    app: 'shop-mail',
    async arrange(world) {
      await world.deploy('shop', withWorker(1));
      await world.run('scale', 'shop', 'mail=0');
      await untilState(world, 'shop-mail', 'stopped');
    },
    advice: ['mesh scale shop-mail 1'],
    state: 'running',
  },
  'a Procfile process of a stopped app': {
    app: 'shop-mail',
    async arrange(world) {
      await world.deploy('shop', withWorker(1));
      await world.run('stop', 'shop');
    },
    advice: ['mesh restart shop-mail'],
    state: 'running',
  },
  'a stopped job': {
    async arrange(world) {
      await world.deploy('shop', job('true'));
      await world.run('stop', 'shop');
    },
    advice: ['mesh restart shop'],
    state: 'scheduled',
  },
  'a job whose last run failed': {
    async arrange(world) {
      await world.deploy('shop', job('cd $MESH_DATA_DIR; test -e once || ! touch once'));
      await world.run('job', 'run', 'shop');
    },
    advice: ['mesh logs shop', 'mesh job run shop'],
    state: 'scheduled',
  },
};

const VIEWER: User = { name: 'vera', apps: null, may: 'look' };
const DEPLOYER: User = { name: 'dora', apps: ['shop', 'shop-mail'], may: 'deploy' };

const runAs = (world: AppWorld, user: User | undefined, command: string) =>
  mesh(command.split(' ').slice(1), { cwd: world.file(''), ...(user && { env: asUser(user) }) });

/** Only the nightly proof arranges the other situations. */
const USUAL = [
  'a crash loop after a reverted deployment',
  'a Procfile process of a stopped app',
  'a job whose last run failed',
];

describe('the advice of `mesh status`', () => {
  it.each(repetitions(USUAL, Object.keys(SITUATIONS)))('works for %s', async (name) => {
    const { app = 'shop', arrange, advice, state } = SITUATIONS[name];
    await using world = await appWorld();
    await arrange(world);

    const [owner, deployer, viewer] = await Promise.all(
      [undefined, DEPLOYER, VIEWER].map((user) => runAs(world, user, `mesh status ${app}`)),
    );
    expect([owner, deployer, viewer].map(commandsIn)).toEqual([
      advice,
      advice,
      advice.filter((command) => command.startsWith('mesh logs')),
    ]);

    for (const command of advice)
      expect(await runAs(world, DEPLOYER, command), command).toMatchObject({ exitCode: 0 });
    if (state !== undefined) await untilState(world, app, state);
  });

  it('says which of its commands only the administrator may run', async () => {
    await using world = await appWorld();
    await world.deploy('shop', shop(1, { data: true }));
    rmSync(world.file('.mesh/data/shop'), { recursive: true });
    await world.restart('SIGTERM');
    await untilState(world, 'shop', 'crash_looping');
    expect((await runAs(world, DEPLOYER, 'mesh status')).stderr).toContain(
      'shop: dora may not run `mesh restore`, `mesh data import`, or `mesh data init`. Ask the administrator of this mesh.\n',
    );
    expect((await world.run('status')).stderr).toMatch(/ run mesh data init shop\.\n$/);
    expect(await world.run('data', 'init', 'shop')).toMatchObject({ exitCode: 0 });
  });

  it('names an app in its first release command, and advises nothing for one that is being removed', async () => {
    await using world = await appWorld();
    await using gate = createServer().listen(0, '127.0.0.1');
    await once(gate, 'listening');
    const slow = {
      release: ['node', '-e', `net.connect(${gate.address().port}, '127.0.0.1').resume()`],
    };
    const releasing = async () => (await once(gate, 'connection'))[0];

    const first = world.deploy('shop', shop(1, slow));
    const firstRelease = await releasing();
    expect((await world.run('status')).stderr).toBe(
      'shop is not deployed yet. Its release command is running.\n',
    );
    expect((await world.run('restart', 'shop')).stderr).toContain('shop is not deployed yet.');
    firstRelease.end();
    await first;

    const second = expect(world.deploy('shop', shop(2, slow))).rejects.toThrow('newer command');
    const secondRelease = await releasing();
    const removal = world.run('rm', 'shop');
    await untilState(world, 'shop', 'stopped');
    expect((await world.run('status', 'shop')).stderr).toBe('shop is being removed.\n');
    secondRelease.end();
    await Promise.all([second, removal]);
  });

  it('names the server if it was given with --host', async () => {
    using folder = scratch();
    const advice = 'The mesh is running. See: mesh alerts ls. Start it: mesh restart shop';
    writeFileSync(folder.file('ssh'), `#!/bin/sh\necho '${advice}' >&2\n`, { mode: 0o755 });
    const options = { cwd: folder.path, env: { PATH: folder.path } };
    expect((await mesh(['--host', 'me@alpha', 'status'], options)).stderr).toBe(
      'The mesh is running. See: mesh --host me@alpha alerts ls. Start it: mesh --host me@alpha restart shop\n',
    );
  });
});
