/**
 * The tree of `keyed-refs`. Order 1 and the durable actor have handled `keep` with `LOOKALIKES`.
 * Order 2 is paused, and the same event waits for it.
 */
import { assign, createMachine, setup, stopChild } from 'xstate';
import { reply } from '../../supervisor/index.ts';
import { shopOf } from '../support/keyed/shop.ts';

/** Plain data that looks like placeholders. */
export const LOOKALIKES = [
  { mesh$$path: 'shop/order/2' },
  { mesh$$type: 'actor', at: [], id: 'plain' },
  { xstate$$type: 1, id: 'live' },
  { 'mesh$$:key': 1, sessionId: 1, send: 1, ref: 1 },
];

const part = createMachine({ id: 'part', initial: 'ready', states: { ready: {} } });

const logic = setup({ actors: { part } }).createMachine({
  id: 'refs',
  context: {},
  invoke: {
    id: 'live',
    src: 'part',
    onSnapshot: { actions: assign({ seen: ({ event }) => event.snapshot }) },
  },
  on: {
    keep: {
      actions: [
        assign(({ event, self, system, spawn }) => ({
          data: event.data,
          me: self,
          peer: system.get('shop/order/2'),
          gone: spawn('part', { id: 'gone' }),
        })),
        stopChild('gone'),
      ],
    },
    check: {
      actions: reply(({ context: { data, me, peer, gone, seen }, self }) => ({
        type: 'checked',
        data,
        found: {
          isSelf: me === self,
          peer: peer?.id,
          stopped: gone?.getSnapshot().status,
          matches: seen?.matches('ready'),
        },
      })),
    },
  },
});

export const refsShop = shopOf({ logic, others: [{ id: 'one', logic, resume: 'snapshot' }] });
