import type { Socket } from 'node:net';
import { describe, expect, it } from 'vitest';
import type { Target } from '../../../../runtime/edge/routing-table.ts';
import { until } from '../../../support/until.ts';
import { codeIn, startEdge, startRawEdge, statusesOf } from '../edge-world.ts';

const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok';
const serve = (socket: Socket): void => void socket.on('data', () => socket.write(OK));
const die = (socket: Socket): void => void socket.once('data', () => socket.resetAndDestroy());
const ask = (method: string, fields = '', body = ''): string =>
  `${method} /app/ HTTP/1.1\r\nHost: a\r\nConnection: close\r\n${fields}\r\n${body}`;

/** An address where nothing listens: its server was just closed. */
async function deadTarget(world: Awaited<ReturnType<typeof startEdge>>): Promise<Target> {
  const upstream = await world.net(() => {});
  await upstream.close();
  return upstream.target;
}

describe('a retry', () => {
  it.each(['GET', 'HEAD', 'OPTIONS', 'PUT', 'DELETE'])(
    'goes to another instance for %s if the connection broke before a response',
    async (method) => {
      await using world = await startEdge();
      const [bad, good] = [await world.net(die), await world.net(serve)];
      world.routes.publish('app', [good.target, bad.target]);
      for (let round = 0; round < 2; round++)
        expect(statusesOf(await world.ask(ask(method)))).toEqual([200]);
      expect(bad.received()).not.toBe('');
      expect(world.edge.counters().apps['app']).toMatchObject({ retries: 1, requests: 2 });
    },
  );

  it('resends a body that is still buffered', async () => {
    await using world = await startEdge();
    const [bad, good] = [await world.net(die), await world.net(serve)];
    world.routes.publish('app', [good.target, bad.target]);
    await world.ask(ask('PUT', 'Content-Length: 5\r\n', 'first'));
    const reply = await world.ask(ask('PUT', 'Content-Length: 6\r\n', 'second'));
    expect(statusesOf(reply)).toEqual([200]);
    expect(good.received()).toMatch(/first$|second$/);
    expect(good.received().match(/PUT/g)).toHaveLength(2);
  });

  it('is not made for a POST that an instance may have started to handle', async () => {
    await using world = await startEdge();
    const bad = await world.net(die);
    const good = await world.net(serve);
    world.routes.publish('app', [good.target, bad.target]);
    const replies = [await world.ask(ask('POST')), await world.ask(ask('POST'))];
    expect(new Set(replies.flatMap(statusesOf))).toEqual(new Set([200, 502]));
    expect(replies.map(codeIn)).toContain('MESH_ERR_EDGE_UPSTREAM_CLOSED');
    expect(good.received().match(/POST/g)).toHaveLength(1);
  });

  it('is made for any method when no connection could be opened', async () => {
    await using world = await startEdge();
    const good = await world.net(serve);
    world.routes.publish('app', [await deadTarget(world), good.target]);
    for (const body of ['', 'Content-Length: 0\r\n', 'Content-Length: 3\r\n'])
      for (let round = 0; round < 2; round++) {
        const text = ask('POST', body, body.includes('3') ? 'abc' : '');
        expect(statusesOf(await world.ask(text))).toEqual([200]);
      }
  });

  it('is not made after the first byte of the response', async () => {
    await using world = await startEdge();
    const halfDead = await world.net((socket) =>
      socket.once('data', () => socket.end('HTTP/1.1 200 OK\r\nContent-')),
    );
    const good = await world.net(serve);
    world.routes.publish('app', [good.target, halfDead.target]);
    const replies = [await world.ask(ask('GET')), await world.ask(ask('GET'))];
    expect(new Set(replies.flatMap(statusesOf))).toEqual(new Set([200, 502]));
  });

  it('is made only once for a request that reached an instance', async () => {
    await using world = await startEdge();
    const upstreams = [await world.net(die), await world.net(die), await world.net(die)];
    world.routes.publish(
      'app',
      upstreams.map(({ target }) => target),
    );
    const reply = await world.ask(ask('GET'));
    expect(codeIn(reply)).toBe('MESH_ERR_EDGE_UPSTREAM_CLOSED');
    expect(upstreams.filter((upstream) => upstream.received() !== '')).toHaveLength(2);
  });

  it('is made up to three times if connections are refused', async () => {
    await using world = await startEdge();
    const dead = [await deadTarget(world), await deadTarget(world), await deadTarget(world)];
    const good = await world.net(serve);
    world.routes.publish('app', [...dead, good.target]);
    for (let round = 0; round < 4; round++)
      expect(statusesOf(await world.ask(ask('POST')))).toEqual([200]);
    world.routes.publish('app', [...dead, await deadTarget(world), await deadTarget(world)]);
    expect(statusesOf(await world.ask(ask('GET')))).toEqual([502]);
    expect(world.edge.counters().apps['app']?.retries).toBeLessThanOrEqual(9);
  });

  it('is not made if the only instance refuses connections', async () => {
    await using world = await startEdge();
    world.routes.publish('app', [await deadTarget(world)]);
    const reply = await world.ask(ask('GET'));
    expect(statusesOf(reply)).toEqual([502]);
    expect(codeIn(reply)).toBe('MESH_ERR_EDGE_UPSTREAM_UNREACHABLE');
  });

  it('goes to the same instance on a new connection if an idle connection was closed', async () => {
    await using world = await startRawEdge((socket) => {
      socket.once('data', () => {
        socket.write(OK);
        // The second request finds a connection that is reset under it.
        socket.once('data', () => socket.resetAndDestroy());
      });
    });
    for (let round = 0; round < 3; round++)
      expect(statusesOf(await world.ask(ask('GET')))).toEqual([200]);
    expect(world.upstream.accepted()).toBe(3);
    const [route] = world.routes.snapshot();
    expect(route?.targets[0]?.failuresInRow).toBe(0);
  });
});

