import { expect, it } from 'vitest';
import { watchApps } from '../../../../runtime/mesh/apps/app-changes.ts';
import { inMemory, join, planRequest, slotReport } from '../../../support/fabric-world.ts';

it('watchApps reports an app once per change, and repeatedly while an instance is unhealthy', async () => {
  await using world = inMemory();
  const { fabric } = world;
  await join(world, 'node-1');
  for (const app of ['hello', 'other']) await fabric.publishPlan(planRequest({ app }));
  const instance = { value: { running: { up: 'healthy' } }, context: { record: { app: 'other' } } };
  const tree = { whichChildren: () => [{ id: 'one' }], snapshotOf: () => instance };
  const changes = watchApps({ fabric, tree, agents: ['node-1'], jobRuns: { rows: () => [] } });
  const changed = async () => [...(await changes.take()).changed];

  expect(await changed()).toEqual(['hello', 'other']);
  expect(await changed()).toEqual([]);
  await fabric.reportSlot(slotReport());
  expect(await changed()).toEqual(['hello']);
  instance.value.running.up = 'unresponsive';
  expect(await changed()).toEqual(['other']);
  instance.value.running.up = 'healthy';
  changes.close();
  await fabric.stopApp('hello');
  expect(await changed()).toEqual([]);
});
