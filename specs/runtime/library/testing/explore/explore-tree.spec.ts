import assert from 'node:assert/strict';
import { describe, expect, it, vi } from 'vitest';
import { assign, createMachine, fromCallback, fromPromise, raise, sendTo, setup } from 'xstate';
import { exploreTree, startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { keyed, saga } from '../../../../support/explore/saga.ts';

const treeOf = (...children) => ({ id: 't', type: 'supervisor', children });
const durable = (id, logic) => ({ id, logic, resume: 'snapshot' });
const to = (id, type, more) => ({ to: `t/${id}`, event: { type }, ...more });
const append = assign({ log: ({ context, event }) => context.log + event.type });
const logger = createMachine({ context: { log: '' }, on: { '*': { actions: append } } });
const sendEvent = (id, type) => sendTo(({ system }) => system.get(`t/${id}`), { type });

/** Returns the distinct values of `select` in the states at rest. */
async function endings(spec, options, select = ({ actors }) => actors['t/a'].context.log) {
  const found = new Set();
  const atRest = { collect: (state) => Boolean(found.add(select(state))) };
  const result = await exploreTree(spec, { crashes: 0, duplicates: 0, ...options, atRest });
  expect(result).toMatchObject({ violation: undefined, isComplete: true });
  return [...found].toSorted();
}

describe('a saga', () => {
  it.each([
    ['late payment', 'who has paid has a ticket', 12],
    ['double charge', 'nobody pays twice', 6],
    ['deadlock', 'every order has ended', 9],
    ['early webhook', 'every order has ended', 8],
    ['repeated webhook', 'the seat is sold once', 8],
    ['lost action', 'who has paid has a ticket', 9],
    ['livelock', 'livelock: the tree can never come to rest', 5],
  ])('with the bug "%s" has a counterexample that replays', async (bug, violation, length) => {
    const [spec, options] = saga(bug);
    const found = await exploreTree(spec, options);
    expect([found.violation, found.steps.length]).toEqual([violation, length]);
    const replayed = await exploreTree(spec, { ...options, replay: found.steps });
    expect(replayed).toMatchObject({ violation, steps: found.steps });
    if (bug !== 'livelock') expect(replayed.states).toBe(1);
  });

  it('without a bug is searched completely', async () => {
    expect(await exploreTree(...saga())).toMatchObject({
      violation: undefined,
      isComplete: true,
      steps: [],
      unmodelled: [],
    });
  });

  it('gets a sequence diagram, and a test that fails until the bug is fixed', async () => {
    const { mermaid, test } = await exploreTree(...saga('double charge', ["o'hara;"]));
    expect(mermaid.split('\n  ')).toMatchSnapshot();
    const AsyncFunction = (async () => {}).constructor;
    const run = new AsyncFunction('exploreTree', 'assert', 'spec', 'options', test);
    await expect(run(exploreTree, assert, ...saga('double charge', ["o'hara;"]))).rejects.toThrow(
      'nobody pays twice',
    );
    await run(exploreTree, assert, ...saga('none', ["o'hara;"]));
  });

  it('reports progress, and marks a truncated search as incomplete', async () => {
    const [spec, options] = saga('none', ['ann', 'bob', 'cy']);
    const onProgress = vi.fn();
    const result = await exploreTree(spec, { ...options, statesMax: 10_001, onProgress });
    expect(result).toMatchObject({ violation: undefined, isComplete: false, states: 10_001 });
    expect(onProgress.mock.calls).toEqual([[expect.objectContaining({ states: 10_000 })]]);
  });
});

describe('the search varies', () => {
  it('the order of messages between senders, but not from one sender', async () => {
    const sender = (...types) =>
      createMachine({ entry: types.map((type) => sendEvent('a', type)) });
    const spec = treeOf(
      durable('a', logger),
      durable('b', sender('1', '2')),
      durable('c', sender('x')),
    );
    expect(await endings(spec)).toEqual(['12x', '1x2', 'x12']);
  });

  it('external events, as their options allow', async () => {
    const spec = treeOf(durable('a', logger));
    const of = (...events) => endings(spec, { events, duplicates: 1 });
    expect(await of(to('a', 'x'))).toEqual(['x', 'xx']);
    expect(await of(to('a', 'x', { id: '1' }), to('a', 'y', { id: '1' }))).toEqual(['x', 'y']);
    expect(await of(to('a', 'x', { id: '1', isOptional: true }))).toEqual(['', 'x']);
    const when = ({ actors }) => actors['t/a'].context.log === 'x';
    expect(await of(to('a', 'y', { id: '2', when }), to('a', 'x', { id: '1' }))).toEqual(['xy']);
  });

  it.each([
    [3, 2, 2],
    [2, 3, 4],
    [4, 1, 1],
  ])('timers of %i, %i and %i s in exactly the orders that real time allows', async (...delays) => {
    const after = (type, at) => raise({ type }, { delay: delays[at] * 1000 });
    const on = {
      a: { actions: append },
      b: { actions: append },
      c: { actions: append },
      go: { actions: [append, after('c', 2)] },
    };
    const logic = createMachine({
      context: { log: '' },
      entry: [after('a', 0), after('b', 1)],
      on,
    });
    const spec = treeOf({ id: 'a', logic });
    const real = new Set();
    for (let waitMs = 0; waitMs <= 5000; waitMs += 500) {
      await using tree = await startTestTree(spec);
      await tree.advance(waitMs);
      tree.send('t/a', { type: 'go' });
      await tree.advance(10_000);
      real.add(tree.snapshotOf('t/a').context.log);
    }
    expect(await endings(spec, { events: [to('a', 'go')] })).toEqual([...real].toSorted());
  });

  it('whether a timed-out call still takes effect, up to the earlyTimers limit', async () => {
    const logic = setup({ actors: { call: fromPromise(async () => {}) } }).createMachine({
      initial: 'calling',
      states: {
        calling: { invoke: { src: 'call', onDone: 'answered' }, after: { 10: 'late' } },
        answered: {},
        late: {},
      },
    });
    const effects = { call: { succeeds: (world) => void world.calls++ } };
    const of = (more) =>
      endings(
        treeOf(durable('a', logic)),
        { effects, world: { calls: 0 }, ...more },
        ({ actors, world }) => `${actors['t/a'].value} ${world.calls}`,
      );
    expect(await of({})).toEqual(['answered 1', 'late 0', 'late 1']);
    expect(await of({ earlyTimers: 0 })).toEqual(['answered 1']);
    expect(await of({ earlyTimers: 0, crashes: 1 })).toEqual(['answered 1', 'answered 2']);
  });

  it('crashes, which send mesh.resume to a durable actor and reset other actors', async () => {
    const on = { 'mesh.resume': { actions: assign({ log: ({ context }) => `${context.log}!` }) } };
    const logic = createMachine({ context: { log: '' }, on: { ...on, x: { actions: append } } });
    const events = [to('a', 'x')];
    expect(await endings(treeOf(durable('a', logic)), { events })).toEqual(['x']);
    const crashing = { events, crashes: 1 };
    expect(await endings(treeOf(durable('a', logic)), crashing)).toEqual(['!x', 'x', 'x!']);
    expect(await endings(treeOf({ id: 'a', logic }), crashing)).toEqual(['', 'x']);
  });

  it('replies to an actor ref that was sent in a message', async () => {
    const asking = sendTo(
      ({ system }) => system.get('t/b'),
      ({ self }) => ({ type: 'ask', self }),
    );
    const asker = createMachine({ ...logger.config, entry: asking });
    const answering = sendTo(({ event }) => event.self, { type: 'answer' });
    const answerer = createMachine({ on: { ask: { actions: answering } } });
    expect(await endings(treeOf(durable('a', asker), durable('b', answerer)))).toEqual(['answer']);
  });

  it('the promises of child machines', async () => {
    const child = setup({ actors: { load: fromPromise(async () => {}) } }).createMachine({
      invoke: {
        src: 'load',
        onDone: { actions: sendEvent('a', 'ok') },
        onError: { actions: sendEvent('a', 'no') },
      },
    });
    const parent = setup({ actors: { child } }).createMachine({ invoke: { src: 'child' } });
    const effects = { load: { succeeds: () => 1, fails: () => assert.fail() } };
    const spec = treeOf(durable('a', logger), durable('b', parent));
    expect(await endings(spec, { effects })).toEqual(['no', 'ok']);
  });
});

describe('the search reports', () => {
  it('an actor that throws, and an invariant that throws', async () => {
    const logic = createMachine({ on: { x: { actions: assign(() => assert.fail('boom')) } } });
    const spec = treeOf(keyed('a', logic));
    const thrown = await exploreTree(spec, { events: [to('a/1', 'x')], duplicates: 0 });
    expect(thrown.violation).toMatch(/^t\/a\/1 throws: .*boom/);
    expect(thrown.steps).toEqual(['t/a/1 receives {"type":"x"} from outside']);
    const always = { sound: () => assert.fail('bang') };
    expect((await exploreTree(spec, { always })).violation).toBe('sound (bang)');
  });

  it('logic that it cannot model, without running that logic', async () => {
    const real = vi.fn();
    const logic = setup({
      actors: { watch: fromCallback(real) },
      actions: { log: real },
    }).createMachine({
      id: 'm',
      context: () => ({ id: Math.random() }),
      entry: ['log', () => real(), sendEvent('callback', 'x')],
      invoke: { src: 'watch' },
    });
    const pool = { ...keyed('pool', logger), keyed: undefined };
    const spec = treeOf(durable('a', logic), { id: 'callback', logic: fromCallback(real) }, pool);
    const { unmodelled } = await exploreTree({ ...spec, strategy: 'one_for_all' });
    const subjects = [
      'one_for_all',
      'watch',
      'inline',
      't/callback',
      't/pool',
      'log',
      't/callback',
      'randomness',
    ];
    expect(unmodelled).toEqual(subjects.map((subject) => expect.stringContaining(subject)));
    expect(real).not.toHaveBeenCalled();
    expect(logic.root.entry).toHaveLength(3);
  });

  const promise = fromPromise(async () => {});
  const calling = setup({ actors: { call: promise } }).createMachine({ invoke: { src: 'call' } });
  it.each([
    ['inline logic', createMachine({ id: 'm', invoke: { src: promise } }), {}, 'state m'],
    ['a promise without outcomes', calling, {}, 'promise call'],
    [
      'a promise with a space in its name',
      setup({ actors: { 'a b': promise } }).createMachine({ invoke: { src: 'a b' } }),
      {},
      "effects: { 'a b': {",
    ],
    ['an async stand-in', calling, { effects: { call: { succeeds: async () => {} } } }, 'for call'],
    ['an unknown path', logger, { events: [to('b', 'x')] }, 't/b'],
    ['a world with a function', logger, { world: { f() {} } }, 'world'],
    ['a negative limit', logger, { crashes: -1 }, 'crashes'],
  ])('%s as an error', async (_, logic, options, subject) => {
    await expect(exploreTree(treeOf(durable('a', logic)), options)).rejects.toMatchObject({
      code: 'MESH_ERR_CHART_EXPLORE',
      message: expect.stringContaining(subject),
    });
  });
});
