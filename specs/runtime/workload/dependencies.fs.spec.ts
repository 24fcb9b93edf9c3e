import { chownSync, statSync } from 'node:fs';
import { expect, it } from 'vitest';
import {
  readDependencies,
  recordDependencies,
  sharedDependencies,
} from '../../../runtime/workload/dependencies.fs.ts';
import { needs } from '../../support/needs.ts';
import { scratch } from '../../support/scratch.ts';

it("recordDependencies adds, replaces and removes one app's dependencies without affecting others", async () => {
  using home = scratch();
  await recordDependencies(home.path, new Map([['web-2', ['db']]]));
  for (const after of [['db'], ['cache'], []]) {
    await recordDependencies(home.path, new Map([['web', after]]));
    expect(Object.fromEntries(readDependencies(home.path))).toEqual({
      'web-2': ['db'],
      ...(after.length > 0 && { web: after }),
    });
  }
});

it('keeps all of several simultaneous changes, from commands and from other servers', async () => {
  using home = scratch();

  await Promise.all([
    recordDependencies(home.path, new Map([['shop', ['db']]])),
    recordDependencies(home.path, new Map([['wiki', ['db']]])),
    sharedDependencies(home.path).change((entries) => [...entries, ['chat', ['db']]]),
  ]);

  expect([...readDependencies(home.path).keys()].toSorted()).toEqual(['chat', 'shop', 'wiki']);
});

it(
  "leaves the lock to the state directory's owner if root writes first",
  needs('root'),
  async () => {
    using home = scratch();
    chownSync(home.path, 65_534, 65_534);

    await recordDependencies(home.path, new Map([['shop', ['db']]]));

    expect(statSync(home.file('dependencies.json.lock')).uid).toBe(65_534);
  },
);
