import { createMachine, fromPromise, sendTo, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import {
  createProbe,
  createPromiseProbe,
  startTestTree,
} from '../../../../runtime/library/testing/index.ts';

const order = setup({
  types: {} as { events: { type: 'pay' } | { type: 'mesh.stop' } },
  actors: { pack: fromPromise(() => new Promise<never>(() => {})) },
}).createMachine({
  id: 'order',
  initial: 'open',
  states: {
    open: {
      invoke: { src: 'pack', id: 'pack' },
      on: { pay: { actions: sendTo(({ system }) => system.get('shop/bank'), { type: 'charge' }) } },
      after: { 60_000: 'expired' },
    },
    expired: {},
  },
  // It never ends: its supervisor has to kill it.
  on: { 'mesh.stop': { actions: [] } },
});

async function shop() {
  const bank = createProbe<{ type: 'charge' } | { type: 'refund' }>();
  const tree = await startTestTree({
    id: 'shop',
    type: 'supervisor',
    intensity: 9,
    children: [
      { id: 'bank', logic: bank.logic },
      { id: 'order', logic: order },
    ],
  });
  return { bank, tree, [Symbol.asyncDispose]: () => tree[Symbol.asyncDispose]() };
}

describe('startTestTree', () => {
  it('advances virtual time, and shuts the tree down on disposal', async () => {
    const { tree } = await shop();
    await tree.advance(59_999);
    expect(tree.snapshotOf('shop/order')?.value).toBe('open');
    await tree.advance(1);
    expect(tree.snapshotOf('shop/order')?.value).toBe('expired');
    await tree[Symbol.asyncDispose]();
    expect(await tree.ended).toMatchObject({ type: 'shutdown' });
  });

  it.each(['shop/order', 'shop/order/pack'])('crashes %s on demand', async (path) => {
    await using it = await shop();
    await it.tree.crash(path, new Error('no paper'));
    expect(it.tree.describe().children.map(({ incarnation }) => incarnation)).toEqual([1, 2]);
    expect(it.tree.reports.map(({ type }) => type)).toContain('restart');
    await expect(it.tree.crash('shop/nobody')).rejects.toThrow(/shop\/nobody.*no actor/);
  });

  it('crashes each incarnation of an actor that has handled no event', async () => {
    const children = [{ id: 'idle', logic: createMachine({}) }];
    await using tree = await startTestTree({ id: 'shop', intensity: 9, children });
    await tree.crash('shop/idle');
    await tree.crash('shop/idle');
    expect(tree.describe().children).toMatchObject([{ incarnation: 3 }]);
  });
});

describe('createProbe', () => {
  it('returns the events sent to the actor that it replaces, in order', async () => {
    await using it = await shop();
    await it.bank.expectNothing();
    it.tree.send('shop/order', { type: 'pay' });
    await expect(it.bank.expectNothing()).rejects.toThrow('found charge');
    await expect(it.bank.expect('refund')).rejects.toThrow(/refund.*charge/);
    expect(await it.bank.expect('charge')).toEqual({ type: 'charge' });
    await expect(it.bank.expect('charge')).rejects.toThrow('found nothing');
  });
});

describe('a durable child of a test tree', () => {
  const child = { id: 'order', logic: order, resume: 'snapshot' } as const;

  it.each(['in the spec', 'added later'])(
    'keeps its state across a crash if it is %s',
    async (when) => {
      const children = when === 'in the spec' ? [child] : [];
      await using tree = await startTestTree({ id: 'shop', type: 'supervisor', children });
      if (children.length === 0) await tree.startChild('shop', child);
      await tree.advance(60_000);
      await tree.crash('shop/order');
      expect(tree.snapshotOf('shop/order')?.value).toBe('expired');
    },
  );
});

describe('createPromiseProbe', () => {
  it('settles the call that a machine is waiting for, and forgets a cancelled one', async () => {
    const charge = createPromiseProbe();
    const logic = setup({ actors: { charge: charge.logic } }).createMachine({
      initial: 'open',
      states: {
        open: { on: { pay: 'charging' } },
        charging: {
          invoke: {
            src: 'charge',
            input: ({ event }) => event.cents,
            onError: 'open',
            onDone: { guard: ({ event }) => event.output === 'ok', target: 'paid' },
          },
          after: { 1_000: 'open' },
        },
        paid: {},
      },
    });
    await using tree = await startTestTree({
      id: 'shop',
      type: 'supervisor',
      children: [{ id: 'order', logic }],
    });
    const pay = (cents) => tree.send('shop/order', { type: 'pay', cents });
    pay(1);
    await tree.advance(999);
    expect(charge.pending).toEqual([1]);
    await tree.advance(1);
    await expect(charge.resolve('ok')).rejects.toThrow('no actor is waiting');
    pay(2);
    expect(await charge.reject(new Error('declined'))).toBe(2);
    pay(3);
    expect(await charge.resolve('ok')).toBe(3);
    expect(tree.snapshotOf('shop/order')?.value).toBe('paid');
  });
});
