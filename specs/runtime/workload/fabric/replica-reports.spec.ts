import { expect, it } from 'vitest';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { Database } from '../../../../runtime/workload/fabric/database.ts';
import { Replica } from '../../../../runtime/workload/fabric/replica.ts';

it('Replica retains its own slot reports after other servers have removed its agent as lost', () => {
  const db = new Database(':memory:', systemClock);
  const replica = new Replica(db, ['here']);
  const agents = ['here', 'there'];
  const report = { app: 'shop', ordinal: 0, generation: 1, state: 'serving', restarts: 0 };
  replica.apply(
    agents.map((agent) => ({
      key: `slotReports/shop/${agent}/0`,
      value: JSON.stringify({ ...report, node: agent, updatedAtMs: 0 }),
    })),
  );
  replica.apply(agents.map((agent) => ({ key: `nodes/${agent}`, value: null })));
  expect([...replica.reported(agents).keys()]).toEqual(['slotReports/shop/here/0']);
  db.close();
});
