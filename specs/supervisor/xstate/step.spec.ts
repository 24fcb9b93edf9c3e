/** The limits of a step, which generated programs are too small to reach. */
import { describe, expect, it } from 'vitest';
import {
  assign,
  createActor,
  enqueueActions,
  forwardTo,
  fromCallback,
  raise,
  sendParent,
  sendTo,
} from 'xstate';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { openKeyedTree } from '../../../runtime/library/storage/keyed/keyed-tree.ts';
import { checkedTree } from '../../../supervisor/create-tree.ts';
import { createTree } from '../../../supervisor/index.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';
import {
  ACTOR,
  bug,
  log,
  machineOf,
  releases,
  specOf,
  wrapped,
} from '../../support/durable/family.ts';

const self = ({ self }) => self;
const toSelf = (type: string) => sendTo(self, { type });
const times = (count: number, action) =>
  enqueueActions(({ enqueue }) => {
    for (let at = 0; at < count; at++) enqueue(action(at));
  });

function logInXState(logic, ...types: string[]) {
  const actor = createActor(logic).start();
  for (const type of types) actor.send({ type });
  return actor.getSnapshot().context.log;
}

describe.each(['plain', 'batched', 'durable', 'keyed'])('a step of a %s actor', (kind) => {
  async function logOf(logic, ...types: string[]) {
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, ...types);
    await app.tree.settle();
    return await app.logAt(ACTOR);
  }

  it("keeps XState's order beyond its budget", async () => {
    const logic = machineOf({
      on: {
        go: { actions: times(1500, (at) => toSelf(`first.${at}`)) },
        'first.*': {
          actions: [log(), sendTo(self, ({ event }) => ({ type: `then.${event.type}` }))],
        },
        'then.*': { actions: log() },
      },
    });
    expect(await logOf(logic, 'go')).toEqual(logInXState(logic, 'go'));
  });

  it('gets the answers of any number of children before the next event', async () => {
    const kid = machineOf({ on: { ask: { actions: sendParent({ type: 'answer' }) } } });
    const logic = machineOf(
      {
        context: { log: [], answers: 0 },
        invoke: Array.from({ length: 1200 }, (_, at) => ({ id: `kid${at}`, src: 'kid' })),
        on: {
          go: { actions: times(1200, (at) => sendTo(`kid${at}`, { type: 'ask' })) },
          answer: { actions: assign({ answers: ({ context }) => context.answers + 1 }) },
          read: { actions: assign({ log: ({ context }) => [context.answers] }) },
        },
      },
      { kid },
    );
    expect(await logOf(logic, 'go', 'read')).toEqual([1200]);
  });

  it('passes an event along more siblings than the stack could hold', async () => {
    const next = ({ self, system }) => system.get(String(Number(self.id) + 1)) ?? self._parent;
    const kid = machineOf({ on: { token: { actions: forwardTo(next) } } });
    const invoke = Array.from({ length: 2000 }, (_, at) => ({
      id: `${at}`,
      systemId: `${at}`,
      src: 'kid',
    }));
    const on = { go: { actions: sendTo('0', { type: 'token' }) }, '*': { actions: log() } };
    expect(await logOf(machineOf({ invoke, on }, { kid }), 'go', 'next')).toEqual([
      'token',
      'next',
    ]);
  });

  it("keeps the order of a parent's events beyond its budget", async () => {
    const kid = machineOf({
      on: {
        begin: { actions: sendParent({ type: 'ready' }) },
        row: { actions: log() },
        close: { actions: sendParent(({ context }) => ({ type: `rows.${context.log.length}` })) },
      },
    });
    const on = {
      begin: { actions: forwardTo('kid') },
      ready: { actions: times(2500, () => sendTo('kid', { type: 'row' })) },
      close: { actions: forwardTo('kid') },
      'rows.*': { actions: log() },
    };
    const logic = machineOf({ invoke: { id: 'kid', src: 'kid' }, on }, { kid });
    expect(await logOf(logic, 'begin', 'close')).toEqual(['rows.2500']);
  });

  it('lets an outside event end an endless loop in a child', async () => {
    const kid = machineOf({ entry: toSelf('again'), on: { again: { actions: toSelf('again') } } });
    const states = {
      idle: { on: { go: 'looping' } },
      looping: { invoke: { src: 'kid' }, on: { quit: { target: 'idle', actions: log() } } },
    };
    expect(await logOf(machineOf({ initial: 'idle', states }, { kid }), 'go', 'quit')).toEqual([
      'quit',
    ]);
  });

  it('finishes the events of the start before the first outside event', async () => {
    const kid = machineOf({
      entry: [toSelf('a'), toSelf('b')],
      on: { '*': { actions: sendParent(({ event }) => event) } },
    });
    const logic = machineOf({ invoke: { src: 'kid' }, on: { '*': { actions: log() } } }, { kid });
    expect(await logOf(logic, 'outside')).toEqual(['a', 'b', 'outside']);
  });
});

