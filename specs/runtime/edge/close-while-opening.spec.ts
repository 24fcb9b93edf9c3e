import { expect, it } from 'vitest';
import { createEdge } from '../../../runtime/edge/edge.ts';
import { RoutingTable } from '../../../runtime/edge/routing-table.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { listeningPorts } from '../../../runtime/workload/process/tcp-listeners.ts';

it('leaves no port open if the edge is closed while it begins to listen', async () => {
  const edge = createEdge({
    port: 0,
    listen: ['127.0.0.2', '127.0.0.3'].map((host) => ({ host, port: 0 })),
    routes: new RoutingTable({ allowedHosts: [] }),
    clock: systemClock,
  });
  const listening = edge.listen();
  // The ports open one after the other, and the first takes one tick.
  await new Promise((resolve) => void process.nextTick(resolve));
  await edge.close(1_000);
  const { port, ports } = await listening;
  expect([port, ...ports].filter((one) => listeningPorts().has(one))).toEqual([]);
});
