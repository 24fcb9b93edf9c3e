import { expect, it } from 'vitest';
import { gatedUrl } from '../../../../machines/workload/gate.schema.ts';
import { instanceRecord } from '../../../../runtime/built-in-machines/models/workload-samples.ts';
import { RoutingTable } from '../../../../runtime/edge/routing-table.ts';
import { LastEdge } from '../../../../runtime/mesh/ingress/last-edge.ts';
import { endpointOf, inMemory, join, planRequest } from '../../../support/fabric-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

it.each([
  [undefined, ['hello-1']],
  [{ allowFrom: ['::1'] }, ['hello-1', 'hello-2']],
])('the edge of a replaced runtime with the gate %j routes to %j', async (gate, instances) => {
  using folder = scratch();
  const path = folder.file('fabric.sqlite');
  await using world = inMemory({ path });
  await join(world, 'node-1');
  await world.fabric.publishPlan(planRequest());
  const [open, gated] = ['hello-1', 'hello-2'].map((instance) => instanceRecord({ instance }));
  for (const record of [open, gated]) await world.fabric.recordInstance(record);
  const url = gatedUrl('http://127.0.0.1:4002');
  await world.fabric.switchEndpoints([endpointOf(open), endpointOf(gated, { url })], []);

  const routes = new RoutingTable();
  routes.publish('hello', [], { gate });
  const ports = { clock: world.clock, warn: () => undefined };
  const last = new LastEdge({ ports, routes, paths: { fabric: path } }, []);
  const edge = last.follow({ close: () => Promise.resolve() });
  await using _ = { [Symbol.asyncDispose]: () => edge.close(0) };

  const routed = () => routes.routeOf('hello').targets.map(({ target }) => target.instance);
  await until(() => routed().length > 0);
  expect(routed()).toEqual(instances);
});