describe.each(['durable', 'keyed'])('an event that throws in a %s actor', (kind) => {
  it.each([0, 1])('is kept, and does not fail the start, below %i parents', async (depth) => {
    const logicOf = (actions) =>
      wrapped(
        machineOf({ entry: toSelf('own'), on: { own: { actions } } }),
        Array(depth).fill('invoke'),
      );
    await using app = releases(kind, { logger: () => {} });
    await app.start(logicOf(bug));
    await app.send(ACTOR, 'create');
    await app.start(logicOf(log()));
    await app.send(ACTOR, 'wake');
    await app.tree.advance(60_000);
    expect(await app.logAt(depth === 0 ? ACTOR : `${ACTOR}//kid`)).toEqual(['own']);
  });

  it("is kept, with the events behind it, in XState's order", async () => {
    const logicOf = (actions) => {
      const on = {
        go: { actions: toSelf('own') },
        own: { actions: [actions, sendParent({ type: 'up' })] },
      };
      const go = { actions: [toSelf('early'), forwardTo('kid')] };
      const later = { actions: raise({ type: 'go' }, { delay: 0 }) };
      return machineOf(
        { invoke: { id: 'kid', src: 'kid' }, on: { go, later, '*': { actions: log() } } },
        { kid: machineOf({ id: 'kid', on }) },
      );
    };
    await using app = releases(kind, { logger: () => {} });
    await app.start(logicOf(bug));
    await app.send(ACTOR, 'later');
    await app.start(logicOf(log()));
    await app.send(ACTOR, 'after');
    await app.tree.advance(60_000);
    expect(await app.logAt(ACTOR)).toEqual(logInXState(logicOf(log()), 'go', 'after'));
  });
});

describe.each([0, 1])('a slow loop below %i parents', (depth) => {
  /** Each round of the loop takes 4 ms. Returns what the actor and another one have handled. */
  async function run(rounds: number) {
    const clock = new VirtualClock();
    const seen = [];
    const note = ({ event }) => seen.push(event.type);
    clock.monotonicNow = () => 4 * seen.length;

    const again = { guard: () => seen.length < rounds, actions: [note, toSelf('t.round')] };
    const looping = machineOf({
      initial: 'looping',
      states: {
        looping: { on: { 't.round': again, 't.quit': { target: 'over', actions: note } } },
        over: {},
      },
    });
    const children = [
      { id: 'slow', logic: wrapped(looping, Array(depth).fill('invoke')) },
      { id: 'other', logic: machineOf({ on: { hello: { actions: note } } }) },
    ];
    const tree = createTree({ id: 'app', children }, { clock, random: Math });
    await tree.start();
    for (const type of ['t.round', 't.quit']) tree.send('app/slow', { type });
    tree.send('app/other', { type: 'hello' });
    while (!seen.includes('t.quit')) await settle();
    await tree.stop();
    return seen;
  }

  it('lets other actors run, but stays ahead of its own next event', async () => {
    const seen = await run(100);
    expect([seen.indexOf('hello') < 10, seen.indexOf('t.quit')]).toEqual([true, 100]);
  });

  it('can be ended although it is endless', async () => {
    expect((await run(Infinity)).indexOf('t.quit')).toBeLessThan(1100);
  });
});

describe.each(['plain', 'durable', 'keyed'])('a batch loop of a %s actor', (kind) => {
  /** Runs two batches of 40 items, and sends the events during the tenth item of each. */
  async function run({ next = toSelf('t.next'), itemMs = 4, depth = 0, types = ['t.cancel'] }) {
    const clock = new VirtualClock();
    const now = clock.monotonicNow.bind(clock);
    let [items, spentMs] = [0, 0];
    clock.monotonicNow = () => now() + spentMs;

    const work = assign(() => {
      spentMs += itemMs;
      if (++items === 10) for (const type of types) tree.send(ACTOR, { type });
      return {};
    });
    const working = {
      entry: next,
      on: {
        't.next': [{ guard: () => items < 40, actions: [work, next] }, 'idle'],
        't.cancel': 'idle',
      },
    };
    const states = { idle: { on: { 't.go': 'working' } }, working };
    const job = wrapped(machineOf({ initial: 'idle', states }), Array(depth).fill('invoke'));

    const warnings = [];
    const journal = openJournal({ path: ':memory:', clock });
    const logger = ({ message }) => void warnings.push(message);
    const options = { clock, journal, logger, random: Math, defer: setImmediate };
    const open = kind === 'keyed' ? openKeyedTree : createTree;
    const tree = await open(checkedTree(specOf(kind, { a: job })), options);
    await tree.start();
    for (const _ of ['first', 'second']) {
      items = 0;
      tree.send(ACTOR, { type: 't.go' });
      for (let round = 0; round < 100; round++) await clock.advance(0).then(settle);
    }
    await tree.stop();
    journal.close();
    return { items, warnings };
  }

  it.each([0, 1])('warns once if it keeps an event waiting, below %i parents', async (depth) => {
    expect(await run({ depth })).toEqual({
      items: 40,
      warnings: [expect.stringMatching(/t\.cancel.*t\.next.*raise.*delay/)],
    });
  });

  it.each([{ itemMs: 0 }, { types: [] }])('does not warn with %o', async (options) => {
    expect(await run(options)).toEqual({ items: 40, warnings: [] });
  });

  it('can be cancelled if it follows the warning', async () => {
    const { items, warnings } = await run({ next: raise({ type: 't.next' }, { delay: 0 }) });
    expect([items < 40, warnings]).toEqual([true, []]);
  });
});

it("a callback's event in a step of its own actor does not overtake its earlier ones", async () => {
  let send;
  const feed = fromCallback(({ sendBack, receive }) => {
    send = (type) => sendBack({ type });
    receive(() => send('third'));
  });
  const on = {
    first: { actions: [log(), sendTo('feed', { type: 'more' })] },
    second: { actions: log() },
    third: { actions: log() },
  };
  const sendTwo = () => ['first', 'second'].forEach(send);
  const children = [
    { id: 'reader', logic: machineOf({ invoke: { id: 'feed', src: 'feed' }, on }, { feed }) },
    { id: 'writer', logic: machineOf({ on: { write: { actions: sendTwo } } }) },
  ];
  const tree = createTree({ id: 'app', children }, { clock: new VirtualClock(), random: Math });
  await tree.start();
  tree.send('app/writer', { type: 'write' });
  await settle();

  expect(tree.snapshotOf('app/reader').context.log).toEqual(['first', 'second', 'third']);
  await tree.stop();
});
