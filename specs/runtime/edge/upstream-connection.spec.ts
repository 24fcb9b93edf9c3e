import { once } from 'node:events';
import { createServer } from 'node:http';
import { describe, expect, it } from 'vitest';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { startEdge, statusesOf } from './edge-world.ts';

const REQUEST = 'GET /app/x HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n';

describe('an instance that listens on a Unix socket', () => {
  it('is reached through the socket, even by more concurrent clients than its backlog', async () => {
    using folder = scratch();
    await using world = await startEdge({ connectTimeoutMs: 60_000 });
    const socket = folder.file('http');
    const server = createServer((request, response) => {
      response.end(`${request.url} of ${request.headers.host}`);
    });
    server.listen({ path: socket, backlog: 1 });
    await once(server, 'listening');
    const target = { instance: 'app-1', app: 'app', host: 'localhost', port: 0, socket };
    world.routes.publish('app', [target]);
    const clients = Array.from({ length: 50 }, () => world.client());
    await until(() => world.edge.counters().connections === clients.length);
    // In one turn, so that nobody accepts meanwhile.
    for (const client of clients) client.send(REQUEST);
    const replies = await Promise.all(clients.map((client) => client.closed()));
    expect(replies.flatMap(statusesOf)).toEqual(replies.map(() => 200));
    expect(replies[0]).toContain('/x of a.test');
    server.close();
  });

  it('receives many uploads on one connection, as over TCP', async () => {
    using folder = scratch();
    await using world = await startEdge({ connectTimeoutMs: 60_000 });
    const socket = folder.file('http');
    await using server = createServer((_, response) => response.end('ok')).listen(socket);
    await once(server, 'listening');
    world.routes.publish('app', [{ instance: 'i', app: 'app', host: 'a', port: 0, socket }]);
    await until(async () => {
      await world.ask(REQUEST.replace('\r\n\r\n', '\r\nContent-Length: 1\r\n\r\nx'));
      return world.routes.snapshot()[0].targets[0].idleConnections === 1;
    }, 'a connection that is kept');
  });

  it('causes a 502 if it no longer listens', async () => {
    using folder = scratch();
    await using world = await startEdge();
    const socket = folder.file('http');
    world.routes.publish('app', [
      { instance: 'app-1', app: 'app', host: 'localhost', port: 0, socket },
    ]);
    expect(await world.ask(REQUEST)).toContain('MESH_ERR_EDGE_UPSTREAM_UNREACHABLE');
  });
});
