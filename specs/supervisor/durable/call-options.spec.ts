import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { add, itemsOf, orderOf, shopOf } from '../../support/keyed/shop.ts';

const spec = shopOf({ others: [{ id: 'one', logic: orderOf(), resume: 'snapshot' }] });
const client = { query: async () => ({ rows: [] }) };

/** It has no enumerable property. */
class KyselyTransaction {
  executeQuery() {}
}

describe.each(['shop/order/1', 'shop/one'])('a call to %s', (path) => {
  it.each([
    ['ask', { client }],
    ['ask', { id: 'a', client }],
    ['send', { client }],
    ['sendDurably', { cleint: {} }],
    ['sendDurably', { tx: client }],
    ['sendDurably', client],
    ['sendDurably', new KyselyTransaction()],
  ])('is refused if %s would ignore the client in %o', async (call, options) => {
    await using tree = await startTestTree(spec);
    await expect(async () =>
      tree[call](path, { ...add(1), type: call === 'ask' ? 'get' : 'add' }, options),
    ).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_EVENT_REFUSED',
    });
    expect(await itemsOf(tree, path)).toEqual([]);
  });

  it('warns about an unknown option', async () => {
    const lines = [];
    await using tree = await startTestTree(spec, {
      logger: ({ level, message }) => level === 'warn' && lines.push(message),
    });
    for (const item of [1, 2])
      await tree.sendDurably(path, add(item), { id: 'a', clientId: 'web' });

    expect(lines).toEqual([expect.stringContaining('clientId')]);
    expect(await itemsOf(tree, path)).toEqual([1]);
  });
});
