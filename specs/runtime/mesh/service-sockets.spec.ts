import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterEach, describe, expect, it, vi } from 'vitest';
import {
  listenAsService,
  serviceSocketAddresses,
} from '../../../runtime/mesh/services/service-sockets.ts';
import { freePort } from '../../support/mesh/free-port.ts';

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
