import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { MESH_MAIN } from '../../../../support/mesh/command.ts';
import { needs } from '../../../../support/needs.ts';
import { scratch } from '../../../../support/scratch.ts';
import { tmpfs } from '../../../../support/tmpfs.ts';

describe('serveGit', { ...needs('git', 'mount'), tags: ['slow'] }, () => {
  it('refuses a push that would leave less than 16 MiB free', async () => {
    using folder = scratch();
    using disk = tmpfs(folder, 'size=18m');
    const git = execa({ cwd: folder.path, reject: false, env: { MESH_HOME: `${disk.path}/home` } });
    const receive = `--receive-pack=${process.execPath} ${MESH_MAIN} git receive-pack`;
    const push = async (bytes) => {
      writeFileSync(folder.file('large'), randomBytes(bytes));
      await git`git add large`;
      await git`git -c user.name=A -c user.email=a@example.com commit -m large`;
      return git`git push ${receive} site HEAD:refs/heads/stored`;
    };
    await git`git init`;
    expect(await push(100_000)).toMatchObject({ exitCode: 0 });
    expect(await push(3_000_000)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining('maximum allowed size'),
    });
  });
});
