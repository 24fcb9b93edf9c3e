/** Serves exposed actors for `live.bench.ts`, and reports its port. Each message asks for its CPU time. */
import { createServer } from 'node:http';
import { getRequestListener } from '@hono/node-server';
import { startRooms } from '../support/keyed/rooms.ts';

const { handler } = await startRooms({
  journal: process.argv[2],
  view: ({ list }, user) => ({ list, user }),
});
const listener = getRequestListener(handler);

/** The lower limit: one constant line is written to each watcher, without an actor or a database. */
const watchers = new Set();
const line = Buffer.from(`data: ${'x'.repeat(90)}\n\n`);
function bare(request, response) {
  if (request.method === 'GET') {
    watchers.add(response.on('close', () => watchers.delete(response)));
    response.write(line);
  } else {
    response.end('{"isHandled":true,"rev":0}');
    for (const one of watchers) one.write(line);
  }
}

const server = createServer((request, response) => {
  void (request.url.startsWith('/bare/') ? bare : listener)(request, response);
}).listen(0, '127.0.0.1', () => process.send(server.address().port));
process.on('message', () => {
  const { user, system } = process.cpuUsage();
  process.send((user + system) / 1000);
});
