import { mkdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { ListCopy } from '../../../../../runtime/mesh/servers/list-copy.ts';
import { SharedList } from '../../../../../runtime/mesh/servers/shared-list.ts';
import { createSecrets } from '../../../../../runtime/workload/secrets.fs.ts';
import { etcdKey } from '../../../../support/etcd-key.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const [ALICE, BOB] = [{ name: 'alice' }, { name: 'bob' }];

function twoServers() {
  const etcd = etcdKey();
  const lists = { a: [], b: [] };
  const copy = new ListCopy(etcd, '/copies/', createSecrets(folder.file('key')));
  for (const server of ['a', 'b']) mkdirSync(folder.file(server));
  const start = (server) =>
    new SharedList({
      identity: { folder: folder.file(server) },
      etcd,
      copy,
      prefix: '/mesh',
      name: 'people',
      read: async () => lists[server],
      change: async (to) => (lists[server] = to(lists[server])),
      parse: (value) => value,
      identify: { keyOf: ({ name }) => name },
    });
  /** Each call stands for a restart: only the server's folder and list are kept. */
  const sync = (server) => start(server).sync();
  const publish = (server, list) => ((lists[server] = list), sync(server));
  return { etcd, lists, start, sync, publish };
}

describe('SharedList', () => {
  it('replicates a demotion and a removal across restarts', async () => {
    const { lists, sync, publish } = twoServers();
    for (const [from, to, list] of [
      ['a', 'b', [{ name: 'alice', may: 'deploy' }]],
      ['b', 'a', [{ name: 'alice', may: 'look' }]],
      ['a', 'b', [{ name: 'bob', may: 'deploy' }]],
      ['b', 'a', []],
    ]) {
      await publish(from, list);
      await sync(to);
      expect(lists).toEqual({ a: list, b: list });
    }
  });

  it('gets a deleted copy back from a running server that has the list', async () => {
    const { etcd, lists, start, sync, publish } = twoServers();
    await publish('a', [ALICE]);
    const running = start('a');
    await running.sync();
    await etcd.transact({ unchanged: {}, write: [{ key: '/copies/index', value: null }] });

    await expect(sync('b')).rejects.toThrow('no copy');
    await running.sync();
    await sync('b');
    expect(lists.b).toEqual([ALICE]);
  });

  it('keeps a change whose server dies right after publishing it, and encrypts it', async () => {
    const { etcd, lists, sync, publish } = twoServers();
    await publish('a', [ALICE, BOB]);
    await sync('b');
    const large = { name: 'bob', keys: 'k'.repeat(600_000) };
    expect(await publish('a', [large])).toBe(true);
    await sync('b');
    expect(lists.b).toEqual([large]);
    const { records } = await etcd.read('/copies/');
    expect(records).toHaveLength(3);
    expect(JSON.stringify(records)).not.toContain('"bob');
  });

  it('merges the changes of two servers that publish at once', async () => {
    const { lists, sync, publish } = twoServers();
    await createSecrets(folder.file('key')).seal('');
    expect(await Promise.all([publish('a', [ALICE]), publish('b', [BOB])])).toEqual([true, true]);
    await Promise.all([sync('a'), sync('b')]);
    expect([lists.a.length, lists.b]).toEqual([2, lists.a]);
  });

  it('does not bring back a removed user if old etcd values are written again', async () => {
    const { etcd, lists, sync, publish } = twoServers();
    await publish('a', [ALICE, BOB]);
    const { records: write } = await etcd.read('/');
    await publish('a', [BOB]);
    await sync('b');
    await etcd.transact({ unchanged: {}, write });
    await expect(sync('b')).rejects.toThrow('latest version');
    expect(lists.b).toEqual([BOB]);
  });
});

it('ListCopy does not publish a copy whose parts another server has removed meanwhile', async () => {
  const etcd = etcdKey();
  const secrets = createSecrets(folder.file('key'));
  const other = new ListCopy(etcd, '/copies/', secrets);
  const always = { unchanged: {}, write: [] };
  const transact = async (transaction) => {
    if (transaction.write.some(({ key }) => key === '/copies/index'))
      await other.write('theirs', [BOB], always);
    return etcd.transact(transaction);
  };
  const copy = new ListCopy({ ...etcd, transact }, '/copies/', secrets);
  expect(await copy.write('mine', [ALICE], always)).toBe(false);
  expect([await copy.read('mine'), await copy.read('theirs')]).toEqual([undefined, [BOB]]);
});
