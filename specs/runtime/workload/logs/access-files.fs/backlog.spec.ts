import { describe, expect, it } from 'vitest';
import { AccessFiles } from '../../../../../runtime/workload/logs/access-files.fs.ts';
import { scratch } from '../../../../support/scratch.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

describe('AccessFiles', () => {
  it('does not count written lines against its 8 MiB backlog', async () => {
    using folder = scratch();
    const files = new AccessFiles({
      folder: folder.path,
      clock: new VirtualClock(),
      onError: expect.fail,
    });
    const line = 'x'.repeat(5 * 1024 * 1024);
    const lengths = [];
    files.onLines = (_, text) => lengths.push(text.length - 1);
    for (const app of ['site', 'shop']) {
      files.write(app, line);
      await files.flush();
    }
    expect(lengths).toEqual([line.length, line.length]);
  });
});
