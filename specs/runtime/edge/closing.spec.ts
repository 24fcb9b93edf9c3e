import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { CLOSE_FROM_SERVER } from '../../../runtime/edge/wire/websocket-frames.ts';
import { needs } from '../../support/needs.ts';
import { until } from '../../support/until.ts';
import { RawClient, startRawEdge } from './edge-world.ts';
import { startPublic } from './public-edge.ts';

/** No spec outlasts it. */
const HOUR_MS = 3_600_000;
const PATIENT = { headTimeoutMs: HOUR_MS, keepAliveTimeoutMs: HOUR_MS };
const UPGRADE =
  'GET /app/ws HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n' +
  'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n';
const SWITCHED =
  'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n';

describe('a closing edge', () => {
  it('closes a WebSocket whose handshake ends after the others were closed', async () => {
    const asked = Promise.withResolvers<Socket>();
    await using world = await startRawEdge((socket) =>
      socket.once('data', () => asked.resolve(socket)),
    );
    const client = world.client().send(UPGRADE);
    const instance = await asked.promise;
    const closed = world.edge.close(HOUR_MS, HOUR_MS);
    world.edge.closeWebSockets();
    instance.write(SWITCHED);
    await client.receives(CLOSE_FROM_SERVER.toString('latin1'));
    client.socket.end();
    expect(await closed).toEqual({ cancelled: 0 });
  });

  it('does not wait for WebSockets to close by themselves', async () => {
    await using world = await startRawEdge((socket) =>
      socket.once('data', () => socket.write(SWITCHED)),
    );
    const client = world.client().send(UPGRADE);
    await client.receives('101');
    await world.edge.leave(HOUR_MS);
    expect(client.isClosed).toBe(false);
    client.socket.destroy();
  });

  it('closes a connection to a TLS port that has sent nothing', needs('openssl'), async () => {
    await using world = await startPublic({ limits: PATIENT });
    const client = new RawClient(world.port);
    await until(() => world.edge.counters().connections === 1);
    expect(await world.edge.close(HOUR_MS, 20)).toEqual({ cancelled: 0 });
    expect(await client.closed()).toBe('');
  });

  it.each(['http/1.1', 'h2'])(
    'closes a connection that negotiates %s meanwhile but sends no request',
    { ...needs('openssl'), tags: ['slow'] },
    async (protocol) => {
      await using world = await startPublic({ limits: PATIENT });
      const socket = connect(world.port, '127.0.0.1');
      await until(() => world.edge.counters().connections === 1);
      const closed = world.edge.close(HOUR_MS, 1_000);
      const options = { servername: 'a.test', ca: [world.root], ALPNProtocols: [protocol] };
      // On a busy machine it may be ended before its handshake.
      connectTls({ socket, ...options })
        .on('error', () => {})
        .resume();

      expect(await closed).toEqual({ cancelled: 0 });
    },
  );
});
