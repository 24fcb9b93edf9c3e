import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { homePaths } from '../../../../runtime/system/home.ts';
import { programOnPath } from '../../../../runtime/workload/process/program.ts';
import { selfTest } from '../../../../runtime/workload/process/self-test.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

afterEach(() => vi.unstubAllEnvs());

/** /etc/hosts has the name, so no name server is asked. */
async function testIn(apps: string) {
  vi.stubEnv('MESH_APPS_DIR', apps);
  const paths = homePaths(`${apps}-home`);
  const result = await selfTest(paths, 'localhost');
  expect([paths.instances, paths.secretFiles].filter(existsSync)).toEqual([]);
  return result;
}

describe('selfTest', needs('root', 'mount', 'bwrap', 'runc', 'skopeo', 'umoci', 'pasta'), () => {
  it('resolves a name in a sandbox and in a container, and leaves nothing behind', async () => {
    using dir = scratch();
    execFileSync('chmod', ['755', dir.path]);
    expect(await testIn(dir.file('apps'))).toEqual({
      app: { resolves: true },
      image: { resolves: true },
    });
  });

  it('names overlayfs as the reason why no container can start', async () => {
    using dir = scratch();
    execFileSync('chmod', ['755', dir.path]);
    for (const name of ['lower', 'upper', 'work', 'apps']) mkdirSync(dir.file(name));
    const options = 'lowerdir=lower,upperdir=upper,workdir=work';
    execFileSync('mount', ['-t', 'overlay', '-o', options, 'overlay', 'apps'], { cwd: dir.path });
    using mounted = new DisposableStack();
    mounted.defer(() => void execFileSync('umount', ['--lazy', dir.file('apps')]));
    expect(await testIn(dir.file('apps'))).toMatchObject({
      app: { resolves: true },
      image: { why: expect.stringContaining('overlayfs') },
    });
  });

  it('reports the error of a sandbox that fails only for a real app', async () => {
    using dir = scratch();
    const refuse = 'case "$*" in *doctor.*) echo "bwrap: no luck" >&2; exit 1;; esac';
    const script = `#!/bin/sh\n${refuse}\nexec ${programOnPath('bwrap')} "$@"\n`;
    writeFileSync(dir.file('bwrap'), script, { mode: 0o755 });
    vi.stubEnv('PATH', `${dir.path}:${process.env['PATH']}`);
    expect((await testIn(dir.file('apps'))).app).toMatchObject({ why: 'bwrap: no luck' });
  });

  it('tries again if a mesh that starts meanwhile removes its directory', async () => {
    using dir = scratch();
    execFileSync('chmod', ['755', dir.path]);
    const sweep = `mkdir ${dir.file('swept')} && rm -r ${dir.file('apps')}/*/doctor.*`;
    const script = `#!/bin/sh\ncase "$*" in *doctor.*) ${sweep};; esac 2>/dev/null\nexec ${programOnPath('bwrap')} "$@"\n`;
    writeFileSync(dir.file('bwrap'), script, { mode: 0o755 });
    vi.stubEnv('PATH', `${dir.path}:${process.env['PATH']}`);
    expect((await testIn(dir.file('apps'))).app).toEqual({ resolves: true });
    expect(existsSync(dir.file('swept'))).toBe(true);
  });
});