describe('connections to instances', () => {
  it.each([
    [
      'has Connection: close',
      'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok',
    ],
    ['is HTTP/1.0', 'HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok'],
    ['exceeds its Content-Length', 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok!'],
  ])('are closed after a response that %s', async (_, response) => {
    await using world = await startRawEdge((socket) =>
      socket.on('data', () => socket.write(response)),
    );
    expect(await world.ask(ask('GET'))).toMatch(/ok$/);
    await until(() => world.upstream.sockets.size === 0, 'the end of the connection');
  });

  it('are reused, except while the instance fails its health checks', async () => {
    await using world = await startRawEdge(serve);
    const count = async (): Promise<number> => {
      for (let round = 0; round < 3; round++)
        expect(statusesOf(await world.ask(ask('GET')))).toEqual([200]);
      return world.upstream.accepted();
    };
    expect(await count()).toBe(1);
    world.routes.setAvailable(world.upstream.target.instance, false);
    expect(await count()).toBe(4);
    world.routes.setAvailable(world.upstream.target.instance, true);
    expect(await count()).toBe(5);
  });

  it('are closed after the idle timeout', async () => {
    await using world = await startRawEdge(serve, { upstreamIdleTimeoutMs: 40 });
    await world.ask(ask('GET'));
    await until(() => world.upstream.sockets.size === 0, 'the end of the idle connection');
    expect(world.routes.snapshot()[0]?.targets[0]?.idleConnections).toBe(0);
  });

  it("are not reused if the instance's Keep-Alive timeout is only one second", async () => {
    await using world = await startRawEdge((socket) => {
      socket.on('data', () =>
        socket.write(OK.replace('\r\n\r\n', '\r\nKeep-Alive: timeout=1\r\n\r\n')),
      );
    });
    for (let round = 0; round < 3; round++) await world.ask(ask('GET'));
    expect(world.upstream.accepted()).toBe(3);
  });
});
