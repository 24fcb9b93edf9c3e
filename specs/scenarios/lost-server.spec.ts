/**
 * What an operator does when a server is permanently lost, drained or leaving.
 * @module-tag nightly
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { joinServers, openLab, type LabServer } from '../support/mesh/lab.ts';
import { serversOn } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { put } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';

const NOTES = `const fs = require('fs'), file = (process.env.MESH_DATA_DIR ?? '') + '/notes';
require('http').createServer((q, r) => {
  if (q.url.includes('?')) fs.appendFileSync(file, q.url.split('?')[1]);
  r.end('notes:' + (fs.existsSync(file) ? fs.readFileSync(file) : ''));
}).listen(process.env.PORT, '127.0.0.1');`;
const NEVER_LISTENS = 'setInterval(() => {}, 1000);';
const STEPS_MAX = 6;

function writeApp({ folder }, name: string, manifest: object, code = NOTES): string {
  const health = { stableMs: 20, startTimeoutMs: 120_000 };
  put(join(folder, name), {
    'server.js': code,
    'mesh.json': JSON.stringify({ health, ...manifest }),
  });
  return join(folder, name);
}

/**
 * Runs the commands that the mesh prints until the app runs, and returns them. `choice` selects among alternatives, and
 * `file` replaces the placeholder FILE.
 */
async function followHints(server: LabServer, app: string, choice = '', file = '') {
  const control = connectControl(server.home);
  const typed: string[] = [];
  for (let printed = ''; typed.length < STEPS_MAX;) {
    const hintsIn = (text) => text.match(/(?<=(?:run:?|with) )mesh [\w -]+/g) ?? [];
    let hints = hintsIn(printed);
    await until(async () => {
      const { state, why } = await control.status(app);
      if (state === 'running') hints = [];
      else if (hints.length === 0) hints = hintsIn(why ?? '');
      return state === 'running' || hints.length > 0;
    }, `${app} runs or has a hint`);
    const command = hints.find((one) => one.includes(choice)) ?? hints[0];
    if (command === undefined) return typed;
    typed.push(command);
    const words = command.replace('FILE', file).split(' ').slice(1);
    // `mesh node rm` prints the hints of all apps.
    printed = (await server.said(...words))
      .split('\n')
      .filter((line) => line.includes(app))
      .join('\n');
  }
  throw new Error(`The hints for ${app} go in a circle: ${typed.join(', ')}`);
}

it(
  'the hints after losing a server restore the running apps',
  needs('root', 'ip', 'etcd', 'curl'),
  async () => {
    await using lab = openLab(3);
    const [alpha, beta, successor] = lab.machines;
    const file = join(lab.folder, 'notes.tar.gz');
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    const control = connectControl(alpha.home);
    await beta.up('up', '--join', (await control.invite()).invitation, '--name', 'beta');
    const data = { data: true };
    alpha.mesh('run', 'moving', writeApp(lab, 'moving', data));
    // Everything deployed on the drained server lands on the other one, volumes included.
    await control.drainMachine('alpha', true);
    alpha.mesh('run', 'notes', writeApp(lab, 'notes', data));
    beta.mesh('run', 'single', writeApp(lab, 'single', {}), '--strategy', 'stop_first');
    await control.drainMachine('alpha', false);
    alpha.get('/notes/?kept');
    alpha.mesh('data', 'export', 'notes', '-o', file);
    const slow = `setTimeout(() => { ${NOTES} }, process.env.MESH_NODE === 'beta' ? 120000 : 0);`;
    beta.mesh('run', 'first', writeApp(lab, 'first', data, slow), '--detach');
    using deploying = alpha.follow('run', 'notes', writeApp(lab, 'notes', data, NEVER_LISTENS));
    await until(async () => (await control.status('notes')).slots[0]?.state === 'launching');
    beta.plug(false);
    beta.kill('');
    await control.moveData('moving', 'beta');

    expect(await followHints(alpha, 'moving')).toEqual(['mesh data move moving alpha']);
    await deploying.says('mesh node rm beta');
    expect(await followHints(alpha, 'single')).toEqual(['mesh node rm beta']);
    await deploying.says('mesh data import notes FILE');
    expect(await followHints(alpha, 'notes', 'import', file)).toHaveLength(1);
    expect(alpha.get('/notes/')).toBe('notes:kept');
    expect((await control.status('notes')).deployments).toContainEqual(
      expect.objectContaining({ generation: 2, outcome: 'reverted' }),
    );
    expect(await followHints(alpha, 'first', 'init')).toEqual([
      'mesh data init first',
      'mesh restart first',
    ]);

    // The successor has a key of its own, and packages of the lost server stay trusted.
    await successor.up('up', '--join', (await control.invite()).invitation, '--name', 'beta');
    await until(() => successor.mesh('trust', 'ls').includes('beta'));
    await control.drainMachine('alpha', true);
    successor.mesh('run', 'blog', writeApp(lab, 'blog', {}));
    successor.mesh('restart', 'single');
    await eventually(async () =>
      expect((await control.status('single')).slots).toMatchObject([{ node: 'beta' }]),
    );
  },
);

