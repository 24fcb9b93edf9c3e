import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { ONLY_SERVER } from '../../../../machines/workload/plan.ts';
import { renameAgents } from '../../../../runtime/workload/fabric/own-agents.ts';
import { inMemory, join, planRequest } from '../../../support/fabric-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

describe('renameAgents', () => {
  it("gives a single server's agents, slots and volumes to the named server", async () => {
    using folder = scratch();
    const path = folder.file('fabric.sqlite');
    {
      await using world = inMemory({ path });
      await join(world, 'node-1');
      await world.fabric.publishPlan(planRequest());
    }
    using db = new DatabaseSync(path);
    db.prepare("INSERT INTO homes (app, machine) VALUES ('hello', ?)").run(ONLY_SERVER);
    renameAgents(path, new VirtualClock(), { server: 'alpha', agents: ['alpha-1'] });
    const rows = (sql) => db.prepare(sql).all().map(Object.values);
    expect(rows('SELECT node, machine FROM nodes')).toEqual([['alpha-1', 'alpha']]);
    expect(rows('SELECT DISTINCT node FROM slots')).toEqual([['alpha-1']]);
    expect(rows('SELECT machine FROM homes')).toEqual([['alpha']]);
  });
});
