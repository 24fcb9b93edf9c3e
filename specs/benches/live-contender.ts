/** Serves exposed actors for `live.bench.ts`, and reports its port. Each message asks for its CPU time. */
import { serve } from '@hono/node-server';
import { startRooms } from '../support/cluster/rooms.ts';

const { handler } = await startRooms({
  journal: process.argv[2],
  view: ({ list }, user) => ({ list, user }),
});
serve({ fetch: handler, hostname: '127.0.0.1', port: 0 }, ({ port }) => process.send(port));
process.on('message', () => {
  const { user, system } = process.cpuUsage();
  process.send((user + system) / 1000);
});
