import { execFileSync } from 'node:child_process';
import { describe, it } from 'vitest';
import { receivePush } from '../../../../runtime/deploy/git/push.ts';
import { openRepository } from '../../../../runtime/deploy/git/repository.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

describe('receivePush', needs('git'), () => {
  it.each([
    { what: '14 GiB of files', bytes: 1024 * 1024, levels: 4 },
    { what: '161,051 empty files', bytes: 0, levels: 5 },
  ])('refuses a small commit that unpacks to $what', async ({ bytes, levels }) => {
    using folder = scratch();
    const home = folder.file('home');
    const cwd = await openRepository(home, 'site');
    const identity = ['-c', 'user.name=A', '-c', 'user.email=a@example.com'];
    const git = (input, ...args) =>
      execFileSync('git', [...identity, ...args], { cwd, input, encoding: 'utf8' }).trim();
    let id = git(Buffer.alloc(bytes), 'hash-object', '-w', '--stdin');
    for (let level = 0; level < levels; level++) {
      const entry = `${level === 0 ? '100644 blob' : '040000 tree'} ${id}`;
      id = git(Array.from({ length: 11 }, (_, at) => `${entry}\tf${at}\n`).join(''), 'mktree');
    }
    const commit = git('many', 'commit-tree', id);
    const push = {
      home,
      app: 'site',
      ref: 'refs/heads/main',
      old: '0'.repeat(commit.length),
      commit,
    };
    await expectRefusal(receivePush(push), 'MESH_ERR_SPORE_TOO_LARGE');
  });
});
