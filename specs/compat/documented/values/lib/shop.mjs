import { format } from 'node:util';
import { reply } from 'mycelium-mesh';
import { assign, fromPromise, sendTo, setup } from 'xstate';

export const calls = [];
export const bugs = { isFixed: false };
const add = (itemOf) => assign({ items: (args) => [...args.context.items, itemOf(args)] });

export const order = setup({
  actors: {
    charge: fromPromise(async ({ input }) => {
      calls.push(format('charge %s', input));
      if (input === 'poor') throw new Error('declined');
      return 'receipt';
    }),
  },
}).createMachine({
  id: 'order',
  version: '1',
  initial: 'open',
  context: { items: [] },
  output: ({ context }) => context.items.length,
  on: {
    add: { actions: add(({ event }) => event.item) },
    list: { actions: reply(({ context }) => ({ type: 'listed', items: context.items })) },
    crash: {
      actions: add(() => {
        if (!bugs.isFixed) throw new Error('on purpose');
        return 'replayed';
      }),
    },
    forward: {
      actions: sendTo(
        ({ system, event }) => system.get(event.to),
        ({ self }) => ({ type: 'add', item: `from ${self.id}` }),
      ),
    },
  },
  states: {
    open: { on: { place: 'placed', pay: 'paying', close: 'closed' } },
    placed: { initial: 'fresh', states: { fresh: { after: { 3_600_000: 'late' } }, late: {} } },
    paying: {
      invoke: {
        src: 'charge',
        input: ({ self }) => self.id,
        onDone: { target: 'paid', actions: add(({ event }) => event.output) },
        onError: 'open',
      },
    },
    paid: {},
    closed: { type: 'final' },
  },
});

export const shop = (child = {}) => ({
  id: 'shop',
  type: 'supervisor',
  children: [
    {
      id: 'order',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [{ id: 'order', logic: order, resume: 'snapshot', ...child }],
    },
  ],
});

export const at = (key) => `shop/order/${key}`;
export const stateOf = (one) => one && [one.status, one.value, one.context, one.output];
export const PATIENT = { timeoutMs: 120_000 };
