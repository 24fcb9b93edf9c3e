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

  it.each([
    ['sendDurably', { idempotencyKey: 'a' }],
    ['sendDurably', 'a'],
    ['ask', { timeout: 1 }],
    ['ask', { id: 'a', until: 'applied' }],
    ['send', { id: 'a' }],
  ])('is refused if %s would ignore %o', async (call, options) => {
    await using tree = await startTestTree(spec);
    await expect(async () => tree[call](path, add(1), options)).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_EVENT_REFUSED',
    });
    expect(await itemsOf(tree, path)).toEqual([]);
  });
});
