import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, it } from 'vitest';
import {
  listenAsService,
  serviceSocketAddresses,
} from '../../../runtime/mesh/services/service-sockets.ts';
import { freePort } from '../../support/mesh/free-port.ts';

it('a service address cannot be shared with SO_REUSEPORT, and is passed to the next runtime', async () => {
  const place = { host: '127.0.0.1', port: await freePort() };
  await using service = createServer();
  expect(await listenAsService(service, place.port)).toBe(true);
  expect(await listenAsService(createServer(), place.port)).toBe(false);
  const other = createServer().listen({ ...place, reusePort: true });
  await expect(once(other, 'listening').finally(() => other.close())).rejects.toMatchObject({
    code: 'EADDRINUSE',
  });
  expect(serviceSocketAddresses()).toEqual([place]);
});
