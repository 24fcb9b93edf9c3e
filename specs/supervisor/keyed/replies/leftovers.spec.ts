import { DatabaseSync } from 'node:sqlite';
import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { keyed, startTree } from '../../../../runtime/actors.ts';
import { scratch } from '../../../support/scratch.ts';

it('a process that stops leaves none of the replies that it has delivered', async () => {
  using folder = scratch();
  const journal = folder.file('journal.sqlite');
  const logic = createMachine({
    initial: 'new',
    states: { new: { on: { pay: 'paid' } }, paid: {} },
  });
  const tree = await startTree(keyed({ id: 'order', logic }), { journal, logger: () => {} });

  const pay = (id) => tree.sendDurably(`order/${id}`, { type: 'pay' }, { id, until: 'applied' });
  await Promise.all(['a', 'b', 'c'].map(pay));
  await tree.stop();

  using db = new DatabaseSync(journal);
  expect(db.prepare('SELECT path FROM mesh_mail').all()).toEqual([]);
});
