import { once } from 'node:events';
import { createServer } from 'node:http';
import { expect, it } from 'vitest';
import { EtcdClient } from '../../../../runtime/system/etcd/etcd-client.ts';

it('the etcd client finds the only working member even if concurrent calls fail together', async () => {
  await using stack = new AsyncDisposableStack();
  const members = [503, 503, 200].map(async (status) => {
    const server = createServer((_, response) => response.writeHead(status).end('{"ID":"7"}'));
    await once(stack.use(server).listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${server.address().port}`;
  });
  const client = new EtcdClient({ urls: await Promise.all(members) });
  const leases = await Promise.all(Array.from({ length: 12 }, () => client.grant(1)));
  expect(new Set(leases)).toEqual(new Set(['7']));
});
