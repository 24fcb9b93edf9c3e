import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { beforeEach, describe, expect, it } from 'vitest';
import { WebSocketRouter } from '../../../../../runtime/library/inspector/server/websocket-router.ts';
import { until } from '../../../../support/until.ts';

describe('WebSocketRouter', () => {
  let server, sockets;
  beforeEach(async () => {
    const authenticator = {
      isOwnHost: () => true,
      isSameOrigin: () => true,
      userOf: ({ cookie }) => ({ name: cookie, seesAll: cookie === 'root' }),
    };
    const router = new WebSocketRouter({
      authenticator,
      routes: { '/live': { find: () => () => {} } },
    });
    server = createServer().on('upgrade', (...all) => router.upgrade(...all));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    sockets = [];
    return () => {
      for (const socket of sockets) socket.destroy();
      server.close();
    };
  });

  /** Resolves to the status of a WebSocket handshake. */
  const open = (cookie, path = '/live') =>
    new Promise((resolve, reject) => {
      const headers = {
        cookie,
        connection: 'upgrade',
        upgrade: 'websocket',
        'sec-websocket-version': '13',
        'sec-websocket-key': Buffer.alloc(16).toString('base64'),
      };
      request({ host: '127.0.0.1', port: server.address().port, path, headers, agent: false })
        .on('upgrade', (_, socket) => (sockets.push(socket), resolve(101)))
        .on('response', (response) => resolve(response.resume().statusCode))
        .on('error', reject)
        .end();
    });

  it("limits each user's WebSockets, and keeps those of administrators available", async () => {
    for (let count = 0; count < 16; count++) expect(await open('lucy')).toBe(101);
    expect(await open('lucy')).toBe(429);
    sockets.pop().destroy();
    await until(async () => (await open('lucy')) === 101);
    for (let count = 16; count < 256; count++) expect(await open(`user-${count >> 4}`)).toBe(101);
    expect([await open('late'), await open('root')]).toEqual([503, 101]);
  });

  it('refuses a request target that is not a URL', async () => {
    expect(await open('root', '//')).toBe(400);
  });
});
