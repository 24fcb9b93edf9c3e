/** A wallet whose payout needs a bank that can be down. */
import { assign, fromPromise, sendTo, setup } from 'xstate';

export const walletOf = (bank) =>
  setup({
    actors: {
      transfer: fromPromise(async () => {
        if (bank.isDown) throw new Error('The bank answered 503.');
      }),
    },
  }).createMachine({
    id: 'wallet',
    context: { deposits: [] },
    initial: 'open',
    on: {
      deposit: {
        actions: assign({ deposits: ({ context, event }) => [...context.deposits, event.mark] }),
      },
      forward: {
        actions: sendTo(
          ({ system, event }) => system.get(event.to),
          ({ event }) => event.event,
        ),
      },
      throw: { actions: assign(() => JSON.parse('')) },
      crash: { actions: () => JSON.parse('') },
    },
    states: {
      open: { on: { payOut: 'paying', lock: 'locked' } },
      paying: { invoke: { src: 'transfer', onDone: 'open' } },
      locked: { after: { 60_000: 'open' } },
    },
  });
