/** A project on two machines: apps find each other wherever they run, and shared data moves as one. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { readDependencies } from '../../runtime/workload/dependencies.fs.ts';
import { openLab } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { put } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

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

it(
  'finds a service on either machine, also after its move',
  needs('root', 'ip', 'etcd', 'curl'),
  async () => {
    await using lab = openLab(2);
    const [alpha, beta] = lab.machines;
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    const control = connectControl(alpha.home);
    await beta.up('up', '--join', (await control.invite()).invitation, '--name', 'beta');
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
  },
);
