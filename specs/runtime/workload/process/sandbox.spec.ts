import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { programOnPath } from '../../../../runtime/workload/process/program.ts';
import {
  adviceFor,
  findSandbox,
  sandboxArgs,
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
    const { bwrap, hasPerms } = await findSandbox();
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
    const args = sandboxArgs(confinement, {
      cwd: '/',
      programs: visiblePrograms('/bin/sh', '', confinement),
      diesWithParent: true,
      hasPerms,
    });
    const line = [...args, '/bin/sh', '-c', 'echo shared >/dev/shm/x && cat /dev/shm/x'];
    expect(execFileSync(bwrap, line, { encoding: 'utf8' })).toBe('shared\n');
  });

  it('does without one that refuses what an instance needs, and says why', async () => {
    using dir = scratch();
    withoutOption(dir.path, '--remount-ro');
    expect(await findSandbox()).toMatchObject({
      bwrap: null,
      missing: expect.stringContaining('Unknown option --remount-ro'),
    });
  });
});

describe('adviceFor', () => {
  it.each([
    ['kernel.apparmor_restrict_unprivileged_userns', '1', 'apparmor_parser -r'],
    ['user.max_user_namespaces', '0', 'user.max_user_namespaces=15000'],
    ['kernel.unprivileged_userns_clone', '0', 'kernel.unprivileged_userns_clone=1'],
    ['kernel.apparmor_restrict_unprivileged_userns', '0', 'run the mesh as root'],
  ])('knows %s = %s', (name, value, advice) => {
    const setting = (asked: string) => (asked === name ? value : null);
    expect(adviceFor('/bin/sh', { isRoot: false, setting })).toContain(advice);
  });
});
