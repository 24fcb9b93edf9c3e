import { describe, expect, it, onTestFinished } from 'vitest';
import { createMachine } from 'xstate';
import { expose, keyed, startInspector, startTree } from '../../../runtime/actors.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';

const logic = createMachine({
  id: 'order',
  initial: 'open',
  states: { open: { on: { pay: 'paid' } }, paid: { type: 'final' } },
});
const SHOP = { id: 'shop', children: [keyed({ id: 'order', logic }), { id: 'plain', logic }] };
const PAY = { type: 'pay' };
const KEY_RULE = 'A key has 1 to 200 characters, without slashes';

async function startShop() {
  const warnings: string[] = [];
  const logger = ({ level, message }) => void (level === 'warn' && warnings.push(message));
  const tree = await startTree(SHOP, { journal: ':memory:', logger });
  onTestFinished(() => tree.stop());
  return { tree, warnings };
}

describe('a refused event', () => {
  it.each([
    ['order/1', 'not_found', 'no actor has this path', 'full path'],
    ['shop/order', 'supervisor', 'this is the path of a supervisor', 'a key'],
    ['shop/plain', 'not_durable', 'the actor is not durable', 'resume'],
    ['shop/order/1', 'finished', 'the actor has finished', 'new key'],
    ['shop/order/2//child', 'dead_letter', 'it became a dead letter', 'cluster replay'],
  ])('for %s names its cause and the way out', async (path, reason, cause, hint) => {
    const { tree } = await startShop();
    await tree.sendDurably('shop/order/1', PAY, { until: 'applied' });
    await expect(tree.sendDurably(path, PAY, { until: 'applied' })).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_EVENT_REFUSED',
      message: expect.stringContaining(`was not applied: ${cause}`),
      hint: expect.stringContaining(hint),
      details: { reason },
    });
  });
});

describe.each(['a/b', '', 'x'.repeat(201), 'a\nb'])('invalid key %#', (key) => {
  const path = `shop/order/${key}`;

  it('is explained by the calls that reject', async () => {
    const { tree } = await startShop();
    const message = expect.stringContaining(KEY_RULE);
    const hint = expect.stringContaining('encodeURIComponent');
    await expect(tree.sendDurably(path, PAY)).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_EVENT_REFUSED',
      message,
      hint,
      details: { path, reason: 'not_found' },
    });
    await expect(tree.ask(path, PAY)).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE',
      message,
      hint,
    });
  });

  it.each(['send', 'read', 'actor'])('is explained by one warning of %s', async (method) => {
    const { tree, warnings } = await startShop();
    for (const to of ['shop/order/1', 'shop/order/2//child', path, path])
      await tree[method](to, PAY);
    expect(warnings.filter((text) => text.includes(KEY_RULE))).toHaveLength(1);
  });
});

describe.each(Object.entries({ startTree, startTestTree }))(
  'a tree from %s that was not awaited',
  (_, start) => {
    it('says so wherever it is used', async () => {
      const tree = start(SHOP, {
        logger: () => {},
        ...(start === startTree && { journal: ':memory:' }),
      });
      onTestFinished(async () => (await tree).stop());
      const advice = 'the tree is still a promise. Write `await`';

      expect(() => tree.send('shop/plain', PAY)).toThrow(advice);
      expect(() => tree.cluster.list('shop/order')).toThrow(advice);
      expect(() => expose(tree, 'shop/order', { events: {}, view: () => 1 })).toThrow(
        expect.objectContaining({
          code: 'MESH_ERR_LIVE_SETUP',
          message: expect.stringContaining(advice),
        }),
      );
      await expect(startInspector(tree)).rejects.toThrow(advice);
    });
  },
);
