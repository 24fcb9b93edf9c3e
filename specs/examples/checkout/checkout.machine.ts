import { assign, fromPromise, setup } from 'xstate';

export const checkoutMachine = setup({
  types: {} as {
    context: { cents: number; attempts: number; receipt: string | null };
    events: { type: 'add'; cents: number } | { type: 'pay' } | { type: 'retry' };
  },
  actors: {
    charge: fromPromise<{ receipt: string }, { cents: number }>(async ({ input, signal }) => {
      const request = { method: 'POST', body: JSON.stringify(input), signal };
      const response = await fetch('https://bank.example/charges', request);
      if (!response.ok) throw new Error(`The bank answered ${response.status}.`);
      return (await response.json()) as { receipt: string };
    }),
  },
  guards: {
    hasPrice: ({ event }) => event.type === 'add' && event.cents > 0,
    hasItems: ({ context }) => context.cents > 0,
    canRetry: ({ context }) => context.attempts < 3,
  },
}).createMachine({
  id: 'checkout',
  context: { cents: 0, attempts: 0, receipt: null },
  initial: 'cart',
  states: {
    cart: {
      on: {
        add: {
          guard: 'hasPrice',
          actions: assign({ cents: ({ context, event }) => context.cents + event.cents }),
        },
        pay: { guard: 'hasItems', target: 'charging' },
      },
    },
    charging: {
      entry: assign({ attempts: ({ context }) => context.attempts + 1 }),
      invoke: {
        src: 'charge',
        input: ({ context }) => ({ cents: context.cents }),
        onDone: {
          target: 'paid',
          actions: assign({ receipt: ({ event }) => event.output.receipt }),
        },
        onError: 'failed',
      },
      after: { 30_000: 'failed' },
    },
    failed: { on: { retry: { guard: 'canRetry', target: 'charging' } } },
    paid: { type: 'final' },
  },
});
