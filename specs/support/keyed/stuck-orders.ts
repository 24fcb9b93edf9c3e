/** An order whose buggy release crashes on the receipt for every payment with a voucher. */
import { assign, fromPromise, setup } from 'xstate';
import { shopOf } from './shop.ts';

export const releaseOf = ({ isFixed, charged = [] }) =>
  shopOf({
    child: { resume: { from: 'snapshot', history: 20 } },
    logic: setup({
      actors: { charge: fromPromise(async ({ input }) => void charged.push(input)) },
    }).createMachine({
      id: 'order',
      context: { voucher: null, notes: [], cardToken: 'canary' },
      initial: 'open',
      on: {
        note: {
          actions: assign({ notes: ({ context, event }) => [...context.notes, event.text] }),
        },
      },
      states: {
        open: {
          on: {
            pay: { target: 'charging', actions: assign({ voucher: ({ event }) => event.voucher }) },
          },
        },
        charging: {
          invoke: {
            src: 'charge',
            input: ({ self }) => self.id,
            onDone: {
              target: 'paid',
              actions: assign(({ context: { voucher } }) => {
                if (voucher && !isFixed) throw new Error(`unknown voucher ${voucher}`);
                return {};
              }),
            },
          },
        },
        paid: {},
      },
    }),
  });
