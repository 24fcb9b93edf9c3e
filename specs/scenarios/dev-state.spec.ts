/** The state that `mesh dev` keeps or removes. */
import { existsSync, readdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { homePaths } from '../../runtime/system/home.ts';
import { processesIn } from '../support/docs/processes-in.ts';
import { end, mesh, startMeshCommand } from '../support/mesh/command.ts';
import { bannerOf } from '../support/mesh/dev-banner.ts';
import { scratch } from '../support/scratch.ts';

describe('mesh dev', () => {
  it('restarts from its state without repeating any step', async () => {
    using folder = scratch();
    const options = { cwd: folder.path };
    const first = startMeshCommand(['dev', '--port', '0', '--nodes', '2'], options);
    await bannerOf(first);
    await end(first, 'SIGINT');
    const second = startMeshCommand(['dev', '--port', '0', '--nodes', '2'], options);
    const { text } = await bannerOf(second);
    expect(text).not.toContain('Created a signing key');
    const { stdout } = await mesh(['ps', '--json'], options);
    expect(JSON.parse(stdout)).toHaveLength(2);
    expect(await end(second, 'SIGINT')).toBe(130);
    expect(processesIn(folder.path)).toEqual([]);
  });

  it('leaves no file with --ephemeral', async () => {
    using folder = scratch();
    const child = startMeshCommand(['dev', '--ephemeral', '--port', '0', '--nodes', '1'], {
      cwd: folder.path,
      env: { TMPDIR: folder.path },
    });
    await bannerOf(child);
    const [home = ''] = readdirSync(folder.path).filter((name) => name.startsWith('mesh-'));
    const { instances } = homePaths(folder.file(home));
    expect(existsSync(instances)).toBe(true);
    expect(await end(child, 'SIGINT')).toBe(130);
    expect(readdirSync(folder.path)).toEqual([]);
    expect(existsSync(instances)).toBe(false);
  });
});
