/**
 * The failure scenarios in `docs/high-availability.md`, with clocks that differ by an hour.
 * @module-tag nightly
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { InstanceView } from '../../runtime/workload/mesh-status.ts';
import { joinServers, openLab, type Lab, type LabServer } from '../support/mesh/lab.ts';
import { instancesOn, serversOn, statesOn, writeApp } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { eventually, until } from '../support/until.ts';

const need = needs('root', 'ip', 'etcd', 'curl', 'faketime');

const nodesOn = (server: LabServer, app = 'hello'): string[] =>
  instancesOn(server, app)
    .map(({ node }) => node)
    .toSorted();
const votersOn = (server: LabServer): string[] =>
  serversOn(server)
    .filter(({ isVoter }) => isVoter)
    .map(({ name }) => name)
    .toSorted();

const problemsOn = (server: LabServer): string =>
  serversOn(server)
    .flatMap(({ problems }) => problems)
    .join('\n');

/** One instance on each, also where a machine that was silent for long has lost its own. */
async function spread(server: LabServer): Promise<void> {
  // Machines hear each other before their etcd is back.
  await until(() => serversOn(server).every(({ hasMajority }) => hasMajority === true));
  server.mesh('restart', 'hello');
  // Those that were replaced are still ending.
  await eventually(() => expect(nodesOn(server)).toEqual(ALL));
}

const ALL = ['alpha', 'beta', 'gamma'];
const ALIVE = ['alive', 'alive', 'alive'];

