/** Services, Coordinators and an upgrade on one mesh of two servers. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { readManifest } from '../../actors/coordinator/read-history.ts';
import { manifestText, withCoordinator } from '../../runtime/coordinator/manifest-template.ts';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { readDependencies } from '../../runtime/workload/dependencies.fs.ts';
import { openLab, type Lab, type LabServer } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { put } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';

const PROJECT = {
  'apps.toml': `[apps.kv]
source = "kv"
type = "tcp"
data = true
ports.admin = "auto"
health.stableMs = 0

[apps.shop]
source = "shop"
after = ["kv"]
instances = 2
health.stableMs = 0`,
  'kv/Procfile': 'web: node server.js\nworker: node worker.js',
  'kv/worker.js': `require('fs').appendFileSync(process.env.MESH_DATA_DIR + '/starts', process.env.MESH_NODE + ' ');
setInterval(() => {}, 1e3);`,
  // It answers when its client has ended.
  'kv/server.js': `const { PORT, PORT_ADMIN, MESH_NODE, MESH_DATA_DIR } = process.env;
require('net').createServer({ allowHalfOpen: true }, (c) => c.on('error', () => {}).resume().on('end', () => c.end(MESH_NODE))).listen(PORT, '127.0.0.1');
require('http').createServer((q, r) => require('fs').readFile(MESH_DATA_DIR + '/starts', (e, text) => r.end(text))).listen(PORT_ADMIN, '127.0.0.1');`,
  'shop/server.js': `const { PORT, MESH_NODE, MESH_SERVICE_KV, MESH_SERVICE_KV_ADMIN } = process.env;
require('http').createServer(async (q, r) => {
  if (q.url === '/') return r.end();
  const kv = require('net').connect(MESH_SERVICE_KV.split(':')[1], '127.0.0.1').end('hello');
  const asked = [require('stream/consumers').text(kv), fetch('http://' + MESH_SERVICE_KV_ADMIN).then((one) => one.text())];
  r.end([MESH_NODE, ...(await Promise.all(asked).catch((error) => [error]))].join('|'));
}).listen(PORT, '127.0.0.1');`,
};

const APP = {
  'mesh.json': '{ "health": { "stableMs": 0 } }',
  'server.js': `require('http').createServer((_, r) => r.end('ok')).listen(process.env.PORT, '127.0.0.1');`,
};

const init = ({ mesh }: LabServer, ...more: string[]): string =>
  mesh('coordinator', 'init', '--store', 'etcd', ...more).trim();

describe('two servers', needs('root', 'ip', 'etcd', 'curl'), () => {
  let lab: Lab;
  let alpha: LabServer;
  let beta: LabServer;
  let control: ReturnType<typeof connectControl>;

  beforeAll(async () => {
    await using stack = new AsyncDisposableStack();
    lab = stack.use(openLab(2));
    [alpha, beta] = lab.machines;
    expect(() => init(alpha)).toThrow('MESH_ERR_MACHINE_ALONE');
    const folder = join(lab.folder, 'hello');
    put(folder, APP);
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    await alpha.start('run', 'hello', folder);
    control = connectControl(alpha.home);
    await beta.up('up', '--join', (await control.invite()).invitation, '--name', 'beta');
    const opened = stack.move();
    return () => opened.disposeAsync();
  });

  it('find a service on either server, also after it has moved', async () => {
    await eventually(async () =>
      expect((await control.machines()).flatMap(({ nodes }) => nodes)).toHaveLength(2),
    );
    const nodes = Object.fromEntries(
      (await control.machines()).map((one) => [one.name, one.nodes[0]]),
    );
    put(lab.folder, PROJECT);
    expect(beta.mesh('apply', join(lab.folder, 'apps.toml'))).toContain('2 apps changed.');
    await eventually(() =>
      expect(readDependencies(alpha.home)).toEqual(new Map([['shop', ['kv']]])),
    );
    expect(alpha.mesh('apply', join(lab.folder, 'apps.toml'))).toContain('Nothing to change.');

    const bothRead = (at, starts) =>
      eventually(() =>
        expect(new Set([alpha.get('/shop/kv'), alpha.get('/shop/kv')])).toEqual(
          new Set([nodes.alpha, nodes.beta].map((node) => `${node}|${at}|${starts}`)),
        ),
      );
    await bothRead(nodes.beta, `${nodes.beta} `);
    beta.mesh('data', 'move', 'kv-worker', 'alpha');
    await bothRead(nodes.alpha, `${nodes.beta} ${nodes.alpha} `);
  });

  it('run Coordinators that store their history in etcd, and recover from each other', async () => {
    expect(() => init(beta, '--join')).toThrow(/history[^]*MESH_ERR_CLI_INPUT/);

    const manifest = init(alpha);
    using first = alpha.follow('coordinator', 'start');
    await first.says('empty:');
    const transition = alpha.mesh('coordinator', 'set-manifest', manifest).trim();
    const nodeKey = init(beta, '--join');
    const both = withCoordinator(readManifest(readFileSync(manifest)), nodeKey);
    const next = join(lab.folder, 'next.json');
    writeFileSync(next, both === undefined ? '' : manifestText(both));
    alpha.mesh('coordinator', 'set-manifest', next, '--previous', transition);

    using second = beta.follow('coordinator', 'start', '--recovery-wait-ms', '200');
    await second.says('ready: generation 2');
    expect(alpha.kill('coordinator')).toBe(1);
    using again = alpha.follow('coordinator', 'start', '--recovery-wait-ms', '200');
    await again.says('ready: generation 2');
  });

  it('leave open tunnels with the old runtime, so that an upgrade closes none', async () => {
    // The first process of all stays.
    await alpha.start('upgrade');
    const { pid } = await control.info();
    const load = beta.load('/hello/', 100);
    const isAsked = async () =>
      /mesh_edge_requests_total\{app="hello".*\} [1-9]/.test(
        await connectControl(beta.home).metrics(),
      );
    await until(isAsked);
    await alpha.start('upgrade');
    await until(() => !existsSync(`/proc/${pid}/cwd`), 'the runtime of before has ended');
    expect(await load()).toMatchObject({ failures: [] });
  });
});
