/** Tests that are generated from the order's chart, run against the shop's actors in a tree. */
import { describe, expect, it } from 'vitest';
import { createMachine, fromPromise } from 'xstate';
import { modelTests, startTestTree } from '../../../../runtime/library/testing/index.ts';
import {
  SEATS,
  SEAT_CENTS,
  orderMachine,
  stockMachine,
} from '../../../examples/ticket-shop/machines.ts';

const ORDER = 'shop/order/1';
const HOLDING_SEATS = ['reserving', 'unpaid', 'mailing', 'mailFailed', 'confirmed'];
const events = [
  { type: 'place', show: 'tosca', seats: 2, email: 'ann@example.com' },
  { type: 'pay', cents: 2 * SEAT_CENTS },
  { type: 'pay', cents: 1 },
  ...['reserved', 'refused', 'cancel'].map((type) => ({ type })),
];

/** An order and its stock. The test says when the stock's answer arrives, and how a mail ends. */
async function shopOf(order) {
  let mail;
  const sendMail = fromPromise(() => (mail = Promise.withResolvers()).promise);
  const pool = (name, id, logic) => ({
    id: name,
    type: 'supervisor',
    children: [{ id, logic, restart: 'transient' }],
  });
  const children = [
    pool('stock', 'tosca', stockMachine.provide({ actions: { tellOrder: () => {} } })),
    pool('order', '1', order.provide({ actors: { sendMail } })),
  ];
  const tree = await startTestTree({ id: 'shop', type: 'supervisor', children });
  return {
    async apply(event, name) {
      if (name === 'done(sendMail)') mail.resolve();
      else if (name === 'error(sendMail)') mail.reject(event.error);
      else tree.send(ORDER, event);
      await tree.settle();
    },
    advanceTime: (ms) => tree.advance(ms),
    check({ value, context }) {
      const { free, cents } = tree.snapshotOf('shop/stock/tosca').context;
      expect(tree.snapshotOf(ORDER).value, 'state').toBe(value);
      expect(cents, 'takings').toBe(context.cents);
      if (HOLDING_SEATS.includes(value)) expect(free, 'free seats').toBe(SEATS - context.seats);
      if (value === 'cancelled') expect(free, 'free seats').toBe(SEATS);
    },
    dispose: () => tree[Symbol.asyncDispose](),
  };
}

/** The cases that fail, with their complaint, for an order whose `state` is changed. */
async function failuresWith(state, change) {
  const { config, implementations } = orderMachine;
  const states = { ...config.states, [state]: { ...config.states[state], ...change } };
  const sut = () => shopOf(createMachine({ ...config, states }, implementations));
  const { cases, uncovered } = modelTests(orderMachine, { events, sut, checkTimers: true });
  expect(uncovered).toEqual(['order: get']);
  const failures = [];
  for (const { name, run } of cases)
    await run().catch(({ message }) =>
      failures.push(`${name} | ${message.split(': expected')[0]}`),
    );
  return failures;
}

describe('generated tests of the ticket shop', () => {
  it('pass for the unmodified shop', async () => {
    expect(await failuresWith('new', {})).toEqual([]);
  });

  it('find that a paid order can be cancelled', async () => {
    expect(await failuresWith('confirmed', { on: { cancel: 'cancelled' } })).toEqual([
      'mailing: done(sendMail) → confirmed | confirmed must ignore cancel: state',
    ]);
  });

  it('find that an expired order keeps its seats', async () => {
    const failures = await failuresWith('cancelled', { entry: [] });
    expect(failures).toContain('unpaid: after 15 min → cancelled | free seats');
  });

  it('find that an order expires a minute early', async () => {
    expect(await failuresWith('unpaid', { after: { 840_000: 'cancelled' } })).toContain(
      'unpaid: after 15 min → cancelled | after 15 min must not fire early: state',
    );
  });

  it('find that a payment counts twice when its email fails', async () => {
    const failures = await failuresWith('mailFailed', {
      exit: { type: 'tellStock', params: 'sell' },
    });
    expect(failures).toEqual(['mailFailed: after 1 s → mailing | takings']);
  });
});
