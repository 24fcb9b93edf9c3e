import { modelTests } from 'mycelium-actors/testing';
import { expect, it } from 'vitest';
import { checkoutMachine } from './checkout.machine.ts';

const { cases, whyUncovered } = modelTests(checkoutMachine, {
  snapshot: { file: `${import.meta.dirname}/checkout.behaviour` },
  durable: true,
  always: {
    'a card is tried at most three times': ({ context }) => context.attempts <= 3,
    'a paid order has a receipt': (state) =>
      !state.matches('paid') || state.context.receipt !== null,
  },
});

for (const { name, run } of cases) it(name, run);
it('covers every transition', () => expect(whyUncovered).toEqual({}));
