import { createPublicKey, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { certifyServer, serverNameIn } from '../../../../runtime/mesh/servers/ca.ts';
import { DeadConnections } from '../../../../runtime/mesh/servers/dead-connections.ts';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import {
  SERVER_PORT,
  ServerIdentity,
  createServerKey,
} from '../../../../runtime/mesh/servers/server-identity.ts';
import { ServerLinks } from '../../../../runtime/mesh/servers/server-links.ts';
import { ServerListener } from '../../../../runtime/mesh/servers/server-listener.ts';
import { Relays } from '../../../../runtime/mesh/services/tcp-proxy.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { brokenConnectionSpecs } from '../../../support/broken-connections.ts';
import { scratch } from '../../../support/scratch.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';
import { until } from '../../../support/until.ts';

const NAMES = ['a', 'b', 'c'];
/** The port is fixed, so each run has its own addresses. */
const addressAt = (at) => `127.${110 + at}.${(process.pid >> 8) & 255}.${process.pid & 255}`;

async function echoServer(stack) {
  const sockets = new Set();
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.add(socket.on('error', () => {}).once('close', () => sockets.delete(socket)));
    socket.pipe(socket);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  stack.defer(() => void server.close());
  return { sockets, port: server.address().port };
}

/** Three servers. While `link.isBroken`, connections from a to b go to address 9, which refuses them by default. */
async function threeServers(stack, { canRelay = true } = {}) {
  const folder = stack.use(scratch());
  const first = { home: folder.file('first'), name: 'first', secrets: '', agentsOf: () => [] };
  const { authority, settings, tls } = await foundMesh(first, '127.0.0.1');
  const app = await echoServer(stack);
  const foundAs = (instance) => ({
    instance,
    port: app.port,
    isListening: () => instance === 'echo',
  });
  const link = { isBroken: true };
  const started = NAMES.map(async (name, at) => {
    const key = createServerKey();
    const own = { ...settings, name, address: addressAt(at) };
    const publicKey = createPublicKey(key);
    const certificate = certifyServer(authority, { ...own, publicKey }, Date.now());
    const files = { ca: tls.ca, certificate, key };
    const identity = await ServerIdentity.create(folder.file(name), own, files);
    const addressOf = (to) =>
      addressAt(link.isBroken && name === 'a' && to === 'b' ? 9 : NAMES.indexOf(to));
    const others = () => NAMES.filter((one) => one !== name);
    const links = new ServerLinks(identity, addressOf, undefined, others);
    const server = new ServerListener({
      identity,
      open: [],
      routes: { caller: async ({ server }) => `${server} to ${name}` },
      memberWith: (shown) => serverNameIn(shown, settings.mesh),
      find: async (instance) => (instance === 'gone' ? undefined : foundAs(instance)),
      ...(canRelay && { relay: (tunnel, to) => links.relay(tunnel, to) }),
    });
    await server.listen();
    stack.defer(() => server.close().then(() => links.close()));
    return { links, server };
  });
  const [a, , c] = await Promise.all(started);
  await expectRefusal(a.links.json('b', '/caller'), 'MESH_ERR_MACHINE_SILENT');
  return { links: a.links, relay: c.server, link, app };
}

describe('a broken link', () => {
  it('is bypassed through the third server, until it works again', async () => {
    await using stack = new AsyncDisposableStack();
    const { links, link } = await threeServers(stack);
    await until(() => links.relayOf('b') === 'c');
    for (const isRepeated of [false, true])
      expect(await links.json('b', '/caller', { isRepeated, timeoutMs: 60_000 })).toBe('a to b');

    const tunnel = links.open('b', 'echo');
    await once(tunnel, 'secureConnect');
    link.isBroken = false;
    await until(() => links.relayOf('b') === undefined);
    // The relayed tunnel stays open, and delivers everything after a half-close.
    const upload = randomBytes(4 * 1024 * 1024);
    expect((await buffer(tunnel.end(upload))).equals(upload)).toBe(true);
  });

  it('is bypassed if it accepts connections and loses their data', { tags: ['slow'] }, async () => {
    await using stack = new AsyncDisposableStack();
    const hole = createServer((socket) => socket.on('error', () => {}).resume());
    await once(hole.listen(SERVER_PORT, addressAt(9)), 'listening');
    stack.defer(() => void hole.close());
    const { links } = await threeServers(stack);
    const hanging = links.open('b', 'echo');
    const [error] = await once(hanging, 'error');
    expect(error.code).toBe('MESH_ERR_MACHINE_SILENT');
    expect(links.relayOf('b')).toBe('c');
    expect(await links.json('b', '/caller', { timeoutMs: 60_000 })).toBe('a to b');
  });

  it('closes both ends of a relayed tunnel if the relay stops', async () => {
    await using stack = new AsyncDisposableStack();
    const { links, relay, app } = await threeServers(stack);
    await until(() => links.relayOf('b') === 'c');
    let echoed = '';
    const callback = (length, bytes) => (echoed += bytes.toString('utf8', 0, length)) !== '';
    const tunnel = links.open('b', 'echo', { buffer: Buffer.alloc(64), callback });
    await once(tunnel, 'secureConnect');
    tunnel.on('error', () => {}).write('hello');
    await until(() => echoed === 'hello');
    await relay.close();
    await until(() => tunnel.destroyed && app.sockets.size === 0 && !links.relayOf('b'));
  });

  it('is not bypassed through a server that closes the tunnel', async () => {
    await using stack = new AsyncDisposableStack();
    const { links } = await threeServers(stack, { canRelay: false });
    const tunnel = links.open('c', 'relay to b').on('error', () => {});
    expect(await buffer(tunnel)).toHaveLength(0);
    await expectRefusal(links.json('b', '/caller'), 'MESH_ERR_MACHINE_SILENT');
    expect(links.relayOf('b')).toBeUndefined();
  });
});

describe('a connection to a service on another server', () => {
  it.each([
    ['is gone', 'gone', 'c'],
    ['no longer holds its port', 'crashed', 'c'],
    ['is gone, behind a broken link', 'gone', 'b'],
  ])('fails over to the next instance if the first instance %s', async (_, instance, agent) => {
    await using stack = new AsyncDisposableStack();
    const { links } = await threeServers(stack);
    await until(() => links.relayOf('b') === 'c');
    const relays = new Relays({
      clock: systemClock,
      servers: { links, serverOf: (name) => name },
      endpointsOf: () =>
        [instance, 'echo'].map((one) => ({ instance: one, node: agent, url: 'tcp://db:1' })),
    });
    const options = { pauseOnConnect: true, allowHalfOpen: true };
    const address = stack.use(createServer(options, (client) => void relays.pass(client, 'db')));
    await once(address.listen(0, '127.0.0.1'), 'listening');
    expect(await text(connect(address.address().port, '127.0.0.1').end('hello'))).toBe('hello');
  });
});

describe.each([
  ['a direct', 'c'],
  ['a relayed', 'b'],
])('%s tunnel to a service', (_, node) => {
  brokenConnectionSpecs(async (stack) => {
    const { links, app } = await threeServers(stack);
    await until(() => links.relayOf('b') === 'c');
    const relays = new Relays({
      clock: systemClock,
      servers: { links, serverOf: (name) => name },
      endpointsOf: () => [{ instance: 'echo', node, url: 'tcp://db:1' }],
    });
    const address = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    await once(address, 'listening');
    const client = connect(address.address().port, '127.0.0.1');
    await relays.pass((await once(address, 'connection'))[0], 'db');
    address.close();
    await until(() => app.sockets.size === 1);
    return [client, [...app.sockets][0].unpipe().resume()];
  });
});

describe('DeadConnections', () => {
  it.each([
    ['closes the connection of a quiet server that is unreachable', 'silent', false, true],
    ['keeps the connection if the server is reachable', 'open', false, false],
    ['keeps the connection if the server is up but its mesh is not', 'refused', false, false],
    [
      'keeps the connection if data arrives although the server is unreachable',
      'silent',
      true,
      false,
    ],
  ])('%s', async (_, reach, isSending, isClosed) => {
    await using stack = new AsyncDisposableStack();
    const socket = connect((await echoServer(stack)).port, '127.0.0.1');
    await once(socket, 'connect');
    const connections = new DeadConnections(async () => reach);
    connections.watch('b', socket);
    for (let round = 0; round < 6; round++) {
      expect(socket.destroyed).toBe(false);
      if (isSending && socket.write('x')) await once(socket, 'data');
      await connections.round();
    }
    expect(socket.destroyed).toBe(isClosed);
    socket.destroy();
  });
});
