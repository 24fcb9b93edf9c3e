/** A saga in which orders compete for one seat, and the bugs that can be planted in it. */
import { assign, enqueueActions, fromPromise, sendTo, setup } from 'xstate';

const real = fromPromise(() => Promise.reject(new Error('The search must not run real promises.')));
const input = ({ self }) => ({ order: self.id });
const tellStock = (type) =>
  sendTo(
    ({ system }) => system.get('shop/stock/hamlet'),
    ({ self }) => ({ type, order: self.id }),
  );
const tellOrder = (enqueue, order, type) =>
  enqueue.sendTo(({ system }) => system.get(`shop/order/${order}`), { type });
const answer = (type) =>
  enqueueActions(({ enqueue, event }) => tellOrder(enqueue, event.order, type));

const orderMachine = (bug) =>
  setup({
    actors: { charge: real, cancel: real, ticket: real },
    actions: { printTicket: () => {} },
  }).createMachine({
    id: 'order',
    context: input,
    initial: 'open',
    states: {
      open: { on: { place: 'reserving' } },
      reserving: { entry: tellStock('reserve'), on: { reserved: 'charging', soldOut: 'failed' } },
      charging: {
        invoke: { src: 'charge', input, onDone: 'awaiting', onError: 'cancelling' },
        on: bug === 'early webhook' ? {} : { paid: 'issuing' },
        after: { 60_000: bug === 'late payment' ? 'releasing' : 'cancelling' },
      },
      awaiting: { on: { paid: 'issuing' } },
      issuing:
        bug === 'lost action'
          ? {
              entry: [tellStock('sell'), { type: 'printTicket', params: ({ context }) => context }],
              always: 'done',
            }
          : {
              entry: tellStock('sell'),
              invoke: { src: 'ticket', input, onDone: 'done' },
              on: bug === 'repeated webhook' ? { paid: { actions: tellStock('sell') } } : {},
            },
      cancelling: { invoke: { src: 'cancel', input, onDone: 'releasing', onError: 'pausing' } },
      pausing: {
        after: { 1000: bug === 'livelock' ? { target: 'pausing', reenter: true } : 'cancelling' },
      },
      releasing: { entry: tellStock('release'), always: 'failed' },
      done: { type: 'final' },
      failed: { type: 'final' },
    },
  });

const stockMachine = (bug) =>
  setup({}).createMachine({
    id: 'stock',
    context: { sold: 0, queue: [] },
    initial: 'free',
    on: {
      sell: { target: '.soldOut', actions: assign({ sold: ({ context }) => context.sold + 1 }) },
    },
    states: {
      free: { on: { reserve: { target: 'held', actions: answer('reserved') } } },
      held: {
        on: {
          reserve: {
            actions: assign({ queue: ({ context, event }) => [...context.queue, event.order] }),
          },
          release: [
            { guard: ({ context }) => bug === 'deadlock' || !context.queue[0], target: 'free' },
            {
              actions: enqueueActions(({ enqueue, context: { queue } }) => {
                tellOrder(enqueue, queue[0], 'reserved');
                enqueue.assign({ queue: queue.slice(1) });
              }),
            },
          ],
        },
      },
      soldOut: {
        entry: enqueueActions(({ enqueue, context }) => {
          for (const order of context.queue) tellOrder(enqueue, order, 'soldOut');
          enqueue.assign({ queue: [] });
        }),
        on: { reserve: { actions: answer('soldOut') } },
      },
    },
  });

export const keyed = (id, logic) => ({
  id,
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  keyed: {},
  children: [{ id, logic, resume: 'snapshot' }],
});

/** Returns the arguments of `exploreTree`. */
export function saga(bug, names = ['ann', 'bob']) {
  const charge = (world, { order }, send) => {
    if (world[order].isCancelled) throw new Error('cancelled');
    // The order is the idempotency key.
    if (world[order].charges > 0 && bug !== 'double charge') return;
    world[order].charges++;
    send(`shop/order/${order}`, { type: 'paid' });
  };
  const fails = () => {
    throw new Error('no answer');
  };
  const ticket = (world, { order }) => void (world[order].hasTicket = true);
  const each =
    (holds) =>
    ({ world, actors }) =>
      names.every((name) => holds(world[name], actors[`shop/order/${name}`]));
  const children = [keyed('order', orderMachine(bug)), keyed('stock', stockMachine(bug))];
  const options = {
    events: names.map((name) => ({ to: `shop/order/${name}`, event: { type: 'place' } })),
    world: Object.fromEntries(
      names.map((name) => [name, { charges: 0, isCancelled: false, hasTicket: false }]),
    ),
    effects: {
      charge: {
        succeeds: charge,
        fails,
        'succeeds without an answer': (...args) => fails(charge(...args)),
      },
      cancel: {
        succeeds: (world, { order }) =>
          void Object.assign(world[order], { charges: 0, isCancelled: true }),
        fails,
      },
      ticket: { succeeds: ticket },
    },
    actions: { printTicket: ticket },
    always: {
      'nobody pays twice': each(({ charges }) => charges <= 1),
      'the seat is sold once': ({ actors }) =>
        (actors['shop/stock/hamlet']?.context.sold ?? 0) <= 1,
    },
    atRest: {
      'every order has ended': each((_, snapshot) => snapshot.status === 'done'),
      'who has paid has a ticket': each(({ charges, hasTicket }) => charges > 0 === hasTicket),
    },
  };
  return [{ id: 'shop', type: 'supervisor', children }, options];
}
