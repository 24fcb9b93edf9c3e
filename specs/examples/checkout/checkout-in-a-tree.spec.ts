import { createPromiseProbe, modelTests, startTestTree } from 'mycelium-actors/testing';
import { expect, it } from 'vitest';
import { checkoutMachine } from './checkout.machine.ts';

const { cases } = modelTests(checkoutMachine, {
  events: [{ type: 'add', cents: 500 }, { type: 'pay' }, { type: 'retry' }],
  outputs: { charge: [{ receipt: 'r-1' }] },
  serialize: ({ cents, attempts }) => [cents > 500 ? 'more' : cents, attempts],
  casePer: 'transition',
  checkTimers: true,
  sut: async () => {
    const charge = createPromiseProbe<{ receipt: string }, { cents: number }>();
    const logic = checkoutMachine.provide({ actors: { charge: charge.logic } });
    const tree = await startTestTree({
      id: 'shop',
      type: 'supervisor',
      children: [{ id: 'order', logic, resume: 'snapshot', restart: 'transient' }],
    });
    return {
      apply: async (event) => {
        if ('output' in event) await charge.resolve(event.output);
        else if ('error' in event) await charge.reject(event.error);
        else tree.send('shop/order', event);
        await tree.settle();
      },
      advanceTime: (ms) => tree.advance(ms),
      check: ({ status, value, context }) => {
        if (status === 'active')
          expect(tree.snapshotOf('shop/order')).toMatchObject({ value, context });
        expect(charge.pending).toEqual(value === 'charging' ? [{ cents: context.cents }] : []);
      },
      dispose: async () => tree[Symbol.asyncDispose](),
    };
  },
});

for (const { name, run } of cases) it(name, run);
