/** Two orders of the example shop compete for the seats of one show. */
import { expect, it } from 'vitest';
import { exploreTree } from '../../../../../runtime/library/testing/index.ts';
import {
  SEATS,
  SEAT_CENTS,
  orderMachine,
  stockMachine,
} from '../../../../examples/ticket-shop/machines.ts';
import { keyed } from '../../../../support/explore/saga.ts';

const NAMES = ['ann', 'bob'];
const seats = 200;
const cents = seats * SEAT_CENTS;

it('the ticket shop keeps seats, revenue and tickets consistent in every interleaving', async () => {
  const children = [keyed('stock', stockMachine), keyed('order', orderMachine)];
  const events = NAMES.flatMap((name) => {
    const to = `shop/order/${name}`;
    // The shop's server passes on payments and cancellations only for an order that exists.
    const when = ({ actors }) => actors[to]?.status === 'active';
    return [
      { to, event: { type: 'place', show: 'tosca', seats, email: name } },
      { to, event: { type: 'pay', cents }, id: name, when, isOptional: true },
      { to, event: { type: 'cancel' }, when, isOptional: true },
    ];
  });
  const stockOf = ({ actors }) => actors['shop/stock/tosca']?.context ?? { free: SEATS };
  const paidOf = ({ actors }) => NAMES.filter((name) => actors[`shop/order/${name}`].context.cents);
  const sendMail = {
    succeeds: (world, { key }) => void (world.mailed[key] = true),
    fails: () => expect.fail(),
  };
  const result = await exploreTree(
    { id: 'shop', type: 'supervisor', children },
    {
      events,
      world: { mailed: {} },
      effects: { sendMail },
      onProgress: () => {},
      always: {
        'no seat is sold twice': (state) => stockOf(state).free >= 0,
        'no seat is released twice': (state) => stockOf(state).free <= SEATS,
      },
      atRest: {
        'unsold seats are free': (state) => stockOf(state).free + stockOf(state).sold === SEATS,
        'takings match payments': (state) => stockOf(state).cents === paidOf(state).length * cents,
        'exactly those who paid have tickets': (state) =>
          paidOf(state).join() === Object.keys(state.world.mailed).toSorted().join(),
      },
    },
  );
  expect(result, result.mermaid).toMatchObject({
    violation: undefined,
    isComplete: true,
    unmodelled: [],
  });
});
