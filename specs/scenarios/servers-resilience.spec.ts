/**
 * A mesh works around a broken link, and keeps what it must know when a server dies for good.
 * @module-tag nightly
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { joinServers, openLab, type Lab } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { expectRefusal } from '../support/thrown-code.ts';
import { eventually } from '../support/until.ts';

const NAMES = ['alpha', 'beta', 'gamma'];
/** The schedule fires once a minute. */
const NEXT_BACKUP_MS = 120_000;

function appIn({ folder }, name, manifest, program) {
  const path = join(folder, name);
  mkdirSync(path);
  writeFileSync(join(path, 'mesh.json'), JSON.stringify(manifest));
  writeFileSync(join(path, 'server.js'), program);
  return path;
}

describe('three servers', needs('root', 'ip', 'etcd', 'restic'), () => {
  let lab: Lab;
  beforeAll(async () => {
    await using stack = new AsyncDisposableStack();
    vi.stubEnv('MESH_AUTHORIZED_KEYS', stack.use(scratch()).file('authorized_keys'));
    stack.defer(() => void vi.unstubAllEnvs());
    lab = stack.use(openLab(3));
    await joinServers(lab, NAMES);
    const opened = stack.move();
    return () => opened.disposeAsync();
  });

  it('relay around a broken link, and report it until it is repaired', async () => {
    const [alpha, beta, gamma] = lab.machines;
    const echo = `require('http').createServer((q, r) => q.method === 'GET' ? r.end('up') : q.pipe(r))
    .listen(process.env.PORT, '127.0.0.1');`;
    alpha.mesh('run', 'echo', appIn(lab, 'echo', { data: true, health: { stableMs: 500 } }, echo));
    const control = connectControl(gamma.home);
    const [home] = (await control.machines()).filter(({ data }) => data.length > 0);
    const [near, relay] = [alpha, beta, gamma].filter(({ address }) => address !== home.address);
    const received = join(lab.folder, 'heard');
    const hook = `require('http').createServer((q, r) => q.on('end', () => r.end())
    .on('data', (text) => require('fs').appendFileSync('${received}', text))).listen(9000, '0.0.0.0')`;
    relay.run('sh', '-c', '"$0" -e "$1" >/dev/null 2>&1 &', process.execPath, hook);
    await eventually(() => alpha.start('notify', 'add', `http://${relay.address}:9000/`));

    // Packets to an unknown hardware address are lost without an error.
    const neighbour = [home.address, 'dev', 'eth0'];
    near.run('ip', 'neigh', 'replace', ...neighbour, 'lladdr', '02:00:00:00:00:99');
    await eventually(async () => {
      const broken = (await control.machines()).flatMap(({ brokenLinks }) => brokenLinks);
      expect(broken.map(({ via }) => via)).toEqual([expect.any(String), expect.any(String)]);
    });
    const [sent, back] = ['sent', 'back'].map((name) => join(lab.folder, name));
    writeFileSync(sent, Buffer.alloc(900_000, 'upload'));
    near.run(
      'curl',
      '-sSf',
      '--data-binary',
      `@${sent}`,
      '-o',
      back,
      'http://127.0.0.1:8080/echo/',
    );
    expect(readFileSync(back).equals(readFileSync(sent))).toBe(true);
    await expect(near.start('doctor')).rejects.toThrow();
    expect(await near.said('doctor')).toContain('cannot connect to');
    using status = relay.follow('status');
    await status.says('cannot connect to');
    await near.start('restart', 'echo');
    await eventually(() => expect(readFileSync(received, 'utf8')).toContain('cannot connect to'));

    near.run('ip', 'neigh', 'del', ...neighbour);
    await eventually(async () =>
      expect((await control.machines()).flatMap(({ problems }) => problems)).toEqual([]),
    );
    // A volume on the server that dies next would make every backup partial.
    await control.remove('echo', true);
  });

  it('keep backups, job runs and revocations of a server that dies', async () => {
    const [alpha, beta, gamma] = lab.machines;
    const [first, second] = [alpha, beta].map(({ home }) => connectControl(home));
    const job = appIn(lab, 'report', { schedule: '0 0 1 1 *' }, 'setInterval(() => {}, 1000)');
    alpha.mesh('run', 'report', job);
    const target = join(lab.folder, 'vault');
    const variables = { RESTIC_PASSWORD: 'a long passphrase' };
    const { id } = await first.backup({ target, variables, schedule: '* * * * *' });
    using _ = alpha.follow('job', 'run', 'report');
    await eventually(() => expect(alpha.mesh('ps')).toMatch(/report.*running/));
    const key = join(lab.folder, 'alice');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    await alpha.start('access', 'add', `${key}.pub`, '--app', 'report');
    await eventually(() => expect(beta.mesh('access', 'ls')).toContain('alice'));
    await alpha.start('access', 'rm', 'alice');
    alpha.plug(false);
    // While a scheduled backup runs, the request is refused for that reason instead.
    await eventually(() =>
      expectRefusal(first.backup({ schedule: null }), 'MESH_ERR_FABRIC_UNAVAILABLE'),
    );
    alpha.kill('');

    await eventually(() => expect(beta.mesh('access', 'ls')).not.toContain('alice'));
    await eventually(async () =>
      expect((await second.job('report')).runs).toMatchObject([
        { machine: 'alpha', endedAt: expect.any(String), failure: expect.any(String) },
      ]),
    );
    const alert = expect.objectContaining({ kind: 'job', app: 'report', machine: null });
    await eventually(async () => expect((await second.notices()).troubles).toContainEqual(alert));
    const before = await second.backupStatus();
    expect(before).toMatchObject({ machine: 'alpha', target, schedule: '* * * * *' });
    await eventually(
      async () => expect((await second.backupStatus()).lastGood.at > before.lastGood.at).toBe(true),
      NEXT_BACKUP_MS,
    );
    expect(gamma.mesh('backup', 'ls')).toContain(id);
    const copy = readFileSync(join(gamma.home, 'machine/backups.json'), 'utf8');
    expect(copy).not.toContain(variables.RESTIC_PASSWORD);
    await beta.start('node', 'rm', 'alpha');
    expect(await second.backupStatus()).toMatchObject({ machine: null, schedule: '* * * * *' });
    expect((await second.notices()).troubles).toContainEqual(alert);
  });
});