it(
  "the mesh prints how to start a replacement with the lost server's options",
  needs('root', 'ip', 'etcd', 'curl'),
  async () => {
    await using lab = openLab(3);
    const [alpha, beta, successor] = lab.machines;
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    const control = connectControl(alpha.home);
    put(lab.folder, { 'beta.toml': '# a private remark\nfields_max = 200\n' });
    const options = ['--listen', ':8081', '--config', join(lab.folder, 'beta.toml')];
    await beta.up(
      'up',
      '--join',
      (await control.invite()).invitation,
      '--name',
      'beta',
      ...options,
    );
    await until(async () => (await control.machineConfiguration('beta')) !== undefined);
    beta.kill('');
    await until(async () => (await control.machines())[1].state === 'silent');

    const printed = await alpha.said('node', 'replace', 'beta');
    expect(printed).toContain('\n  fields_max = 200\n');
    expect(printed).not.toContain('private');
    await successor.up(.../^mesh (up .*)/m.exec(printed)[1].split(' '));
    const health = `${successor.address}:8081/.well-known/mesh-health`;
    await eventually(() =>
      expect(alpha.run('curl', '-so/dev/null', '-w%{http_code}', health)).toBe('200'),
    );
    await eventually(async () =>
      expect(await control.machineConfiguration('beta')).toEqual({
        options: { listen: ':8081' },
        variables: {},
        file: null,
      }),
    );
  },
);

it(
  'a mesh grows with its options, drains, and shrinks without losing quorum',
  needs('root', 'ip', 'etcd', 'curl'),
  async () => {
    await using lab = openLab(3);
    const [alpha, beta, gamma] = lab.machines;
    await alpha.up('up', '--listen', ':8081');
    await until(() => alpha.kill('') === 0);
    await joinServers(lab, ['alpha', 'beta', 'gamma']);
    const health = () =>
      alpha.run('curl', '-so/dev/null', '-w%{http_code}', '127.0.0.1:8081/.well-known/mesh-health');
    expect(health()).toBe('200');

    beta.mesh('node', 'drain', 'alpha');
    await eventually(() => expect(health()).toBe('503'));
    const release = ['sh', '-c', 'printf "$MESH_NODE" > "$MESH_DATA_DIR/notes"'];
    alpha.mesh('run', 'notes', writeApp(lab, 'notes', { data: true, release }));
    expect(readFileSync(join(beta.home, 'data/notes/notes'), 'utf8')).toBe('beta');
    expect(() => beta.mesh('data', 'move', 'notes', 'alpha')).toThrow('MESH_ERR_MACHINE_DATA');
    beta.mesh('node', 'drain', 'alpha', '--off');
    await eventually(() => expect(health()).toBe('200'));

    gamma.plug(false);
    await until(() => alpha.log().includes('no heartbeat from gamma'));
    expect(() => alpha.mesh('leave')).toThrow('mesh node rm gamma');
    expect(health()).toBe('200');
    gamma.plug(true);
    await until(() => serversOn(alpha).every((one) => one.state === 'alive' && one.hasMajority));
    alpha.mesh('leave');
    await eventually(() =>
      expect(serversOn(beta)).toMatchObject([{ isVoter: true }, { isVoter: false }]),
    );
    gamma.mesh('restart', 'notes');
  },
);
