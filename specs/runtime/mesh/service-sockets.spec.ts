import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { inheritsServices } from '../../../runtime/cli/service/successor.ts';
import {
  listenAsService,
  serviceSocketAddresses,
} from '../../../runtime/mesh/services/service-sockets.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { put, scratch } from '../../support/scratch.ts';

afterEach(() => vi.restoreAllMocks());

describe('a service address of a mesh that runs as an ordinary user', () => {
  it('cannot be shared with SO_REUSEPORT, and is passed to the next runtime', async () => {
    vi.spyOn(process, 'getuid').mockReturnValue(1_000);
    const place = { host: '127.0.0.1', port: await freePort() };
    await using service = createServer();
    expect(await listenAsService(service, place.port, false)).toBe(true);
    const other = createServer().listen({ ...place, reusePort: true });
    await expect(once(other, 'listening').finally(() => other.close())).rejects.toMatchObject({
      code: 'EADDRINUSE',
    });
    expect(serviceSocketAddresses()).toEqual([place]);
  });
});

describe('a service address of a mesh that runs as root', () => {
  it('is passed to the next runtime too, because closing it would reset its queued connections', async () => {
    vi.spyOn(process, 'getuid').mockReturnValue(0);
    const place = { host: '127.0.0.1', port: await freePort() };
    await using service = createServer();
    expect(await listenAsService(service, place.port, false)).toBe(true);
    expect(serviceSocketAddresses()).toEqual([place]);
  });

  it.each([
    ['0.2.0', false],
    ['0.3.0', true],
    ['0.10.0', true],
  ])('is inherited by release %s: %s', (version, isInherited) => {
    using folder = scratch();
    put(folder.path, { 'package.json': JSON.stringify({ version }), 'runtime/cli/main.js': '' });
    expect(inheritsServices(['node', folder.file('runtime/cli/main.js')])).toBe(isInherited);
  });
});
