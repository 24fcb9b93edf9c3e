import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  serviceUnit,
  socketUnit,
  withProgram,
  type ServiceSettings,
} from '../../../../runtime/cli/service/units.ts';
import { lastErrorIn, systemctl } from '../../../../runtime/cli/service/systemctl.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

const SETTINGS: ServiceSettings = {
  command: ['/usr/bin/env', 'up', '--name', 'a "b" $HOME 100%'],
  reload: ['/usr/bin/env', 'upgrade'],
  folder: '/srv',
  environment: { PATH: '/opt/$x/bin:/usr/bin' },
  listen: [
    { host: '127.0.0.1', port: 8080 },
    { host: '::', port: 443 },
    { host: '::1', port: 80 },
  ],
  isSystem: true,
  runAs: 'alice',
};

const linesOf = (unit: string, key: string): string[] =>
  unit.split('\n').filter((line) => line.startsWith(`${key}=`));

describe('the systemd units', () => {
  it('have a socket for each address, and a dual-stack socket for the wildcard address', () => {
    expect(linesOf(socketUnit(SETTINGS), 'ListenStream')).toEqual([
      'ListenStream=127.0.0.1:8080',
      'ListenStream=443',
      'ListenStream=[::1]:80',
    ]);
  });

  it('listen at boot, before the network has an address', () => {
    expect(linesOf(socketUnit(SETTINGS), 'FreeBind')).toEqual(['FreeBind=yes']);
  });

  it('start the sockets whenever the service is started', () => {
    expect(linesOf(serviceUnit(SETTINGS), 'Requires')).toEqual(['Requires=mesh.socket']);
  });

  it('quote arguments that contain spaces or special characters', () => {
    const unit = serviceUnit(SETTINGS);
    expect(linesOf(unit, 'ExecStart')).toEqual([
      String.raw`ExecStart="/usr/bin/env" "up" "--name" "a \"b\" $$HOME 100%%"`,
    ]);
    expect(linesOf(unit, 'Environment')).toEqual(['Environment="PATH=/opt/$x/bin:/usr/bin"']);
    expect(linesOf(unit, 'User')).toEqual(['User=alice']);
  });

  it('switch to the new program after an upgrade, if they use the same state directory', () => {
    const same = ['--home', '/srv/a "b"'];
    const unitOf = (...program: string[]): string =>
      serviceUnit({
        ...SETTINGS,
        command: [...program, 'up', ...same],
        reload: [...program, 'upgrade', ...same],
      });
    const old = unitOf('/opt/1 "x"/node', '/opt/1/mesh');
    const program = ['/opt/2 $x/node', '/opt/2/mesh'];
    expect(withProgram(old, '/srv/a "b"', program)).toBe(unitOf(...program));
    expect(withProgram(old, '/srv/a', program)).toBeNull();
  });

  it('delegate a cgroup slice to a non-root user', () => {
    const unit = serviceUnit(SETTINGS);
    expect(linesOf(unit, 'Slice')).toEqual(['Slice=mesh.slice']);
    expect(unit).toContain('\nRuntimeDirectory=mycelium-mesh\n');
    expect(unit).toContain('\nRuntimeDirectoryPreserve=yes\n');
    expect(linesOf(unit, 'ExecStartPre')).toEqual([
      'ExecStartPre=-+/bin/chown alice /sys/fs/cgroup/mesh.slice ' +
        '/sys/fs/cgroup/mesh.slice/cgroup.procs /sys/fs/cgroup/mesh.slice/cgroup.subtree_control',
    ]);
    const { runAs: _, ...ofRoot } = SETTINGS;
    expect(serviceUnit(ofRoot)).not.toContain('Slice=');
  });

  it('are accepted by systemd', needs('systemd-analyze'), () => {
    using folder = scratch();
    const paths = ['mesh.socket', 'mesh.service'].map((name) => folder.file(name));
    const settings = { ...SETTINGS, runAs: 'root' };
    writeFileSync(paths[0] ?? '', socketUnit(settings));
    writeFileSync(paths[1] ?? '', serviceUnit(settings));
    const output = execFileSync('systemd-analyze', ['verify', '--man=no', ...paths], {
      encoding: 'utf8',
      stdio: 'pipe',
    });
    expect(output).toBe('');
  });
});

describe('systemctl', () => {
  it("reads the last error and its root cause from the service's journal", () => {
    const earlier = 'error: First.\n  cause: Old.\n';
    const last = 'error: Second.\n  cause: Middle.\n  cause: Root.\n  hint: Look.\nStopped.\n';
    expect(lastErrorIn(earlier + last)).toBe('Second. Root.');
    expect(lastErrorIn(`${earlier}error: Second.\n  code: X\n`)).toBe('Second.');
    expect(lastErrorIn('Stopped.\n')).toBeNull();
  });

  it('rejects if systemd is not running or the command fails', async () => {
    await expect(systemctl('dance')).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_SERVICE_MANAGER',
    });
  });
});