describe('a mesh on three servers, when', need, () => {
  let lab: Lab;
  let alpha: LabServer;
  let beta: LabServer;
  let gamma: LabServer;

  beforeAll(async () => {
    if ('skip' in need) return;
    lab = openLab(3);
    [alpha, beta, gamma] = lab.machines as [LabServer, LabServer, LabServer];
    beta.skew('+1h');
    gamma.skew('-1h');
    await joinServers(lab, ALL);
    const folder = writeApp(lab, 'response.end(MESH_NODE)');
    beta.mesh('run', 'hello', folder, '--min', '3');
    gamma.mesh('run', 'once', folder, '--strategy', 'stop_first');
  });
  afterAll(() => lab?.[Symbol.asyncDispose]());

  /** Whether etcd on each machine answers to the certificate of that one. */
  const storesFor = ({ home, run }: LabServer): boolean[] => {
    const file = (name: string): string => join(home, 'machine', name);
    const shown = ['--cacert', file('ca.crt'), '--cert', file('machine.crt')];
    return lab.machines.map(({ address }) => {
      const url = `https://${address}:7401/version`;
      try {
        return run('curl', '-sm3', ...shown, '--key', file('machine.key'), url).includes('etcd');
      } catch {
        // As where there is none.
        return false;
      }
    });
  };

  it('`mesh up` is killed: its instances keep running, and other servers take the requests', async () => {
    const loads = [alpha, gamma].map((server) => server.load('/hello/'));
    beta.kill('main.ts');
    expect(beta.has('server.js')).toBe(true);
    await beta.up('up');
    await eventually(() => {
      expect(statesOn(alpha)).toEqual(ALIVE);
      expect(instancesOn(alpha, 'hello')).toHaveLength(3);
    });
    for (const end of loads) expect((await end()).failures).toEqual([]);
  });

  it('two of three are partitioned: each keeps serving its instances, and nothing moves', async () => {
    await spread(alpha);
    const loads = lab.machines.map((server) => server.load('/hello/'));
    for (const server of [beta, gamma]) server.plug(false);
    expect(() => alpha.mesh('restart', 'hello')).toThrow('MESH_ERR_FABRIC_UNAVAILABLE');
    const [here] = instancesOn(beta, 'hello');
    process.kill(here?.pid ?? 0, 'SIGKILL');
    await eventually(() => {
      expect(instancesOn(beta, 'hello')).toMatchObject([{ node: 'beta', state: 'healthy' }]);
      expect(instancesOn(beta, 'hello')[0]?.pid).not.toBe(here?.pid);
    });
    for (const server of [beta, gamma]) server.plug(true);
    await eventually(() => {
      for (const server of lab.machines) expect(statesOn(server)).toEqual(ALIVE);
      expect(nodesOn(alpha)).toEqual(ALL);
    });
    const [alphas, betas, gammas] = await Promise.all(loads.map((end) => end()));
    for (const load of [alphas, gammas]) expect(load?.failures).toEqual([]);
    // The only instance that it reached was killed: whoever asked just then had to be told.
    expect(Object.keys(betas?.answers ?? {})).toContain('beta');
  });

  it('all etcd members are down for longer than a lease and instances are killed: no request fails, nothing moves', async () => {
    await spread(alpha);
    const loads = lab.machines.map((server) => server.load('/hello/'));
    const endMs = performance.now() + repetitions(25_000, 60_000);
    {
      using killers = new DisposableStack();
      for (const server of lab.machines) killers.use(server.withoutEtcd());
      const own = async (server: LabServer): Promise<InstanceView | undefined> =>
        (JSON.parse(await server.start('ps', '--json')) as InstanceView[]).find(
          ({ app, node }) => app === 'hello' && node === ALL[lab.machines.indexOf(server)],
        );
      for (const server of lab.machines) {
        const victim = await own(server);
        process.kill(victim?.pid ?? 0, 'SIGKILL');
        await eventually(async () => {
          const now = await own(server);
          expect(now?.state).toBe('healthy');
          expect(now?.pid).not.toBe(victim?.pid);
        });
      }
      await until(() => performance.now() > endMs, 'the outage is over');
      await expect(alpha.start('restart', 'hello')).rejects.toThrow('MESH_ERR_FABRIC_UNAVAILABLE');
    }
    await eventually(() => {
      for (const server of lab.machines) expect(statesOn(server)).toEqual(ALIVE);
    });
    for (const end of loads) expect((await end()).failures).toEqual([]);
    // A listing omits a server that takes two seconds to respond.
    await eventually(() => expect(nodesOn(alpha)).toEqual(ALL));
  });

  it('all lose power and only one returns: it runs its previous instances', async () => {
    await spread(alpha);
    for (const server of lab.machines) server.kill('');
    await alpha.up('up');
    await eventually(() => {
      expect(instancesOn(alpha, 'hello')).toMatchObject([{ node: 'alpha', state: 'healthy' }]);
      expect(alpha.get('/hello/')).toBe('alpha');
    });
    expect(statesOn(alpha)).toEqual(['alive', 'silent', 'silent']);
    expect(problemsOn(alpha)).toContain('alpha is isolated');
    expect(JSON.parse(alpha.mesh('status', 'hello', '--json')).state).toBe('degraded');
    await Promise.all([beta, gamma].map((server) => server.up('up')));
    await eventually(() => {
      for (const server of lab.machines) expect(statesOn(server)).toEqual(ALIVE);
      expect(nodesOn(alpha)).toHaveLength(3);
      expect(problemsOn(alpha)).toMatch(/clock of beta is 60 minutes ahead/);
    });
  });

  it('one loses its etcd data and another its address: both become etcd members again', async () => {
    for (const server of [beta, gamma]) await until(() => server.kill('') === 0);
    rmSync(join(beta.home, 'machine', 'etcd'), { recursive: true });
    gamma.move('10.77.0.33');
    expect(() => gamma.mesh('up')).toThrow('mesh up --address');
    await beta.up('up');
    await eventually(() => expect(problemsOn(alpha)).toContain('beta has lost its etcd data'));
    await gamma.up('up', '--address', gamma.address);
    await eventually(() => {
      for (const server of lab.machines) expect(statesOn(server)).toEqual(ALIVE);
      expect(serversOn(alpha).map(({ address }) => address)).toContain('10.77.0.33');
      expect(votersOn(beta)).toEqual(ALL);
      expect(storesFor(alpha)).toEqual([true, true, true]);
    });
  });

  it('one is renamed: its instances keep running under the new name', async () => {
    await spread(alpha);
    const { pid } = instancesOn(beta, 'hello').find(({ node }) => node === 'beta');
    expect(() => alpha.mesh('node', 'rename', 'beta', 'gamma')).toThrow('MESH_ERR_MACHINE_NAME');
    const end = gamma.load('/hello/');
    for (const [name, to] of [
      ['beta', 'berlin'],
      ['berlin', 'beta'],
    ]) {
      await alpha.start('node', 'rename', name, to);
      await eventually(() => {
        expect(instancesOn(beta, 'hello')).toContainEqual(
          expect.objectContaining({ node: to, pid, state: 'healthy' }),
        );
        expect(votersOn(gamma)).toEqual(['alpha', to, 'gamma']);
      });
    }
    expect((await end()).failures).toEqual([]);
  });

  it('two are permanently lost: the last one continues alone, and accepts new servers', async () => {
    await spread(alpha);
    beta.kill('');
    alpha.kill('main.ts');
    expect(() => alpha.mesh('up', '--last-store')).toThrow('still reachable');
    gamma.kill('');
    await alpha.up('up', '--last-store');
    for (const name of ['beta', 'gamma'])
      await eventually(() => {
        alpha.mesh('node', 'rm', name);
      });
    alpha.mesh('restart', 'hello');
    await eventually(() => expect(nodesOn(alpha)).toEqual(['alpha', 'alpha', 'alpha']));
    for (const [server, name] of [
      [beta, 'beta'],
      [gamma, 'gamma'],
    ] as const) {
      // It hears that it was removed, and forgets the mesh.
      await server.up('up');
      await eventually(() => expect(server.has('')).toBe(false));
      const [, ...command] = alpha.mesh('invite').trim().split(' ');
      await server.up(...command, '--name', name);
    }
    await eventually(() => expect(votersOn(alpha)).toEqual(ALL));
    await spread(alpha);
  });

  it('one is permanently lost: its singleton waits for `mesh node replace`', async () => {
    let home = '';
    await until(() => {
      [home = ''] = nodesOn(alpha, 'once');
      return home !== '';
    }, 'the singleton to be listed');
    const victim = lab.machines[ALL.indexOf(home)] as LabServer;
    const [other] = lab.machines.filter((server) => server !== victim) as [LabServer];
    victim.kill('');
    await eventually(() => expect(nodesOn(other)).toHaveLength(3));
    expect(nodesOn(other)).not.toContain(home);
    expect(nodesOn(other, 'once')).toEqual([]);
    const command = other.mesh('node', 'replace', home);
    expect(command).toMatch(new RegExp(`^mesh up --join mesh1.* --name ${home}\n$`));
    await eventually(() => expect(nodesOn(other, 'once')).toHaveLength(1));
    // Its certificate is valid for weeks, and worth nothing from now on.
    await eventually(() => {
      expect(storesFor(other)).toContain(true);
      expect(storesFor(victim)).not.toContain(true);
    });
    // It was removed while it was away: it ends what it ran, and itself.
    await victim.up('up');
    await eventually(() => expect(victim.has('')).toBe(false));
  });
});
