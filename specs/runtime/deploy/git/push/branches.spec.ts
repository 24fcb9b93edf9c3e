import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { receivePush } from '../../../../../runtime/deploy/git/push.ts';
import { openRepository } from '../../../../../runtime/deploy/git/repository.ts';
import { outcomeOf } from '../../../../support/durable-world.ts';
import { needs } from '../../../../support/needs.ts';
import { scratch } from '../../../../support/scratch.ts';

describe('receivePush', needs('git'), () => {
  it('deploys only the deployment branch, and only if no other push has moved it', async () => {
    using folder = scratch();
    const home = folder.file('home');
    const cwd = await openRepository(home, 'site');
    const identity = ['-c', 'user.name=A', '-c', 'user.email=a@example.com'];
    const git = (...args) =>
      execFileSync('git', [...identity, ...args], { cwd, input: '', encoding: 'utf8' }).trim();
    const tree = git('mktree');
    const [commit, other] = ['mine', 'theirs'].map((text) => git('commit-tree', '-m', text, tree));
    git('update-ref', 'refs/heads/main', other);
    git('tag', '-m', 'Release', 'v1', commit);
    // The hook of a push from a shallow clone sees a commit without its parent.
    const input = `${git('cat-file', 'commit', commit)}\n`.replace(
      '\n',
      `\nparent ${'1'.repeat(40)}\n`,
    );
    const shallow = execFileSync('git', ['hash-object', '-wt', 'commit', '--stdin'], {
      cwd,
      input,
      encoding: 'utf8',
    }).trim();
    const none = '0'.repeat(commit.length);
    // No mesh is running, so a push that is deployed fails with that reason.
    for (const [push, outcome] of [
      [{}, 'MESH_ERR_CONTROL_UNREACHABLE'],
      [{ old: none }, 'MESH_ERR_CLI_INPUT'],
      [{ commit: git('rev-parse', 'v1') }, 'MESH_ERR_CLI_INPUT'],
      [{ commit: shallow }, 'MESH_ERR_CONTROL_UNREACHABLE'],
      [{ commit: none }, 'resolved'],
      ...['tags/main', 'heads/main-2', 'heads/old/main', 'heads/master'].map((name) => [
        { ref: `refs/${name}`, old: none },
        'resolved',
      ]),
    ]) {
      const request = { home, app: 'site', ref: 'refs/heads/main', old: other, commit, ...push };
      expect(await outcomeOf(receivePush(request)), JSON.stringify(push)).toBe(outcome);
    }
    expect(git('config', 'receive.shallowUpdate')).toBe('true');
  });
});
