/**
 * What commands on one machine show of the others.
 * @module-tag nightly
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { MeshInvitation } from '../../runtime/mesh/control/mesh-control.ts';
import type { TreeNode } from '../../supervisor/index.ts';
import { openLab, type Lab, type LabServer } from '../support/mesh/lab.ts';
import { writeApp } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { eventually } from '../support/until.ts';

const need = needs('root', 'ip', 'etcd', 'curl');

/** Writes the paths that it is asked for. */
const LOGS = `if (url !== '/') console.log(MESH_NODE + ' ' + url); response.end(MESH_NODE)`;

describe('one of two servers', need, () => {
  let lab: Lab;
  let alpha: LabServer;
  let beta: LabServer;

  beforeAll(async () => {
    if ('skip' in need) return;
    lab = openLab(2);
    [alpha, beta] = lab.machines as [LabServer, LabServer];
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    const [, ...command] = alpha.mesh('invite').trim().split(' ');
    await beta.up(...command, '--name', 'beta');
    alpha.mesh('run', 'hello', writeApp(lab, LOGS), '--min', '2');
  });
  afterAll(() => lab?.[Symbol.asyncDispose]());

  /** Asks until that instance has answered and its line is logged; that line. */
  const ask = async (server: LabServer, node: string, path: string): Promise<string> => {
    const line = `${node} /${path}`;
    await eventually(() => expect(server.get(`/hello/${path}`)).toBe(node));
    await eventually(() => expect(linesOn(server, '--since', '10m')).toContain(line));
    return line;
  };
  const linesOn = (server: LabServer, ...args: string[]): readonly string[] =>
    (JSON.parse(server.mesh('logs', 'hello', '--json', ...args)) as { line: string }[]).map(
      ({ line }) => line,
    );

  it('shows the logs of both in time order', async () => {
    const lines = [
      await ask(alpha, 'beta', 'first'),
      await ask(beta, 'alpha', 'second'),
      await ask(beta, 'beta', 'third'),
    ];
    for (const server of lab.machines)
      await eventually(() => {
        const found = linesOn(server, '--since', '10m').filter((line) => lines.includes(line));
        expect([...new Set(found)]).toEqual(lines);
      });
    await eventually(() => {
      const requests = JSON.parse(alpha.mesh('logs', '--access', 'hello', '--json')) as object[];
      expect(JSON.stringify(requests)).toContain('/hello/first');
      expect(JSON.stringify(requests)).toContain('/hello/third');
    });
  });

  it('shows the resource usage and the supervision trees of both', async () => {
    // A listing omits a server that takes two seconds to respond.
    await eventually(() => {
      const usage = JSON.parse(beta.mesh('top', '--json')) as {
        node: string;
        memoryBytes: number | null;
      }[];
      expect(usage.map(({ node }) => node).toSorted()).toEqual(['alpha', 'beta']);
      for (const { memoryBytes } of usage) expect(memoryBytes).toBeGreaterThan(1e6);
    });
    await eventually(() => {
      const trees = JSON.parse(beta.mesh('tree', '--json')) as {
        machine: string;
        tree: TreeNode;
      }[];
      expect(trees.map(({ machine: server, tree }) => [server, tree.status])).toEqual([
        ['alpha', 'running'],
        ['beta', 'running'],
      ]);
    });
  });

  it('shows the actors of both', async () => {
    let servers: MeshInvitation['machines'];
    await eventually(() => {
      servers = JSON.parse(alpha.mesh('inspect', '--json')).machines;
      expect(servers).toHaveLength(2);
    });
    const trees = servers.map(({ machine: server, url }) => {
      const { origin, searchParams } = new URL(url);
      const session = ['-H', `authorization: Bearer ${randomBytes(32).toString('hex')}`];
      const token = searchParams.get('token') ?? '';
      alpha.run('curl', '-sSf', ...session, '-d', token, `${origin}/api/session`);
      const tree = alpha.run('curl', '-sSf', ...session, `${origin}/api/tree`);
      return [server, /mesh\/agents\/(\w+)\/@agent/.exec(tree)?.[1]];
    });
    expect(trees).toEqual([
      ['alpha', 'alpha'],
      ['beta', 'beta'],
    ]);
  });

  it("shows the other server's actors in its own inspector", () => {
    const { origin, searchParams } = new URL(beta.mesh('inspect'));
    const session = ['-H', `authorization: Bearer ${randomBytes(32).toString('hex')}`];
    const get = (path) => beta.run('curl', '-sSf', ...session, `${origin}/api/${path}`);
    beta.run('curl', '-sSf', ...session, '-d', searchParams.get('token'), `${origin}/api/session`);
    expect(JSON.parse(get('members'))).toMatchObject({ here: 'beta', machines: { length: 2 } });
    expect(get('tree?machine=alpha')).toContain('mesh/agents/alpha/@agent');
  });

  it('sums the traffic and disk usage of both, and clears a removed app on both', async () => {
    const folder = writeApp(lab, 'response.end("counted")');
    alpha.mesh('run', 'counted', folder, '--min', '2');
    const packageOn = (server, digest) => existsSync(join(server.home, 'repo', `${digest}.spore`));
    const totalOn = (server) => JSON.parse(server.mesh('traffic', 'counted', '--json')).total;
    for (const server of [alpha, beta])
      await eventually(() => expect(server.get('/counted/')).toBe('counted'));
    await eventually(() => expect(totalOn(beta)).toMatchObject({ pages: 2, visitors: 1 }));
    const { digest } = JSON.parse(alpha.mesh('status', 'counted', '--json')).plan;
    const { blocks } = statSync(join(beta.home, 'repo', `${digest}.spore`));
    await eventually(() => {
      const { disk } = JSON.parse(beta.mesh('status', 'counted', '--json'));
      expect(disk.versions).toMatchObject([{ packageBytes: 2 * 512 * blocks }]);
    });
    alpha.mesh('rm', 'counted', '--data');
    await eventually(() => expect([alpha, beta].some((one) => packageOn(one, digest))).toBe(false));
    alpha.mesh('run', 'counted', folder);
    await eventually(() => expect(totalOn(beta)).toMatchObject({ requests: 0, visitors: 0 }));
    alpha.mesh('rm', 'counted', '--data');
  });

  it('follows new log lines of both, even after a server was unreachable', async () => {
    using following = alpha.follow('logs', '-f', 'hello', '--lines', '1');
    await following.says(await ask(alpha, 'beta', 'fourth'));
    beta.plug(false);
    await following.says('beta is unreachable');
    // Soon enough: its instances are not replaced yet.
    beta.plug(true);
    await following.says(await ask(alpha, 'beta', 'fifth'));
  });

  it('runs nothing that an intruder wrote to etcd, and reports those records', async () => {
    await eventually(() => expect(JSON.parse(alpha.mesh('ps', '--json'))).toHaveLength(2));
    const file = (name: string): string => join(alpha.home, 'machine', name);
    const shown = ['--cert', file('machine.crt'), '--key', file('machine.key')];
    const url = `https://${alpha.address}:7401/v3/kv`;
    const ask = (path: string, body: object): string =>
      alpha.run(
        'curl',
        '-sSf',
        '--cacert',
        file('ca.crt'),
        ...shown,
        '-d',
        JSON.stringify(body),
        url + path,
      );
    const base64 = (text: string): string => Buffer.from(text).toString('base64');
    const { mesh } = JSON.parse(readFileSync(file('machine.json'), 'utf8')) as { mesh: string };
    const plan = { app: 'evil', generation: 1, digest: '0'.repeat(64), min: 1, max: 1 };
    const slots = [{ node: 'beta', ordinal: 0, permission: 'serve' }];
    const keys = Object.entries({
      'wanted/plans/evil': plan,
      'wanted/slots/evil': slots,
      'machines/mallory': { address: beta.address, keyHash: '0'.repeat(64), order: 9 },
      trust: '0'.repeat(64),
    }).map(([name, value]) => {
      const key = `/mesh/${mesh}/${name}`;
      ask('/put', { key: base64(key), value: base64(JSON.stringify(value)) });
      return key;
    });
    for (const server of lab.machines)
      await eventually(() => {
        // Trust is written again by itself.
        for (const key of keys.slice(0, 3))
          expect(server.mesh('node', 'ls', '--json')).toContain(key);
      });
    // A deployment does not wait for anybody who looks into it.
    beta.mesh('restart', 'hello');
    await eventually(() => expect(JSON.parse(alpha.mesh('ps', '--json'))).toHaveLength(2));
    expect(alpha.mesh('node', 'ls')).not.toContain('mallory');
    for (const key of keys) ask('/deleterange', { key: base64(key) });
    await eventually(() =>
      expect(alpha.mesh('node', 'ls', '--json')).toContain('"foreignKeys":[]'),
    );
  });

  it('names an unreachable server, and shows the remaining data', async () => {
    beta.plug(false);
    const sixth = await ask(alpha, 'alpha', 'sixth');
    expect(linesOn(alpha)).toContain(sixth);
    for (const command of ['ps', 'status', 'top', 'tree', 'inspect']) {
      using listing = alpha.follow(command);
      await listing.says('beta is unreachable');
      await listing.says({ tree: 'alpha:', inspect: 'token=' }[command] ?? 'hello');
    }
  });
});
