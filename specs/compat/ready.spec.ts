/** The frozen state of 0.5.0 has no record with the field `readyIn`, so this file has one. */
import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { durable, outcomeOf } from '../support/durable-world.ts';
import { MemoryJournal } from '../support/memory-journal.ts';
import { SupervisedWorld, isUp } from '../support/supervised.ts';

/** As 0.5.0 stores `dock` after the event `close`. */
const RECORD =
  '{"format":1,"machine":"dock","savedAtMs":1767225600000,"snapshot":{"status":"active","value":"closed","historyValue":{},"context":{},"children":{}},"release":"qnllgk","readyIn":"up"}';

/** It can close while it boots, so only the record tells that it has been ready. */
const dock = createMachine({
  id: 'dock',
  initial: 'booting',
  states: { booting: { always: 'up' }, up: {}, closed: {} },
  on: { close: '.closed' },
});

it('starts a child that 0.5.0 stored in a state after its ready state', async () => {
  const journal = new MemoryJournal();
  journal.commit([{ path: 'root/a', record: RECORD, ids: [] }]);
  const children = [durable(dock, 'snapshot', { ready: isUp })];
  await using world = new SupervisedWorld(children, {}, { journal });
  void outcomeOf((await world.begin()).started);

  expect(world.children()).toEqual(['a:1']);
  expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'closed' });
});
