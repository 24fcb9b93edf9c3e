import { expect, it } from 'vitest';
import { deferrable } from '../../../../runtime/mesh/apps/deferrable-files.ts';
import { settle } from '../../../support/virtual-clock.ts';

it('deferrable prepares no files while deferred, and skips requests that were aborted meanwhile', async () => {
  const prepared = [];
  const files = deferrable({ prepare: async (record) => prepared.push(record) });
  const cleared = Promise.withResolvers();
  files.deferUntil(cleared.promise);
  const stop = new AbortController();
  const both = Promise.allSettled([
    files.prepare('stopped', stop.signal),
    files.prepare('wanted', new AbortController().signal),
  ]);
  await settle();
  expect(prepared).toEqual([]);
  stop.abort();
  cleared.resolve();
  expect(await both).toMatchObject([{ reason: { name: 'AbortError' } }, { status: 'fulfilled' }]);
  expect(prepared).toEqual(['wanted']);
});
