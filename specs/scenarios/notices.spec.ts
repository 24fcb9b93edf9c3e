/** Three machines tell somebody of what fails on all of them: one does, and another one where that is gone. */
import { execFileSync, spawn } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import type { NoticesView } from '../../runtime/mesh/alerts/alert-control.ts';
import { joinMachines, openLab, type LabMachine } from '../support/mesh/lab.ts';
import { writeApp } from '../support/mesh/machines.ts';
import { needs } from '../support/needs.ts';
import { until } from '../support/until.ts';

/** Beside the machines, on their bridge. */
const ADDRESS = '10.77.0.250';
const PORT = 8_099;
/** A notice of a machine is held back for up to a minute. */
const NOTICE_MS = 180_000;
const HOOK = `require('node:http').createServer((request, response) => {
  let body = '';
  request.on('data', (chunk) => (body += chunk)).on('end', () => {
    const { machine, test, notices } = JSON.parse(body);
    for (const { kind, state, text } of test ? [] : notices) console.log(JSON.stringify({ machine, kind, state, text }));
    response.end();
  });
}).listen(${PORT}, '${ADDRESS}');`;

interface Told {
  readonly machine: string;
  readonly kind: string;
  readonly state: string;
  readonly text: string;
}

/** A web server that all machines reach, and what they have told it. */
function startHook(bridge: string): { readonly told: readonly Told[] } & Disposable {
  execFileSync('ip', ['-n', bridge, 'addr', 'add', `${ADDRESS}/24`, 'dev', 'br0']);
  const args = ['netns', 'exec', bridge, process.execPath, '-e', HOOK];
  const child = spawn('ip', args, { stdio: ['ignore', 'pipe', 'inherit'] });
  let said = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (said += text));
  return {
    get told() {
      return said
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line) as Told);
    },
    [Symbol.dispose]: () => void child.kill(),
  };
}

const ENDS = `if (url === '/end') throw new Error('no database'); response.end()`;

const noticesOn = (machine: LabMachine): NoticesView =>
  JSON.parse(machine.mesh('notify', 'ls', '--json')) as NoticesView;

describe('mesh notify on three servers', needs('root', 'ip', 'etcd'), () => {
  it('sends one alert for a problem that all servers see, even if the sender is lost', async () => {
    await using lab = openLab(3);
    using hook = startHook(lab.bridge);
    const names = ['alpha', 'beta', 'gamma'];
    await joinMachines(lab, names);
    const [alpha, beta, gamma] = lab.machines as [LabMachine, LabMachine, LabMachine];
    await until(() => {
      try {
        return beta.mesh('notify', 'add', `http://${ADDRESS}:${PORT}/`, '--name', 'ops') !== '';
      } catch (error) {
        // The server has not begun to listen.
        if (String(error).includes('MESH_ERR_NOTICE_UNDELIVERED')) return false;
        throw error;
      }
    });
    await until(() => lab.machines.every((one) => noticesOn(one).receivers.length === 1));
    alpha.mesh('run', 'shop', writeApp(lab, ENDS), '--min', '2');
    await until(() => {
      alpha.get('/shop/end');
      return hook.told.length > 0;
    });
    expect(hook.told).toMatchObject([{ kind: 'crash', state: 'failing' }]);
    expect(hook.told[0]?.text).toContain('no database');
    const teller = names.indexOf(hook.told[0]?.machine ?? '');
    lab.machines[teller]?.plug(false);
    // The app serves again meanwhile, which is told at some time in between.
    const ofMachines = () => hook.told.filter(({ kind }) => kind === 'machine');
    await until(() => ofMachines().length > 0, 'the notice that it is silent', NOTICE_MS);
    expect(ofMachines()[0]).toMatchObject({ state: 'failing' });
    expect(ofMachines()[0]?.text).toContain(`${names[teller]} is unreachable`);
    lab.machines[teller]?.plug(true);
    await until(() => ofMachines().length > 1, 'the notice that it answers', NOTICE_MS);
    expect(ofMachines()[1]).toMatchObject({ state: 'ended' });
    // Nobody has told the crash loop again meanwhile.
    const failing = hook.told.filter(({ state }) => state === 'failing');
    expect(failing.map(({ kind }) => kind)).toEqual(['crash', 'machine']);
    gamma.mesh('notify', 'rm', 'ops');
    await until(() => noticesOn(beta).receivers.length === 0);
  });
});
