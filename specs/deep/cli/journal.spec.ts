import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/system/journal/journal.sqlite.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

describe('mesh journal', () => {
  it('lists quarantined snapshots, and restores them', async () => {
    using dir = scratch();
    const path = dir.file('shop.sqlite');
    const record = JSON.stringify({ snapshot: { value: { paid: 'packing' } } });
    const journal = openJournal({ path, clock: systemClock });
    journal.commit([{ path: 'shop/order', record, ids: [] }]);
    journal.quarantine('shop/order', 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED', Date.now());
    journal.close();
    const on = async (...args: string[]) => {
      const { exitCode, stdout } = await mesh(['journal', ...args], { cwd: dir.path });
      return [exitCode, stdout.trim()];
    };
    expect(await on('ls', path)).toEqual([0, expect.stringMatching(/shop\/order +paid\.packing/)]);
    expect(await on('restore', path, 'shop/order')).toEqual([0, 'shop/order']);
    expect(await on('ls', path, '--json')).toEqual([0, '[]']);
  });
});
