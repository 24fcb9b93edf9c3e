import { assign, emit, fromPromise, setup } from 'xstate';

interface Order {
  readonly item: string;
  readonly cents: number;
}

/** Reserves the item, waits up to a day for payment, and ships it. */
export const orderMachine = setup({
  types: {} as {
    input: Order;
    context: Order & { parcel: string };
    events: { type: 'pay'; cents: number } | { type: 'cancel' };
    emitted: { type: 'receipt'; cents: number };
    output: string;
  },
  actors: {
    reserve: fromPromise<void, Order>(async ({ input }) => {
      if (input.item === '') throw new Error('The order has no item.');
    }),
    ship: fromPromise<string, Order>(async ({ input }) => `parcel with ${input.item}`),
  },
  guards: {
    isEnough: ({ context }, { cents }: { cents: number }) => cents >= context.cents,
  },
  delays: { paymentTime: 86_400_000 },
}).createMachine({
  id: 'order',
  context: ({ input }) => ({ ...input, parcel: 'nothing' }),
  initial: 'reserving',
  states: {
    reserving: {
      invoke: {
        src: 'reserve',
        input: ({ context }) => context,
        onDone: 'unpaid',
        onError: 'cancelled',
      },
    },
    unpaid: {
      on: {
        pay: {
          guard: { type: 'isEnough', params: ({ event }) => event },
          target: 'shipping',
          actions: emit(({ event }) => ({ type: 'receipt', cents: event.cents })),
        },
        cancel: 'cancelled',
      },
      after: { paymentTime: 'cancelled' },
    },
    shipping: {
      invoke: {
        src: 'ship',
        input: ({ context }) => context,
        onDone: { target: 'shipped', actions: assign({ parcel: ({ event }) => event.output }) },
        onError: 'cancelled',
      },
    },
    shipped: { type: 'final' },
    cancelled: { type: 'final' },
  },
  output: ({ context }) => context.parcel,
});
