/** The search must tell apart actors, messages and calls that differ in only one part. */
import { expect, it, vi } from 'vitest';
import { assign, createMachine, fromPromise, sendTo, setup } from 'xstate';
import { exploreTree } from '../../../../../../runtime/library/testing/index.ts';

const sendEvent = (id, type) => sendTo(({ system }) => system.get(`t/${id}`), { type });
const to = (id, type, more) => ({ to: `t/${id}`, event: { type }, ...more });
const calling = (config) =>
  setup({
    actors: { call: fromPromise(async () => {}) },
    actions: { note: () => {}, last: () => {} },
  }).createMachine(config);
const append = (world, input) => void (world.log += `${input} `);
/** Its first call leaves the same world for any input. */
const keepLast = (world, input) => void (world.log = world.log ? input : 'first');

/** Returns the distinct logs of the world at rest. */
async function logsOf(machines, events) {
  const children = Object.entries(machines).map(([id, logic]) => ({
    id,
    logic,
    resume: 'snapshot',
  }));
  const found = new Set();
  const result = await exploreTree(
    { id: 't', type: 'supervisor', children },
    {
      events,
      crashes: 0,
      duplicates: 0,
      world: { log: '' },
      actions: { note: append, last: keepLast },
      effects: { call: { succeeds: append } },
      atRest: { collect: ({ world }) => Boolean(found.add(world.log.trim())) },
    },
  );
  expect(result).toMatchObject({ violation: undefined, isComplete: true });
  return [...found].toSorted();
}

const ID = { id: '1' };
const noted = (params) => ({ type: 'note', params });
const named = (params, type = 'note') => calling({ on: { x: { actions: { type, params } } } });
const caller = (input) =>
  calling({ invoke: { src: 'call', input, onDone: { actions: noted('done') } } });

it.each([
  [
    'messages from one sender to two actors',
    {
      a: named('a'),
      ab: named('ab'),
      c: createMachine({ entry: [sendEvent('a', 'x'), sendEvent('ab', 'x')] }),
    },
    [],
    ['a ab', 'ab a'],
  ],
  [
    'events with the same ID for two actors',
    { a: named('a'), ab: named('ab') },
    [to('a', 'x', ID), to('ab', 'x', ID)],
    ['a ab', 'ab a'],
  ],
  [
    'equal events for two actors',
    { a: named('a', 'last'), ab: named('ab', 'last') },
    [to('a', 'x'), to('ab', 'x')],
    ['a', 'ab'],
  ],
  [
    'a call while an actor with a shorter name takes a step',
    { a: createMachine({}), ab: caller('call') },
    [to('a', 'x')],
    ['call done'],
  ],
  [
    'a call that is replaced by one with the same ID',
    {
      a: calling({
        context: { n: 1 },
        initial: 'busy',
        states: {
          busy: {
            invoke: { src: 'call', input: ({ context }) => context.n },
            on: {
              x: {
                target: 'busy',
                reenter: true,
                actions: assign({ n: ({ context }) => context.n + 1 }),
              },
            },
          },
        },
      }),
    },
    [to('a', 'x'), to('a', 'x')],
    ['1 2 3', '1 3', '1 3 2', '2 1 3', '2 3', '2 3 1', '3', '3 1', '3 1 2', '3 2', '3 2 1'],
  ],
])('exploreTree finds exactly the possible outcomes of %s', async (_, machines, events, logs) => {
  expect(await logsOf(machines, events)).toEqual(logs);
});

it('exploreTree distinguishes two keyed actors that have swapped states', async () => {
  const logic = createMachine({
    context: {},
    on: { '*': { actions: assign({ last: ({ event }) => event.type }) } },
  });
  const children = [{ id: 'one', logic, resume: 'snapshot' }];
  const spec = { id: 't', type: 'supervisor', strategy: 'simple_one_for_one', keyed: {}, children };
  const found = new Set();
  await exploreTree(spec, {
    events: ['1', '10'].flatMap((key) => [to(key, 'x', ID), to(key, 'y', ID)]),
    atRest: {
      collect: ({ actors }) =>
        Boolean(found.add(actors['t/1'].context.last + actors['t/10'].context.last)),
    },
  });
  expect([...found].toSorted()).toEqual(['xx', 'xy', 'yx', 'yy']);
});

it('exploreTree never runs an inline action', async () => {
  const real = vi.fn();
  const a = calling({
    initial: { target: 'first', actions: real },
    states: {
      first: { entry: real, exit: real, on: { x: { target: 'second', actions: real } } },
      second: { always: { target: 'third', actions: real } },
      third: {},
    },
  });
  await logsOf({ a }, [to('a', 'x')]);
  expect(real).not.toHaveBeenCalled();
});
