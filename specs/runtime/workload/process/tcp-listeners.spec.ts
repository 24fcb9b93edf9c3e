import { connect, createServer, type Socket } from 'node:net';
import { once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { describe, expect, it } from 'vitest';
import {
  dropOwned,
  listeningPorts,
  loopbackListeners,
  ownListeners,
  portHolder,
  publicListeners,
} from '../../../../runtime/workload/process/tcp-listeners.ts';
import { needs } from '../../../support/needs.ts';

/** Makes the kernel's socket count look as it did before any socket was opened. */
function staleCount() {
  const { readFileSync } = fs;
  fs.readFileSync = (path, options) =>
    path === '/proc/net/sockstat' ? 'TCP: inuse 0' : readFileSync(path, options);
  syncBuiltinESMExports();
  return {
    [Symbol.dispose]() {
      fs.readFileSync = readFileSync;
      syncBuiltinESMExports();
    },
  };
}

const isPublic = (port: number) => publicListeners().some((one) => one.port === port);

async function listening(host: string, port = 0) {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => void sockets.add(socket));
  server.listen({ host, port });
  await once(server, 'listening');
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('There is no TCP address.');
  return {
    port: address.port,
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      server.close();
      await once(server, 'close');
    },
  };
}

it('a listener is found even if sockets were opened after the kernel counted them', async () => {
  await using server = await listening('0.0.0.0');
  const { port } = server;
  using _stale = staleCount();
  expect(ownListeners()).toContainEqual(expect.objectContaining({ port }));
  expect(portHolder('127.0.0.1', port)).toMatchObject({ pid: process.pid });
  expect(isPublic(port)).toBe(true);
});

it.each([
  ['127.0.0.1', false],
  ['127.0.0.2', false],
  ['0.0.0.0', true],
])('a listener on %s is public: %s', async (host, isOpen) => {
  await using server = await listening(host);
  expect(isPublic(server.port)).toBe(isOpen);
});

describe('loopbackListeners', () => {
  it.each(['127.0.0.1', '0.0.0.0'])('finds a listener on %s', async (host) => {
    await using server = await listening(host);
    const inodes = new Set(loopbackListeners(server.port));
    expect(inodes.size).toBe(1);
    expect(listeningPorts()).toContain(server.port);
    dropOwned(process.pid, inodes);
    expect(inodes.size).toBe(0);
  });

  it('finds a dual-stack wildcard listener', needs('ipv6'), async () => {
    await using server = await listening('::');
    expect(loopbackListeners(server.port)).toHaveLength(1);
  });

  it('ignores a listener that is only on the IPv6 loopback', needs('ipv6'), async () => {
    await using server = await listening('::1');
    expect(loopbackListeners(server.port)).toEqual([]);
    expect(listeningPorts()).toContain(server.port);
  });

  it('ignores a listener on another loopback address', async () => {
    await using server = await listening('127.0.0.2');
    expect(loopbackListeners(server.port)).toEqual([]);
  });

  it('ignores established connections', async () => {
    await using server = await listening('127.0.0.1');
    const client = connect(server.port, '127.0.0.1');
    await once(client, 'connect');
    expect(loopbackListeners(client.localPort ?? 0)).toEqual([]);
    expect(loopbackListeners(server.port)).toHaveLength(1);
    client.destroy();
  });
});

describe('dropOwned', () => {
  it('does not drop the sockets of other processes', async () => {
    await using server = await listening('127.0.0.1');
    const inodes = new Set(loopbackListeners(server.port));
    dropOwned(1, inodes);
    dropOwned(4_194_305, inodes);
    expect(inodes.size).toBe(1);
  });
});
