import { reply, type Asked } from 'mycelium-actors';
import { assign, fromPromise, sendTo, setup } from 'xstate';

export const SEATS = 300;
export const SEAT_CENTS = 2_500;
const MINUTE = 60_000;

type Order = { show: string; seats: number; email: string };
type Stock = { free: number; sold: number; cents: number };

/**
 * The seats of one show. It needs no deduplication, because durable messages arrive exactly once.
 */
export const stockMachine = setup({
  types: {
    context: {} as Stock,
    events: {} as
      | { type: 'reserve'; order: string; seats: number }
      | { type: 'release'; seats: number }
      | { type: 'sell'; seats: number; cents: number }
      | Asked<{ type: 'get' }, { type: 'stock' } & Stock>,
  },
  actions: {
    tellOrder: sendTo(
      ({ system }, { order }: { order: string; type: string }) => system.get(`shop/order/${order}`),
      (_, { type }) => ({ type }),
    ),
  },
}).createMachine({
  id: 'stock',
  context: { free: SEATS, sold: 0, cents: 0 },
  on: {
    reserve: [
      {
        guard: ({ context, event }) => event.seats <= context.free,
        actions: [
          assign({ free: ({ context, event }) => context.free - event.seats }),
          { type: 'tellOrder', params: ({ event }) => ({ ...event, type: 'reserved' }) },
        ],
      },
      { actions: { type: 'tellOrder', params: ({ event }) => ({ ...event, type: 'refused' }) } },
    ],
    release: { actions: assign({ free: ({ context, event }) => context.free + event.seats }) },
    sell: {
      actions: assign({
        sold: ({ context, event }) => context.sold + event.seats,
        cents: ({ context, event }) => context.cents + event.cents,
      }),
    },
    get: { actions: reply(({ context }) => ({ type: 'stock', ...context })) },
  },
});

/** One order, from the reservation to the email with the tickets. */
export const orderMachine = setup({
  types: {
    context: {} as Order & { cents: number },
    events: {} as
      | ({ type: 'place' } & Order)
      | { type: 'reserved' }
      | { type: 'refused' }
      | { type: 'pay'; cents: number }
      | { type: 'cancel' }
      | Asked<{ type: 'get' }, { type: 'order'; state: string; seats: number; cents: number }>,
  },
  actions: {
    tellStock: sendTo(
      ({ system, context }) => system.get(`shop/stock/${context.show}`),
      ({ self, context: { seats, cents } }, type: string) => ({
        type,
        order: self.id,
        seats,
        cents,
      }),
    ),
  },
  actors: {
    // A promise runs again after a crash. Pass `key` to your email service as an idempotency key.
    sendMail: fromPromise<void, { to: string; key: string }>(async ({ input }) => {
      console.log(`tickets of ${input.key} sent to ${input.to}`);
    }),
  },
  delays: { payment: 15 * MINUTE, retry: 1_000, archive: 30 * 24 * 60 * MINUTE },
}).createMachine({
  id: 'order',
  context: { show: '', seats: 0, email: '', cents: 0 },
  initial: 'new',
  on: {
    get: {
      actions: reply(({ self, context: { seats, cents } }) => {
        return { type: 'order', state: self.getSnapshot().value as string, seats, cents };
      }),
    },
  },
  states: {
    new: {
      on: {
        place: {
          target: 'reserving',
          actions: assign(({ event: { show, seats, email } }) => ({ show, seats, email })),
        },
      },
      after: { archive: 'archived' },
    },
    reserving: {
      entry: { type: 'tellStock', params: 'reserve' },
      on: { reserved: 'unpaid', refused: 'soldOut' },
    },
    unpaid: {
      on: {
        pay: {
          guard: ({ context, event }) => event.cents === context.seats * SEAT_CENTS,
          target: 'mailing',
          actions: [
            assign({ cents: ({ event }) => event.cents }),
            { type: 'tellStock', params: 'sell' },
          ],
        },
        cancel: 'cancelled',
      },
      after: { payment: 'cancelled' },
    },
    mailing: {
      invoke: {
        src: 'sendMail',
        input: ({ context, self }) => ({ to: context.email, key: self.id }),
        onDone: 'confirmed',
        onError: 'mailFailed',
      },
    },
    mailFailed: { after: { retry: 'mailing' } },
    confirmed: { after: { archive: 'archived' } },
    soldOut: { after: { archive: 'archived' } },
    cancelled: { entry: { type: 'tellStock', params: 'release' }, after: { archive: 'archived' } },
    archived: { type: 'final' },
  },
});
