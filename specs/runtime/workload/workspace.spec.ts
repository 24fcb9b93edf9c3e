import { describe, expect, it } from 'vitest';
import { findStart } from '../../../runtime/workload/start-command.ts';
import { startedIn, workspaceRoot } from '../../../runtime/workload/workspace.ts';
import { scratch, put } from '../../support/scratch.ts';

const MAIN = {
  'package.json': '{"main":"main.js","dependencies":{"express":"^4"}}',
  'main.js': '',
};

describe('workspaceRoot', () => {
  it.each([
    ['npm', { 'package.json': '{"workspaces":["./apps/*"]}' }, true],
    ['Yarn', { 'package.json': '{"workspaces":{"packages":["apps/web"]}}' }, true],
    [
      'pnpm',
      { 'pnpm-workspace.yaml': `packages:\n  # ours\n  - 'apps/*'\nonlyBuilt:\n  - x\n` },
      true,
    ],
    ['pnpm, in brackets', { 'pnpm-workspace.yaml': '\uFEFF"packages": [apps/*]\r\n' }, true],
    ['a slash at the end', { 'package.json': '{"workspaces":["apps/*/"]}' }, true],
    ['braces', { 'package.json': '{"workspaces":["{apps,libs}/**"]}' }, true],
    ['an exception', { 'pnpm-workspace.yaml': 'packages: [apps/*, "!./apps/web"]' }, false],
    ['invalid YAML', { 'pnpm-workspace.yaml': 'packages: [apps/*' }, false],
    [
      'patterns that do not match',
      { 'package.json': '{"workspaces":["packages/*","!apps/web"]}' },
      false,
    ],
    ['a parent without workspaces', { 'package.json': '{}' }, false],
    ['no list', { 'package.json': '{"workspaces":"apps/*"}' }, false],
    ['null', { 'package.json': '{"workspaces":null}' }, false],
    ['an invalid package.json', { 'package.json': '{workspaces' }, false],
  ])('decides whether there is a workspace root for: %s', (_, files, isOne) => {
    using folder = scratch();
    put(folder.path, files);
    put(folder.file('apps/web'), MAIN);
    expect(workspaceRoot(folder.file('apps/web'))).toBe(isOne ? folder.path : undefined);
  });
});

describe('startedIn', () => {
  it("starts a workspace package in its own directory, with the root's node_modules", () => {
    using folder = scratch();
    put(folder.path, { 'package.json': '{"workspaces":["apps/*"]}', 'node_modules/a/b.js': '' });
    put(folder.file('apps/web'), MAIN);
    const { manifest } = findStart(folder.file('apps/web'), 'web');
    expect(startedIn('apps/web', manifest).runtime).toEqual({
      command: 'sh',
      args: ['-c', 'cd "$0" && exec "$@"', 'apps/web', 'node', '{dir}/apps/web/main.js'],
      env: { NODE_ENV: 'production', PATH: '/usr/local/bin:/usr/bin:/bin:{dir}/node_modules/.bin' },
    });
  });
});
