import { writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { execute } from '../../../runtime/system/execute.ts';
import { ensureHome } from '../../../runtime/system/home.ts';
import { hiddenKeys, recordHiddenKeys } from '../../../runtime/workload/hidden-keys.fs.ts';
import { findSandbox, sandboxSteps } from '../../../runtime/workload/process/sandbox.ts';
import { needs } from '../../support/needs.ts';
import { put, scratch } from '../../support/scratch.ts';

afterEach(() => void vi.unstubAllEnvs());

describe('hidden keys', () => {
  it('are those of SSH, signing and TLS, but a build keeps those of SSH', async () => {
    using dir = scratch();
    vi.stubEnv('HOME', dir.path).stubEnv('XDG_CONFIG_HOME', '');
    put(dir.path, { '.ssh/id': '', '.config/mycelium-mesh/key': '', 'tls/key': '' });
    const [ssh, signing, tls] = ['.ssh', '.config/mycelium-mesh', 'tls/key'].map((name) =>
      dir.file(name),
    );
    const paths = ensureHome(dir.file('state'));
    await recordHiddenKeys(paths, [tls]);

    expect(hiddenKeys(paths.home, 'app', [])).toEqual({ folders: [ssh, signing], files: [tls] });
    expect(hiddenKeys(paths.home, 'build', [])).toEqual({ folders: [signing], files: [tls] });
    expect(hiddenKeys(paths.home, 'app', [dir.file('tls')]).files).toEqual([]);

    writeFileSync(dir.file('state/hidden-keys.json'), '{');
    await recordHiddenKeys(paths, [tls]);
    expect(hiddenKeys(paths.home, 'app', []).files).toEqual([tls]);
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
