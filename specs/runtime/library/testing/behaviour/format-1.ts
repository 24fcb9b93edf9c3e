/** A machine whose file has every kind of line. Neither it nor `format-1.behaviour` may change: users have such files. */
import {
  assign,
  cancel,
  emit,
  fromPromise,
  log,
  raise,
  sendParent,
  sendTo,
  setup,
  stopChild,
} from 'xstate';
import { reply } from '../../../../../supervisor/reply.ts';

class Card {
  digits = 4242;
}
const loadedAt = Date.now();
let counter = 0;
const sizeOf = (name) => ({ small: { litres: 5 } })[name];

export const machine = setup({
  actors: { load: fromPromise(async () => {}) },
  actions: { notify: () => {} },
}).createMachine({
  id: 'all',
  context: { error: null, force: 0, loadedAt, user: { name: '', password: 'left out' } },
  initial: 'idle',
  output: ({ context }) => context.user,
  states: {
    idle: {
      tags: ['ready'],
      on: {
        values: {
          target: 'Step#2',
          actions: assign(({ event }) => ({ all: event.all, long: 'x'.repeat(300) })),
        },
        'pay with card': { target: 'ended', actions: assign({ card: ({ event }) => event.card }) },
        'form.*': { actions: assign({ error: null }) },
        roll: {
          guard: () => Math.random() < 0.1,
          target: 'ended',
          actions: assign(() => ({
            id: crypto.randomUUID(),
            at: new Date(),
            hour: new Date().getHours(),
            dice: Math.random(),
            serial: ++counter,
          })),
        },
        pack: {
          target: 'ended',
          actions: assign({ litres: ({ event }) => sizeOf(event.size).litres }),
        },
        load: 'loading',
      },
    },
    'Step#2': {
      entry: [
        assign({ job: ({ spawn }) => spawn('load', { id: 'job', input: 1 }) }),
        sendParent({ type: 'hi' }),
        sendTo(
          ({ system }) => system.get('shop/bank'),
          { type: 'charge', cents: 5 },
          { delay: 1_500 },
        ),
        raise({ type: 'later' }, { delay: 7_200_000, id: 'reminder' }),
        emit({ type: 'shown' }),
        reply(() => ({ type: 'ok', count: 1 })),
        { type: 'notify', params: { level: 2 } },
        () => {},
        log('not recorded'),
      ],
      after: { 60_000: { target: 'both', actions: [cancel('reminder'), stopChild('job')] } },
      on: { 'xstate.done.actor.*': 'ended' },
    },
    loading: {
      invoke: {
        src: 'load',
        input: ({ context }) => context.user.name,
        onDone: {
          target: 'checking',
          actions: assign({
            error: ({ event }) => event.output.match({ ok: () => null, failed: (why) => why }),
          }),
        },
        onError: { guard: ({ event }) => event.error instanceof Card, target: 'both' },
      },
    },
    checking: {
      always: [{ guard: ({ context }) => context.error === null, target: 'ended' }, 'both'],
    },
    both: {
      type: 'parallel',
      states: { left: {}, right: {} },
      after: { 5_000: { guard: () => true, target: 'ended' } },
    },
    unused: { on: { never: 'idle' } },
    ended: { type: 'final' },
  },
});

const all = [
  undefined,
  -Infinity,
  7n,
  'a\n"b"',
  new Date(0),
  new Map([[1, new Set([2])]]),
  new Error('no'),
];
export const model = {
  samples: [
    { type: 'values', all },
    { type: 'pay with card', card: new Card() },
  ],
};
export const omit = ['password'];
