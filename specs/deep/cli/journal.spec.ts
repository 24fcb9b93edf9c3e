import { writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { walletOf } from '../../support/durable/wallet.ts';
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

  it('repairs an actor in a running program, and discards it in a stopped one', async () => {
    using dir = scratch();
    const on = async (command: string, ...more: string[]) => {
      const args = ['journal', command, 'shop.sqlite', 'shop/wallet', ...more, '--json'];
      return JSON.parse((await mesh(args, { cwd: dir.path })).stdout);
    };
    const wallet = { id: 'wallet', logic: walletOf({}), resume: 'snapshot' };
    const spec = { id: 'shop', type: 'supervisor', formerPath: 'store', children: [wallet] };
    const start = async () => {
      const tree = await startTree(spec, { journal: dir.file('shop.sqlite'), logger: () => {} });
      return { tree, [Symbol.asyncDispose]: () => tree.stop() };
    };

    {
      await using first = await start();
      expect((await on('retry')).error.hint).toContain('terminateChild');
      await first.tree.terminateChild('shop', 'wallet');
      const shown = await on('show');
      shown.snapshot.context.deposits = [7];
      writeFileSync(dir.file('wallet.json'), JSON.stringify(shown));
      expect(await on('repair', 'wallet.json')).toEqual({ path: 'shop/wallet', isStarted: true });
      expect(first.tree.snapshotOf('shop/wallet').context).toEqual({ deposits: [7] });
    }

    expect(await on('discard')).toEqual({ path: 'shop/wallet', isStarted: false });
    await using second = await start();
    expect(second.tree.snapshotOf('shop/wallet').context).toEqual({ deposits: [] });
  });
});
