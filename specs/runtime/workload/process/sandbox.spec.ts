import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { programOnPath } from '../../../../runtime/workload/process/program.ts';
import {
  hintFor,
  findSandbox,
  sandboxSteps,
} from '../../../../runtime/workload/process/sandbox.ts';
import { visiblePrograms } from '../../../../runtime/workload/process/visible-programs.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

afterEach(() => vi.unstubAllEnvs());

/** Puts a bubblewrap on the PATH that does not know this option. */
function withoutOption(folder: string, option: string): void {
  const refuse = `[ "$each" != ${option} ] || { echo "bwrap: Unknown option $each" >&2; exit 1; }`;
  const script = `#!/bin/sh\nfor each; do ${refuse}; done\nexec ${programOnPath('bwrap')} "$@"\n`;
  writeFileSync(`${folder}/bwrap`, script, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}:${process.env['PATH']}`);
}

describe('findSandbox', needs('bwrap'), () => {
  it('uses bubblewrap 0.4, which has no --perms', async ({ skip }) => {
    // Probe without findSandbox, so that a bug in it fails this spec instead of skipping it.
    const probe = spawnSync('bwrap', '--unshare-pid --ro-bind / / --proc /proc true'.split(' '));
    skip(probe.status !== 0, 'bwrap cannot create namespaces (allow user namespaces for it)');
    using dir = scratch();
    withoutOption(dir.path, '--perms');
    const sandbox = await findSandbox();
    const temp = dir.file('temp');
    mkdirSync(temp);
    const confinement = {
      user: null,
      hidden: [],
      readable: [],
      writable: [],
      temp,
      passwd: null,
      data: null,
    };
    const [bwrap, ...args] = sandboxSteps(sandbox, confinement, {
      cwd: '/',
      programs: visiblePrograms('/bin/sh', '', confinement),
      diesWithParent: true,
    }).flat();
    const line = [...args, '/bin/sh', '-c', 'echo shared >/dev/shm/x && cat /dev/shm/x'];
    expect(execFileSync(bwrap, line, { encoding: 'utf8' })).toBe('shared\n');
  });

  it(
    'runs an app as its user if sandboxed programs have no capabilities',
    needs('root'),
    async () => {
      // This option has the effect of Ubuntu's AppArmor profile. The app's user must reach the script.
      using made = new DisposableStack();
      const tools = made.use(scratch()).path;
      chmodSync(tools, 0o755);
      const script = `#!/bin/sh\nexec ${programOnPath('bwrap')} --cap-drop ALL "$@"\n`;
      writeFileSync(`${tools}/bwrap`, script, { mode: 0o755 });
      vi.stubEnv('PATH', `${tools}:${process.env['PATH']}`);
      const user = 0x7000_0001;
      // The app's user cannot enter the parent of its directories.
      const dir = made.use(scratch());
      chmodSync(dir.path, 0o700);
      const [temp, volume] = [dir.file('temp'), dir.file('volume')];
      for (const folder of [temp, volume]) {
        mkdirSync(folder);
        chownSync(folder, user, user);
      }
      const confinement = {
        user,
        hidden: [],
        readable: [],
        writable: [],
        temp,
        passwd: null,
        data: { from: volume, to: '/mesh-data' },
      };
      const [tool, ...args] = sandboxSteps(await findSandbox(), confinement, {
        cwd: '/',
        programs: visiblePrograms('/bin/sh', '', confinement),
        diesWithParent: true,
      }).flat();
      execFileSync(tool, [
        ...args,
        '/bin/sh',
        '-c',
        '{ id -u; cat /proc/1/comm; } > /mesh-data/seen',
      ]);
      expect(readFileSync(`${volume}/seen`, 'utf8')).toBe(`${user}\nbwrap\n`);
    },
  );

  it('keeps the sandbox if a mount disappears while it tests bubblewrap', async () => {
    using dir = scratch();
    const message = "bwrap: Can't bind mount / on /: No such file or directory";
    const failOnce = `[ -e $0.failed ] || { : >$0.failed; echo "${message}" >&2; exit 1; }`;
    const script = `#!/bin/sh\n${failOnce}\nexec ${programOnPath('bwrap')} "$@"\n`;
    writeFileSync(dir.file('bwrap'), script, { mode: 0o755 });
    vi.stubEnv('PATH', `${dir.path}:${process.env['PATH']}`);
    expect(await findSandbox()).toMatchObject({ bwrap: dir.file('bwrap'), missing: null });
  });

  it('does not use a bubblewrap that rejects a required option, and reports why', async () => {
    using dir = scratch();
    withoutOption(dir.path, '--remount-ro');
    expect(await findSandbox()).toMatchObject({
      bwrap: null,
      missing: expect.stringContaining('Unknown option --remount-ro'),
    });
  });
});

describe('hintFor', () => {
  it.each([
    ['kernel.apparmor_restrict_unprivileged_userns', '1', 'apparmor_parser -r'],
    ['user.max_user_namespaces', '0', 'user.max_user_namespaces=15000'],
    ['kernel.unprivileged_userns_clone', '0', 'kernel.unprivileged_userns_clone=1'],
    ['kernel.apparmor_restrict_unprivileged_userns', '0', 'run the mesh as root'],
  ])('has a hint for %s = %s', (name, value, hint) => {
    const setting = (asked: string) => (asked === name ? value : null);
    expect(hintFor('/bin/sh', { isRoot: false, setting })).toContain(hint);
  });
});
