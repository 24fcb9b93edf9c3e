/** From one machine to three with three commands, and what happens when one of them is gone. */
import { X509Certificate, randomBytes } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { SERVER_CERTIFICATE_MS, certifyServer } from '../../runtime/mesh/servers/ca.ts';
import type { ServerSettings } from '../../runtime/mesh/servers/server-identity.ts';
import type { InstanceView } from '../../runtime/workload/mesh-status.ts';
import { MESH_MAIN } from '../support/bundled.ts';
import { openLab, type Lab, type LabServer } from '../support/mesh/lab.ts';
import { instancesOn, serversOn, writeApp } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';
import { eventually, until } from '../support/until.ts';

const need = needs('root', 'ip', 'etcd', 'curl');

const nodesOf = (rows: readonly InstanceView[]): string[] =>
  rows.map(({ node }) => node).toSorted();

const write = (lab: Lab, text: string) => writeApp(lab, `response.end('${text} ' + MESH_NODE)`);

/** As if it had been off since. */
function expireCertificate({ home }: LabServer, voter: LabServer): void {
  const read = (folder: string, name: string) =>
    readFileSync(join(folder, 'machine', name), 'utf8');
  const settings = JSON.parse(read(home, 'machine.json')) as ServerSettings;
  const { publicKey } = new X509Certificate(read(home, 'machine.crt'));
  const authority = { certificate: read(voter.home, 'ca.crt'), key: read(voter.home, 'ca.key') };
  const longAgoMs = Date.now() - 3 * SERVER_CERTIFICATE_MS;
  const certificate = certifyServer(authority, { ...settings, publicKey }, longAgoMs);
  writeFileSync(join(home, 'machine', 'machine.crt'), certificate);
}

