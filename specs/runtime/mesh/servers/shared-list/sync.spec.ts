import { describe, expect, it } from 'vitest';
import { SharedList } from '../../../../../runtime/mesh/servers/shared-list.ts';
import { etcdKey } from '../../../../support/etcd-key.ts';
import { scratch } from '../../../../support/scratch.ts';

describe('SharedList', () => {
  it('brings a demotion and a removal to the other server, across restarts', async () => {
    using a = scratch();
    using b = scratch();
    const etcd = etcdKey();
    const lists = { a: [], b: [] };
    /** Each call stands for a restart: only the server's folder and list are kept. */
    const sync = (server) =>
      new SharedList({
        identity: { folder: { a, b }[server].path },
        etcd,
        prefix: '/mesh',
        name: 'people',
        others: () => [server === 'a' ? 'b' : 'a'],
        links: { json: async (other) => lists[other] },
        read: async () => lists[server],
        change: async (to) => (lists[server] = to(lists[server])),
        parse: (value) => value,
        identify: { keyOf: ({ name }) => name },
      }).sync();

    for (const [from, to, list] of [
      ['a', 'b', [{ name: 'alice', may: 'deploy' }]],
      ['b', 'a', [{ name: 'alice', may: 'look' }]],
      ['a', 'b', [{ name: 'bob', may: 'deploy' }]],
      ['b', 'a', []],
    ]) {
      lists[from] = list;
      await sync(from);
      await sync(to);
      expect(lists).toEqual({ a: list, b: list });
    }
  });
});
