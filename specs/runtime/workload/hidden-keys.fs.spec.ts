import { writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { execute } from '../../../runtime/system/execute.ts';
import { ensureHome } from '../../../runtime/system/home.ts';
import { createFabric } from '../../../runtime/workload/fabric/fabric.sqlite.ts';
import { hiddenKeys, recordHiddenKeys } from '../../../runtime/workload/hidden-keys.fs.ts';
import { findSandbox, sandboxSteps } from '../../../runtime/workload/process/sandbox.ts';
import { needs } from '../../support/needs.ts';
import { put, scratch } from '../../support/scratch.ts';

afterEach(() => void vi.unstubAllEnvs());

describe('hidden keys', () => {
  it('exempts only the versions that were deployed before the upgrade', async () => {
    using dir = scratch();
    vi.stubEnv('HOME', dir.path).stubEnv('XDG_CONFIG_HOME', '');
    put(dir.path, { '.ssh/id': '', '.config/mycelium-mesh/key': '', 'tls/key': '' });
    const [ssh, signing, tls] = ['.ssh', '.config/mycelium-mesh', 'tls/key'].map((name) =>
      dir.file(name),
    );
    const paths = ensureHome(dir.file('state'));
    const [old, next] = ['old', 'next'].map((app) => ({ app, digest: 'a'.repeat(64) }));
    for (const version of [old, next]) {
      const fabric = createFabric({ path: paths.fabric, clock: systemClock });
      const nutrients = { cpuMilli: 0, memoryMb: 0 };
      await fabric.registerAgent({ node: 'node-1', ...nutrients });
      await fabric.publishPlan({
        ...version,
        version: '1.0.0',
        min: 1,
        max: 1,
        nutrients,
        strategy: 'blue_green',
      });
      await fabric.close();
      await recordHiddenKeys(paths, [tls], systemClock);
    }

    expect(hiddenKeys(paths.home, old, [])).toEqual({ folders: [signing], files: [] });
    expect(hiddenKeys(paths.home, next, [])).toEqual({ folders: [ssh, signing], files: [tls] });
    expect(hiddenKeys(paths.home, 'build', [])).toEqual({ folders: [signing], files: [tls] });
    expect(hiddenKeys(paths.home, next, [dir.file('tls')]).files).toEqual([]);

    writeFileSync(dir.file('state/hidden-keys.json'), '{');
    await recordHiddenKeys(paths, [tls], systemClock);
    expect(hiddenKeys(paths.home, old, []).folders).toContain(ssh);
  });

  it('makes a hidden file unreadable in the sandbox', needs('bwrap'), async () => {
    using dir = scratch();
    const confinement = {
      user: null,
      hidden: [],
      hiddenFiles: ['/etc/group'],
      readable: [],
      writable: [],
      temp: dir.path,
      passwd: null,
      data: null,
    };
    const options = { cwd: '/', programs: { closed: [], needed: [] }, diesWithParent: true };
    const [tool, ...args] = sandboxSteps(await findSandbox(), confinement, options).flat();
    const { stdout } = await execute(tool, [...args, 'sh', '-c', 'cat /etc/group; echo done']);
    expect(stdout).toBe('done\n');
  });
});