describe('a mesh on three servers', need, () => {
  let lab: Lab;
  let alpha: LabServer;
  let beta: LabServer;
  let gamma: LabServer;

  beforeAll(() => {
    if ('skip' in need) return;
    lab = openLab(3);
    [alpha, beta, gamma] = lab.machines as [LabServer, LabServer, LabServer];
  });
  afterAll(() => lab?.[Symbol.asyncDispose]());

  it('starts with one standalone server, which two others join', async () => {
    // With apps of its own, which go on.
    await alpha.up('up', '--nodes', '1');
    alpha.mesh('run', 'hello', write(lab, 'one'));
    const [before] = instancesOn(alpha);
    expect(() => alpha.mesh('invite')).toThrow('MESH_ERR_MACHINE_ALONE');
    alpha.kill(MESH_MAIN);
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    expect(instancesOn(alpha)).toMatchObject([{ node: 'alpha', pid: before?.pid }]);
    const join = async (server: LabServer, name: string): Promise<readonly string[]> => {
      const [, ...command] = alpha.mesh('invite').trim().split(' ');
      await server.up(...command, '--name', name);
      // The program was started before its machine had a name.
      expect(server.get('/hello/')).toBe('one node-1');
      return command;
    };
    const end = alpha.load('/hello/');
    const used = await join(beta, 'beta');
    expect(() => gamma.mesh(...used)).toThrow(/invitation.* used[^]*MESH_ERR_MACHINE_JOIN/);
    const [, ...command] = alpha.mesh('invite').trim().split(' ');
    expect(() => gamma.mesh(...command, '--name', 'beta')).toThrow(
      /already.*beta[^]*MESH_ERR_MACHINE_JOIN/,
    );
    // Where nobody else finds it.
    gamma.run('ip', 'addr', 'add', '10.99.0.3/24', 'dev', 'eth0');
    expect(() => gamma.mesh(...command, '--name', 'gamma', '--address', '10.99.0.3')).toThrow(
      /10\.99\.0\.3:7400[^]*MESH_ERR_MACHINE_JOIN/,
    );
    await join(gamma, 'gamma');
    await eventually(() =>
      expect(serversOn(gamma)).toMatchObject([
        { name: 'alpha', state: 'alive', isVoter: true },
        { name: 'beta', state: 'alive', isVoter: true },
        { name: 'gamma', state: 'alive', isVoter: true },
      ]),
    );
    expect((await end()).failures).toEqual([]);
  });

  it('switches to a new version on all servers without a failed request', async () => {
    beta.mesh('scale', 'hello', '--min', '3');
    for (const server of lab.machines)
      await eventually(() =>
        expect(nodesOf(instancesOn(server))).toEqual(['alpha', 'beta', 'gamma']),
      );
    const loads = lab.machines.map((server) => server.load('/hello/', repetitions(500, 3_400)));
    gamma.mesh('run', 'hello', write(lab, 'two'));
    // The other servers learn of the new instances through etcd.
    for (const server of lab.machines)
      for (const name of ['alpha', 'beta', 'gamma'])
        await eventually(() => expect(server.get('/hello/')).toBe(`two ${name}`));
    const results = await Promise.all(loads.map((end) => end()));
    for (const { answers, failures } of results) {
      expect(failures).toEqual([]);
      expect(Object.keys(answers)).toEqual(
        expect.arrayContaining(['one node-1', 'two alpha', 'two beta', 'two gamma']),
      );
    }
  });

  it('moves the instances of a drained server without a failed request', async () => {
    alpha.mesh('scale', 'hello', '--min', '2');
    const end = alpha.load('/hello/');
    for (const name of ['beta', 'gamma']) {
      alpha.mesh('node', 'drain', name);
      expect(nodesOf(instancesOn(beta))).not.toContain(name);
      alpha.mesh('node', 'drain', name, '--off');
    }
    expect((await end()).failures).toEqual([]);
    alpha.mesh('scale', 'hello', '--min', '3');
  });

  it("moves an app's data, even if the source or the target is killed during the move", async () => {
    const folder = write(lab, 'shop');
    writeFileSync(
      join(folder, 'mesh.json'),
      JSON.stringify({
        name: 'shop',
        version: '1.0.0',
        runtime: { command: 'node', args: ['{dir}/server.js'] },
        data: true,
      }),
    );
    beta.mesh('run', 'shop', folder);
    const data = randomBytes(30_000_000);
    writeFileSync(join(beta.home, 'data/shop/file'), data);
    const expected = { app: 'shop', machine: 'gamma', state: 'running' };
    const moved = alpha.start('data', 'move', 'shop', 'gamma', '--json');
    await until(() => existsSync(join(gamma.home, 'data/.move-shop')), 'gamma receives the data');
    gamma.kill(MESH_MAIN);
    await gamma.up('up');
    beta.kill(MESH_MAIN);
    expect(existsSync(join(beta.home, 'data/shop/file'))).toBe(true);
    await beta.up('up');
    expect(JSON.parse(await moved)).toEqual(expected);
    expect(readFileSync(join(gamma.home, 'data/shop/file')).equals(data)).toBe(true);
    expect(alpha.get('/shop/')).toBe('shop gamma');
    expect(() => gamma.mesh('leave')).toThrow('MESH_ERR_MACHINE_DATA');
    alpha.mesh('rm', 'shop', '--data');
    expect(readdirSync(join(gamma.home, 'data'))).toEqual([]);
  });

  // lost-server.spec.ts also lets servers leave and join.
  it('lets a server leave, and another one replace it', NIGHTLY, async () => {
    expect(() => alpha.mesh('node', 'demote', 'beta')).toThrow('MESH_ERR_MACHINE_VOTERS');
    const end = alpha.load('/hello/');
    beta.mesh('leave');
    await until(() => !beta.has(MESH_MAIN), 'the mesh of beta has ended');
    await eventually(() =>
      expect(serversOn(alpha).map(({ name }) => name)).toEqual(['alpha', 'gamma']),
    );
    const joinAgain = async (): Promise<void> => {
      const [, ...command] = alpha.mesh('invite').trim().split(' ');
      await beta.up(...command, '--name', 'beta');
    };
    await joinAgain();
    // While it becomes a member of etcd: one that is gone would count for the majority for ever.
    await until(() => beta.has('--initial-cluster'), 'beta starts etcd');
    beta.mesh('leave');
    await until(() => !beta.has(MESH_MAIN), 'the mesh of beta has ended');
    await joinAgain();
    await eventually(() =>
      expect(serversOn(beta).map(({ isVoter }) => isVoter)).toEqual([true, true, true]),
    );
    expect((await end()).failures).toEqual([]);
    alpha.mesh('restart', 'hello');
    await eventually(() => expect(nodesOf(instancesOn(alpha))).toEqual(['alpha', 'beta', 'gamma']));
  });

  it('keeps running without etcd, and moves nothing when etcd returns', async () => {
    const before = instancesOn(alpha);
    const end = alpha.load('/hello/');
    for (const server of lab.machines) expect(server.kill('--initial-cluster')).toBe(1);
    const [victim] = before.filter(({ node }) => node === 'alpha');
    process.kill(victim?.pid ?? 0, 'SIGKILL');
    await eventually(() => {
      const now = instancesOn(alpha).filter(({ node }) => node === 'alpha');
      expect(now).toMatchObject([{ state: 'healthy' }]);
      expect(now[0]?.pid).not.toBe(victim?.pid);
    });
    await eventually(() => {
      alpha.mesh('restart', 'hello');
    });
    await eventually(() => {
      expect(nodesOf(instancesOn(beta))).toEqual(['alpha', 'beta', 'gamma']);
    });
    expect((await end()).failures).toEqual([]);
  });

  it('keeps serving when the leader is lost, and replaces its instance', async () => {
    let lost = '';
    await until(() => {
      lost = serversOn(alpha).find(({ isLeading }) => isLeading)?.name ?? '';
      return lost !== '';
    }, 'a leader');
    const victim = lab.machines.find((_, at) => ['alpha', 'beta', 'gamma'][at] === lost);
    const others = lab.machines.filter((server) => server !== victim);
    const [other] = others as [LabServer];
    const loads = others.map((server) => server.load('/hello/'));
    victim?.plug(false);
    await eventually(() => {
      const nodes = nodesOf(instancesOn(other));
      expect(nodes).toHaveLength(3);
      expect(nodes).not.toContain(lost);
    });
    for (const end of loads) expect((await end()).failures).toEqual([]);
    expect(serversOn(other).find(({ name }) => name === lost)?.state).toBe('silent');
    expect(() => other.mesh('node', 'rm', 'delta')).toThrow('MESH_ERR_MACHINE_UNKNOWN');
    // It comes back, and takes part again.
    victim?.plug(true);
    await eventually(() => {
      expect([...new Set(serversOn(other).map(({ state }) => state))]).toEqual(['alive']);
      expect(victim?.get('/hello/')).toMatch(/^two /);
      expect(victim?.get('/hello/')).not.toBe(`two ${lost}`);
    });
  });

  it('recovers by itself after months offline, with expired certificates', async () => {
    for (const server of lab.machines) server.kill('');
    for (const server of lab.machines) expireCertificate(server, alpha);
    await Promise.all(lab.machines.map((server) => server.up('up')));
    await eventually(() => {
      for (const server of lab.machines) {
        expect(serversOn(server).map(({ state }) => state)).toEqual(['alive', 'alive', 'alive']);
        expect(server.get('/hello/')).toMatch(/^two /);
      }
    });
  });
});
