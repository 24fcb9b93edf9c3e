import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls, createServer as createTlsServer } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { Relays } from '../../../../runtime/mesh/services/tcp-proxy.ts';
import { brokenConnectionSpecs } from '../../../support/broken-connections.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const dir = scratchPerSpec();
const DEADLINE_MS = 60_000;

async function tlsApp(options = {}) {
  const first = { home: dir.file('mesh'), name: 'first', secrets: '', agentsOf: () => [] };
  return createTlsServer({ ...(await foundMesh(first, '127.0.0.1')).tls, ...options });
}

/** Connects a client to `app` through the proxy. */
async function connectedTo(app) {
  const clock = new VirtualClock();
  await once(app.listen(0, '127.0.0.1'), 'listening');
  const relays = new Relays({
    clock,
    isListening: async () => true,
    endpointsOf: () => [{ instance: 'db-1', url: `tcp://127.0.0.1:${app.address().port}` }],
  });
  const proxy = createServer({ pauseOnConnect: true, allowHalfOpen: true });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const client = connect(proxy.address().port, '127.0.0.1').on('error', () => {});
  const [accepted] = await once(proxy, 'connection');
  const [[served]] = await Promise.all([once(app, 'connection'), relays.pass(accepted, 'db')]);
  return {
    client,
    served: served.on('error', () => {}),
    drain: (instance = 'db-1') => void relays.drain(DEADLINE_MS, instance),
    isOpenAfter: async (ms) => (await clock.advance(ms), !accepted.destroyed),
    [Symbol.dispose]() {
      client.destroy();
      app.close();
      proxy.close();
    },
  };
}

const send = (from, to) => Promise.all([once(to, 'data'), from.write('message')]);

describe('the proxy', () => {
  brokenConnectionSpecs(async (stack) => {
    const { client, served } = stack.use(await connectedTo(createServer()));
    return [client, served];
  });
});

describe('draining a TCP connection', () => {
  it('waits for the response, and then closes the connection', async () => {
    using one = await connectedTo(createServer());
    await send(one.client, one.served);
    one.drain();
    expect(await one.isOpenAfter(20_000)).toBe(true);
    await send(one.served, one.client);
    expect(await one.isOpenAfter(200)).toBe(true);
    expect(await one.isOpenAfter(100)).toBe(false);
  });

  it('resets the connection at the deadline if no response arrives', async () => {
    using one = await connectedTo(createServer());
    await send(one.client, one.served);
    one.drain();
    const outcome = text(one.client).catch(({ code }) => code);
    expect(await one.isOpenAfter(DEADLINE_MS)).toBe(false);
    expect(await outcome).toBe('ECONNRESET');
  });

  it('leaves a connection to another instance open', async () => {
    using one = await connectedTo(createServer());
    for (const instance of ['db', 'db-10']) one.drain(instance);
    expect(await one.isOpenAfter(DEADLINE_MS)).toBe(true);
  });

  it('gives a new client five seconds to send its first request', async () => {
    using one = await connectedTo(createServer());
    await send(one.served, one.client);
    one.drain();
    expect(await one.isOpenAfter(4_900)).toBe(true);
    expect(await one.isOpenAfter(200)).toBe(false);
  });
});

describe.each(['TLSv1.2', 'TLSv1.3'])('draining a %s connection', (maxVersion) => {
  it('waits for a client that is slow to finish its handshake', async () => {
    using one = await connectedTo(await tlsApp({ maxVersion }));
    // Forward a real ClientHello, and never answer the ServerHello.
    await using source = createServer().listen(0, '127.0.0.1');
    await once(source, 'listening');
    const greeter = connectTls(source.address().port, '127.0.0.1').on('error', () => {});
    const [hello] = await once(source, 'connection');
    await once(hello.pipe(one.client), 'data');
    one.drain();
    const isOpen = await one.isOpenAfter(20_000);
    for (const socket of [greeter, hello]) socket.destroy();
    expect(isOpen).toBe(true);
  });

  it('does not mistake the end of the handshake for the first response', async () => {
    const app = await tlsApp({ maxVersion });
    using one = await connectedTo(app);
    const client = connectTls({ socket: one.client, rejectUnauthorized: false });
    client.write('a slow request');
    const [[served]] = await Promise.all([once(app, 'secureConnection'), once(client, 'session')]);
    await once(served, 'data');
    one.drain();
    expect(await one.isOpenAfter(20_000)).toBe(true);
    served.end('its response');
    expect(await text(client)).toBe('its response');
  });

  it('closes a reused connection between two requests', async () => {
    const app = await tlsApp({ maxVersion });
    using one = await connectedTo(app);
    const client = connectTls({ socket: one.client, rejectUnauthorized: false });
    const [served] = await once(app, 'secureConnection');
    for (const socket of [client, served]) socket.on('error', () => {});
    for (let request = 0; request < 3; request++) {
      await send(client, served);
      await send(served, client);
    }
    one.drain();
    expect(await one.isOpenAfter(300)).toBe(false);
  });
});
