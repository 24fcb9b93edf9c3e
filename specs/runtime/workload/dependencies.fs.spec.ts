import { expect, it } from 'vitest';
import { readDependencies, recordDependencies } from '../../../runtime/workload/dependencies.fs.ts';
import { scratch } from '../../support/scratch.ts';

it("adds, replaces and removes an app's dependencies, and keeps those of other apps", async () => {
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
