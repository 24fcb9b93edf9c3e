/** Three machines tell somebody of what fails on all of them: one does, and another one where that is gone. */
import { execFileSync, spawn } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import type { NoticesView } from '../../runtime/mesh/alerts/alert-control.ts';
import { joinServers, openLab, type LabServer } from '../support/mesh/lab.ts';
import { writeApp } from '../support/mesh/servers.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY } from '../support/repetitions.ts';
import { until } from '../support/until.ts';

/** Beside the machines, on their bridge. */
const ADDRESS = '10.77.0.250';
const PORT = 8_099;
/** A notice of a machine is held back for up to a minute. */
const ALERT_MS = 180_000;
const HOOK = `require('node:http').createServer((request, response) => {
  let body = '';
  request.on('data', (chunk) => (body += chunk)).on('end', () => {
    const { machine, test, notices } = JSON.parse(body);
    for (const { kind, state, text } of test ? [] : notices) console.log(JSON.stringify({ machine, kind, state, text }));
    response.end();
  });
}).listen(${PORT}, '${ADDRESS}');`;

interface ReceivedAlert {
  readonly machine: string;
  readonly kind: string;
  readonly state: string;
  readonly text: string;
}

/** A web server that all machines reach, and what they have told it. */
function startHook(bridge: string): { readonly told: readonly ReceivedAlert[] } & Disposable {
  execFileSync('ip', ['-n', bridge, 'addr', 'add', `${ADDRESS}/24`, 'dev', 'br0']);
  const args = ['netns', 'exec', bridge, process.execPath, '-e', HOOK];
  const child = spawn('ip', args, { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (output += text));
  return {
    get told() {
      return output
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line) as ReceivedAlert);
    },
    [Symbol.dispose]: () => void child.kill(),
  };
}

const ENDS = `if (url === '/end') throw new Error('no database'); response.end()`;

const alertsOn = (server: LabServer): NoticesView =>
  JSON.parse(server.mesh('notify', 'ls', '--json')) as NoticesView;

describe('mesh notify on three servers', needs('root', 'ip', 'etcd'), () => {
  // The month also expects alerts from three servers, and loses one of them.
  it(
    'sends one alert for a problem that all servers see, even if the sender is lost',
    NIGHTLY,
    async () => {
      await using lab = openLab(3);
      using hook = startHook(lab.bridge);
      const names = ['alpha', 'beta', 'gamma'];
      await joinServers(lab, names);
      const [alpha, beta, gamma] = lab.machines as [LabServer, LabServer, LabServer];
      await until(() => {
        try {
          return beta.mesh('notify', 'add', `http://${ADDRESS}:${PORT}/`, '--name', 'ops') !== '';
        } catch (error) {
          // The server has not begun to listen.
          if (String(error).includes('MESH_ERR_NOTICE_UNDELIVERED')) return false;
          throw error;
        }
      });
      await until(() => lab.machines.every((one) => alertsOn(one).receivers.length === 1));
      alpha.mesh('run', 'shop', writeApp(lab, ENDS), '--min', '2');
      await until(() => {
        alpha.get('/shop/end');
        return hook.told.length > 0;
      });
      expect(hook.told).toMatchObject([{ kind: 'crash', state: 'failing' }]);
      expect(hook.told[0]?.text).toContain('no database');
      const sender = names.indexOf(hook.told[0]?.machine ?? '');
      lab.machines[sender]?.plug(false);
      // The app serves again meanwhile, which is told at some time in between.
      const ofServers = () => hook.told.filter(({ kind }) => kind === 'machine');
      await until(() => ofServers().length > 0, 'the notice that it is silent', ALERT_MS);
      expect(ofServers()[0]).toMatchObject({ state: 'failing' });
      expect(ofServers()[0]?.text).toContain(`${names[sender]} is unreachable`);
      lab.machines[sender]?.plug(true);
      await until(() => ofServers().length > 1, 'the notice that it answers', ALERT_MS);
      expect(ofServers()[1]).toMatchObject({ state: 'ended' });
      // Nobody has told the crash loop again meanwhile.
      const failing = hook.told.filter(({ state }) => state === 'failing');
      expect(failing.map(({ kind }) => kind)).toEqual(['crash', 'machine']);
      gamma.mesh('notify', 'rm', 'ops');
      await until(() => alertsOn(beta).receivers.length === 0);
    },
  );
});
