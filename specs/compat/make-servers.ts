/**
 * Saves the state directories of a multi-server mesh for `servers.spec.ts`. Run it as root:
 * `node specs/compat/make-servers.ts CHECKOUT RELEASE` writes `RELEASE/servers.tar.gz`, which is never changed afterwards.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { openLab } from '../support/mesh/lab.ts';
import { put } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const [checkout = '', release = ''] = process.argv.slice(2);
const file = join(import.meta.dirname, release, 'servers.tar.gz');
if (release === '' || existsSync(file)) throw new Error('Specify a checkout and a new release.');

const SERVER = `const fs = require('fs'), { MESH_DATA_DIR, TOKEN, PORT } = process.env;
require('http').createServer((q, r) => {
  if (!MESH_DATA_DIR) return r.end(TOKEN);
  fs.appendFileSync(MESH_DATA_DIR + '/notes', q.url.split('?')[1] ?? '');
  r.end(fs.readFileSync(MESH_DATA_DIR + '/notes'));
}).listen(PORT, '127.0.0.1');`;

await using lab = openLab(3);
const at = (name) => join(lab.folder, name);
process.env['MESH_AUTHORIZED_KEYS'] = at('authorized_keys');
for (const server of lab.machines) server.use(resolve(checkout));
const [alpha, beta, gamma] = lab.machines;
const invitation = () => alpha.mesh('invite').trim().split(' ').slice(1);
const json = (...args) => JSON.parse(alpha.mesh(...args, '--json'));
put(lab.folder, {
  'site/server.js': SERVER,
  'site/mesh.json': '{"health":{"stableMs":20}}',
  'notes/server.js': SERVER,
  'notes/mesh.json': '{"data":true,"health":{"stableMs":20}}',
  'report/server.js': '',
  'report/mesh.json': '{"schedule":"* * * * *"}',
});

await alpha.up('up', '--address', alpha.address, '--name', 'alpha', '--listen', ':8081');
await gamma.up(...invitation(), '--name', 'gamma');
gamma.kill('');
await until(() => json('node', 'ls')[1].state === 'silent');
alpha.mesh('node', 'rm', 'gamma');
await beta.up(...invitation(), '--name', 'beta', '--listen', ':8082');
alpha.mesh('run', 'report', at('report'));
alpha.mesh('run', 'site', at('site'));
await alpha.feed('sealed', 'secret', 'set', 'site', 'TOKEN');
beta.mesh('run', 'notes', at('notes'));
beta.get('/notes/?kept');
alpha.mesh('node', 'drain', 'beta');
alpha.mesh('node', 'promote', 'alpha');
alpha.mesh('notify', 'add', 'http://127.0.0.1:9/hook', '--name', 'ops', '--untested');
execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', '', '-f', at('alice')]);
alpha.mesh('access', 'add', at('alice.pub'), '--app', 'site');
await until(
  () => alpha.mesh('job', 'ls', 'report', '--json').includes('"exitCode"'),
  'a job run',
  90_000,
);
await until(() => existsSync(join(beta.home, 'people.json')));
const lists = { history: json('history', 'site'), trust: json('trust', 'ls') };
writeFileSync(at('lists.json'), JSON.stringify(lists));
for (const server of [alpha, beta]) await until(() => server.kill('') === 0);

mkdirSync(join(file, '..'), { recursive: true });
const skipped = ['*.tmp', '*.log', '*.sock', '*-shm', 'journal*', 'usage*', 'logs', 'reserve'];
const saved = ['home-1', 'home-2', 'lists.json'];
const options = skipped.map((name) => `--exclude=${name}`);
execFileSync('tar', ['czSf', file, '-C', lab.folder, ...options, ...saved]);
