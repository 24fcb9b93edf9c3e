import { expect, it } from 'vitest';
import { readDependencies, recordDependencies } from '../../../runtime/workload/dependencies.fs.ts';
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
