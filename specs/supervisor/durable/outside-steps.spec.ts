import { describe, expect, it } from 'vitest';
import {
  assign,
  cancel,
  emit,
  enqueueActions,
  forwardTo,
  fromCallback,
  fromPromise,
  raise,
  sendParent,
  sendTo,
  spawnChild,
  stopChild,
} from 'xstate';
import { reply } from '../../../runtime/actors.ts';
import {
  ACTOR,
  GATE,
  askGate,
  bug,
  log,
  machineOf,
  releases,
} from '../../support/durable/family.ts';

const STORED = ['durable', 'keyed'];
const outcomeOf = (promise) =>
  promise.then(
    () => 'applied',
    (error) => error.message,
  );
const failuresIn = ({ tree }) =>
  tree.reports.map(({ type }) => type).filter((type) => /crash|rejection|error/.test(type));

async function started(kind, logic, options = {}) {
  const app = releases(kind, { logger: () => {}, ...options });
  await app.start(logic);
  await app.send(ACTOR, 'create');
  return app;
}

/** The ways in which a step can fail, after its other actions. */
const FAULTS = {
  throws: bug,
  'leaves a value that cannot be stored': assign({ amount: () => Number.NaN }),
  'sets a timer that cannot be stored': raise({ type: 'late', run() {} }, { delay: 5 }),
  'sends an event that throws in a child': sendTo('fragile', { type: 'break' }),
  'sends itself an event that throws': sendTo(({ self }) => self, { type: 'break' }),
};

/** An order with a running payment, a socket, two timers, and a child machine that has a timer and a socket. */
function orderOf(fault, seen, bank) {
  const pay = fromPromise(({ signal }) => {
    seen.push('charged');
    signal.addEventListener('abort', () => seen.push('aborted'));
    return bank.promise;
  });
  const socket = fromCallback(() => (seen.push('opened'), () => seen.push('closed')));
  const courier = machineOf(
    {
      id: 'courier',
      invoke: { src: 'socket' },
      on: { ping: { actions: log() } },
      after: { 700: { actions: log('drove') } },
    },
    { socket },
  );
  const fragile = machineOf({ id: 'fragile', on: { break: { actions: bug } } });
  const wreck = [
    log('wrecked'),
    assign(({ context }) => (context.items.push('pushed'), (context.stock.a.left = 0), {})),
    () => seen.push('action'),
    emit({ type: 'wrecked' }),
    askGate,
    cancel('reminder'),
    raise({ type: 'late' }, { delay: 100 }),
    sendTo('courier', { type: 'ping' }),
    stopChild('courier'),
    spawnChild('courier', { id: 'other', systemId: 'courier2' }),
    fault,
  ];
  return machineOf(
    {
      context: () => ({ log: [], items: [], stock: { a: { left: 1 } } }),
      entry: [
        raise({ type: 'reminded' }, { delay: 500, id: 'reminder' }),
        spawnChild('courier', { id: 'courier', systemId: 'courier' }),
        spawnChild('fragile', { id: 'fragile' }),
      ],
      initial: 'paying',
      on: {
        break: { actions: bug },
        reminded: { actions: log() },
        late: { actions: log() },
        look: { actions: assign({ found: ({ system }) => Object.keys(system.getAll()) }) },
        't.*': { actions: log() },
      },
      states: {
        paying: {
          invoke: [{ src: 'pay', onDone: 'paid' }, { src: 'socket' }],
          after: { 1000: { actions: log('waited') } },
          on: {
            leave: { target: 'cancelled', actions: wreck },
            finish: { target: 'over', actions: wreck },
          },
        },
        cancelled: { invoke: [{ src: 'pay' }, { src: 'socket' }] },
        paid: {},
        over: { type: 'final' },
      },
    },
    { pay, socket, courier, fragile },
  );
}

describe.each(STORED.flatMap((kind) => [true, false].map((plans) => [kind, plans])))(
  'a %s actor, with plans: %s',
  (kind, plans) => {
    const cases = Object.entries(FAULTS).map(([name, fault]) => [name, 'leave', fault]);
    it.each([...cases, ['finishes it, and throws', 'finish', bug]])(
      'is not changed by an event that %s',
      async (_, type, fault) => {
        const [seen, bank] = [[], Promise.withResolvers()];
        await using app = await started(kind, orderOf(fault, seen, bank), { plans });
        await app.tree.advance(100);
        seen.length = 0;

        await app.send(ACTOR, 't.before', type, 't.between', type, type, 't.after', 'look');
        await app.tree.advance(1000);
        expect(seen).toEqual([]);
        bank.resolve();
        await app.tree.advance(0);

        const { value, context, children } = await app.tree.read(ACTOR);
        expect([value, Object.keys(children).sort()]).toEqual(['paid', ['courier', 'fragile']]);
        expect(context).toEqual({
          log: ['t.before', 't.between', 't.after', 'reminded', 'waited'],
          items: [],
          stock: { a: { left: 1 } },
          found: ['courier'],
        });
        expect(await app.logAt(`${ACTOR}//courier`)).toEqual(['drove']);
        expect((await app.tree.read(GATE))?.context.waiting ?? []).toEqual([]);
        expect(seen).toEqual(['closed']);
        expect(failuresIn(app)).toEqual(Array(3).fill('rejection'));
      },
    );
  },
);

describe.each([...STORED, 'batched'])('a %s actor', (kind) => {
  const counter = machineOf({
    context: { count: 0 },
    on: {
      add: {
        actions: [
          assign({ count: ({ context, event }) => context.count + event.by.valueOf() }),
          reply(({ context }) => ({ type: 'counted', count: context.count })),
        ],
      },
    },
  });
  const add = (by) => ({ type: 'add', by });

  it('tells each sender of a backlog what became of its event', async () => {
    await using app = await started(kind, counter);
    const outcomes = [add(1), add(null), add(2), add({}), add(4)].map((event, at) =>
      outcomeOf(
        app.tree.sendDurably(ACTOR, at === 3 ? { type: 'add' } : event, {
          id: `id-${at}`,
          until: 'applied',
        }),
      ),
    );
    await app.tree.advance(200);
    const rejected = expect.stringContaining('valueOf');
    expect(await Promise.all(outcomes)).toEqual([
      'applied',
      rejected,
      'applied',
      rejected,
      'applied',
    ]);
    expect((await app.tree.read(ACTOR)).context.count).toBe(7);
  });

  it('fails the `ask` of a rejected event with its cause, and answers the next', async () => {
    await using app = await started(kind, counter);
    const answers = [outcomeOf(app.tree.ask(ACTOR, add(null))), app.tree.ask(ACTOR, add(3))];
    await app.tree.advance(200);
    expect(await Promise.all(answers)).toEqual([
      expect.stringContaining('valueOf'),
      { type: 'counted', count: 3 },
    ]);
  });

  it('counts no rejection toward a limit, and keeps each event as a dead letter', async () => {
    await using app = await started(kind, counter);
    for (let sent = 0; sent < 30; sent++) app.tree.send(ACTOR, add(null));
    app.tree.send(ACTOR, add(1));
    await app.tree.advance(200);
    expect((await app.tree.read(ACTOR)).context.count).toBe(1);
    expect([failuresIn(app), app.tree.deadLetters.count]).toEqual([
      Array(30).fill('rejection'),
      30,
    ]);
  });
});

describe.each(STORED)('a backlog of a %s actor', (kind) => {
  const rows = (length) => Array.from({ length }, (_, id) => ({ id, count: 0 }));
  const tally = (length, actions = []) =>
    machineOf({
      context: () => ({ rows: rows(length) }),
      on: {
        bump: { actions: assign(({ context }) => (context.rows.at(-1).count++, {})) },
        spoil: {
          actions: [assign(({ context }) => ((context.rows.at(-1).count += 100), {})), bug],
        },
        show: { actions },
      },
    });

  it.each([1, 500])(
    'keeps the changes in place of all but the rejected steps, in %i rows',
    async (length) => {
      await using app = await started(kind, tally(length));
      await app.send(ACTOR, 'bump', 'bump', 'spoil', 'bump', 'spoil', 'bump');
      await app.start(tally(length));
      expect((await app.tree.read(ACTOR)).context.rows.at(-1).count).toBe(4);
    },
  );

  it.each([1, 500])('shows each action the data of its own step, in %i rows', async (length) => {
    const shown = [];
    await using app = await started(
      kind,
      tally(length, ({ context }) => shown.push(context.rows.at(-1).count)),
    );
    for (let round = 0; round < 2; round++)
      await app.send(ACTOR, 'show', 'bump', 'show', 'spoil', 'bump', 'bump', 'show', 'bump');
    expect(shown).toEqual([0, 1, 3, 4, 5, 7]);
    expect((await app.tree.read(ACTOR)).context.rows.at(-1).count).toBe(8);
  });

  it('finds the one event that cannot be stored, and runs each action once', async () => {
    const ran = [];
    const logic = machineOf(
      {
        on: {
          bad: { actions: raise({ type: 'late', run() {} }, { delay: 5 }) },
          grow: { actions: spawnChild('kid', { id: 'kid' }) },
          't.*': { actions: [log(), ({ event }) => ran.push(event.type)] },
        },
      },
      { kid: machineOf({ on: { '*': { actions: log() } } }) },
    );
    await using app = await started(kind, logic);
    for (const type of ['t.1', 'grow']) app.tree.send(ACTOR, { type });
    app.tree.send(`${ACTOR}//kid`, { type: 'hello' });
    await app.send(ACTOR, 'bad', 't.2');
    expect([ran, await app.logAt(ACTOR)]).toEqual([
      ['t.1', 't.2'],
      ['t.1', 't.2'],
    ]);
    expect([await app.logAt(`${ACTOR}//kid`), failuresIn(app)]).toEqual([['hello'], ['rejection']]);
  });

  it('lets a new callback hear of every later step, and of what is emitted before its stop', async () => {
    const heard = [];
    const relay = fromCallback(({ input, sendBack }) => {
      const subscriptions = [
        input.subscribe(({ context }) => heard.push(context.log.length)),
        input.on('said', () => heard.push(`said after ${input.getSnapshot().context.log.length}`)),
      ];
      sendBack({ type: 'ready' });
      return () => (subscriptions.forEach((one) => one.unsubscribe()), heard.push('closed'));
    });
    const on = {
      ready: { actions: log() },
      say: { actions: [log(), emit({ type: 'said' })] },
      end: 'idle',
    };
    const open = { invoke: { src: 'relay', input: ({ self }) => self }, on };
    const logic = machineOf(
      { initial: 'idle', states: { idle: { on: { begin: 'open' } }, open } },
      { relay },
    );
    await using app = await started(kind, logic);
    await app.send(ACTOR, 'begin', 'say', 'say', 'end');
    expect(await app.logAt(ACTOR)).toEqual(['ready', 'say', 'say']);
    expect(heard).toEqual([1, 'said after 2', 2, 'said after 3', 3, 'closed']);
  });
});

describe.each(STORED)('the context of a %s actor', (kind) => {
  it.each([
    ['a `context` function', (empty) => ({ context: () => ({ ...empty }) })],
    ['a reset', (empty) => ({ on: { prepare: { actions: assign(empty) } } })],
    ['a reset at the start', (empty) => ({ entry: assign(empty) })],
    [
      'a `push`',
      (empty) => ({
        context: { lists: [] },
        on: {
          prepare: { actions: assign(({ context }) => (context.lists.push(empty.lists[0]), {})) },
        },
      }),
    ],
  ])('shares nothing with a constant from %s', async (_, configOf) => {
    const empty = { lists: [[]] };
    const config = configOf(empty);
    const add = { actions: assign(({ context }) => (context.lists[0].push('item'), {})) };
    await using app = await started(kind, machineOf({ ...config, on: { ...config.on, add } }));
    await app.send(ACTOR, 'prepare', 'add', 'add');
    expect([(await app.tree.read(ACTOR)).context.lists, empty.lists]).toEqual([
      [['item', 'item']],
      [[]],
    ]);
  });

  it('keeps one object in two fields, also if a later step moves it', async () => {
    const answers = [];
    const logic = machineOf({
      context: { items: [] },
      on: {
        fill: {
          actions: assign({ items: () => Array.from({ length: 300 }, (_, id) => ({ id })) }),
        },
        select: { actions: assign({ selected: ({ context }) => context.items[7] }) },
        shift: { actions: assign({ items: ({ context }) => context.items.slice(1) }) },
        find: { actions: ({ context }) => answers.push(context.items.indexOf(context.selected)) },
      },
    });
    await using app = await started(kind, logic);
    await app.send(ACTOR, 'fill', 'select', 'shift', 'find');
    await app.send(ACTOR, 'shift', 'find');
    expect(answers).toEqual([6, 5]);
  });

  it.each([
    ['an item', ({ rows }) => rows[1_999]++],
    ['a map', ({ seen }) => seen.set('b', 1).delete('a')],
    ['a date', ({ at }) => at.setTime(5)],
    ['a field', (context) => (context.socket = 1)],
  ])('stays as it is if an action changes %s, which is an error', async (_, change) => {
    const initial = () => ({
      rows: Array(2_000).fill(0),
      seen: new Map([['a', 1]]),
      at: new Date(0),
      n: 0,
    });
    const edit = enqueueActions(({ enqueue }) => enqueue(({ context }) => change(context)));
    const count = assign({ n: ({ context }) => context.n + 1 });
    const logic = machineOf({
      context: initial,
      on: { edit: { actions: [edit, count] }, count: { actions: count } },
    });
    await using app = await started(kind, logic);
    await app.send(ACTOR, 'edit', 'count');
    await app.send(ACTOR, 'count');
    expect((await app.tree.read(ACTOR)).context).toEqual({ ...initial(), n: 3 });
    const crashes = app.tree.reports.filter(({ type }) => type === 'crash');
    expect(JSON.stringify(crashes)).toContain('MESH_ERR_JOURNAL_CONTEXT_CHANGED');
  });
});

describe.each(STORED)('a %s actor with a large context', (kind) => {
  const rows = () => Array.from({ length: 300 }, (_, id) => ({ id }));
  const inPlace = (change) => assign((args) => (change(args), {}));

  it('copies what a step pushes before the next step changes it', async () => {
    const empty = { tags: [] };
    const tag = inPlace(({ context }) => context.rows.at(-1).tags.push('tag'));
    const add = inPlace(({ context }) => context.rows.push({ ...empty }));
    const on = {
      add: { actions: [add, () => {}] },
      tag: { actions: tag },
      spoil: { actions: [tag, bug] },
    };
    await using app = await started(kind, machineOf({ context: () => ({ rows: rows() }), on }));
    await app.send(ACTOR, 'add', 'tag', 'spoil', 'tag');
    expect([(await app.tree.read(ACTOR)).context.rows.at(-1).tags, empty.tags]).toEqual([
      ['tag', 'tag'],
      [],
    ]);
  });

  it('gives a callback each event once, also beside an event that cannot be stored', async () => {
    const received = [];
    const socket = fromCallback(({ receive }) => receive(({ type }) => received.push(type)));
    const on = {
      't.*': {
        actions: [inPlace(({ context }) => context.rows.push(1)), forwardTo('socket'), () => {}],
      },
      bad: { actions: raise({ type: 'late', run() {} }, { delay: 5 }) },
    };
    const config = {
      context: () => ({ rows: rows() }),
      invoke: { id: 'socket', src: 'socket' },
      on,
    };
    await using app = await started(kind, machineOf(config, { socket }));
    await app.send(ACTOR, 't.a', 'bad', 't.b', 't.c');
    expect(received).toEqual(['t.a', 't.b', 't.c']);
  });

  it('does not blame an action for what a promise changes in its input', async () => {
    const sort = fromPromise(async ({ input }) => void input.unshift(input.pop()));
    const sorting = {
      entry: () => {},
      invoke: { src: 'sort', input: ({ context }) => context.rows, onDone: 'idle' },
    };
    const states = { idle: { entry: () => {}, on: { go: 'sorting' } }, sorting };
    await using app = await started(
      kind,
      machineOf({ context: () => ({ rows: rows() }), initial: 'idle', states }, { sort }),
    );
    for (let round = 0; round < 3; round++) await app.send(ACTOR, 'go');
    expect(failuresIn(app)).toEqual([]);
  });
});

describe.each(STORED)('what a step of a %s actor passes on', (kind) => {
  const add = assign({ jobs: ({ context }) => [...context.jobs, { name: 'mail' }] });
  const jobOf = ({ context }) => context.jobs.at(-1);
  const finished = (args) => ({ type: 'finished', job: jobOf(args) });
  const remove = {
    actions: assign({
      jobs: ({ context, event }) =>
        context.jobs.filter((job) => job !== (event.job ?? event.output)),
    }),
  };
  const actors = {
    send: fromPromise(async ({ input }) => input.job),
    echo: machineOf({ on: { finished: { actions: sendParent(({ event }) => event) } } }),
  };

  it.each([
    [
      'an input',
      { invoke: { src: 'send', input: (args) => ({ job: jobOf(args) }), onDone: remove } },
    ],
    ['a delayed event', { entry: raise(finished, { delay: 10 }) }],
    ['an event for a child', { entry: sendTo('echo', finished) }],
  ])('holds the same objects as its context: %s', async (_, working) => {
    const states = { idle: { on: { add: { target: 'working', actions: add } } }, working };
    const config = {
      context: { jobs: [] },
      invoke: { id: 'echo', src: 'echo' },
      on: { finished: remove },
    };
    await using app = await started(
      kind,
      machineOf({ ...config, initial: 'idle', states }, actors),
    );
    await app.send(ACTOR, 'add');
    await app.tree.advance(10);
    const { value, context } = await app.tree.read(ACTOR);
    expect([value, context.jobs]).toEqual(['working', []]);
  });
});

describe('a durable actor', () => {
  it('stores a map that was frozen by replacing its methods, as Immer does', async () => {
    const frozen = () => Object.freeze(Object.assign(new Map([[1, {}]]), { set: bug, clear: bug }));
    const logic = machineOf({ on: { go: { actions: assign({ map: frozen }) } } });
    await using app = await started('durable', logic);
    await app.send(ACTOR, 'go');
    await app.start(logic);
    expect((await app.tree.read(ACTOR)).context.map).toEqual(new Map([[1, {}]]));
  });

  it('with parts shares nothing with a constant that is frozen only at the top', async () => {
    const empty = Object.freeze({ items: [] });
    const add = assign(({ context }) => (context.cart.items.push('item'), {}));
    const logic = machineOf({
      on: { clear: { actions: assign({ cart: empty }) }, add: { actions: add } },
    });
    const child = { resume: { from: 'snapshot', parts: true } };
    await using app = await started('durable', logic, { child });
    await app.send(ACTOR, 'clear', 'add');
    expect([(await app.tree.read(ACTOR)).context.cart.items, empty.items]).toEqual([['item'], []]);
  });

  it('handles the events in its mailbox before its tree stops', async () => {
    const logic = machineOf({
      context: { n: 0 },
      on: { add: { actions: assign({ n: ({ context }) => context.n + 1 }) } },
    });
    await using app = await started('durable', logic);
    for (let sent = 0; sent < 3000; sent++) app.tree.send(ACTOR, { type: 'add' });
    await app.start(logic);
    expect((await app.tree.read(ACTOR)).context.n).toBe(3000);
  });

  it('rejects a step whose `sendTo` has no target', async () => {
    const actions = [log(), sendTo(({ context }) => context.bank, { type: 'charge' })];
    await using app = await started('durable', machineOf({ on: { pay: { actions } } }));
    await app.send(ACTOR, 'pay');
    expect([await app.logAt(ACTOR), failuresIn(app)]).toEqual([[], ['rejection']]);
  });
});

describe('an actor with periodic durability', () => {
  it('closes a socket before it opens the next, and restarts if that step is undone', async () => {
    const seen = [];
    const socket = fromCallback(() => (seen.push('opened'), () => seen.push('closed')));
    const on = {
      again: { target: 'open', reenter: true },
      leave: { target: 'closed', actions: assign({ amount: Number.NaN }) },
    };
    const states = { open: { invoke: { src: 'socket' }, on }, closed: {} };
    await using app = await started('batched', machineOf({ initial: 'open', states }, { socket }));
    await app.send(ACTOR, 'again');
    await app.tree.advance(2000);
    await app.send(ACTOR, 'leave');
    expect(seen).toEqual(['opened', 'closed', 'opened', 'closed', 'opened']);
    expect([(await app.tree.read(ACTOR)).value, failuresIn(app)]).toEqual([
      'open',
      ['rejection', 'crash'],
    ]);
  });
});

describe('a subscriber of a durable actor', () => {
  const logic = machineOf(
    {
      invoke: { id: 'kid', src: 'kid' },
      on: { bad: { actions: [log(), forwardTo('kid')] }, 't.*': { actions: log() } },
    },
    { kid: machineOf({ on: { bad: { actions: bug } } }) },
  );

  it('is told after the commit, and not of a rejected step', async () => {
    await using app = await started('durable', logic);
    const seen = [];
    const storedLog = () => JSON.parse(app.journal.load(ACTOR).record).snapshot.context.log;
    app.tree.actor(ACTOR).subscribe(({ context }) => seen.push([context.log, storedLog()]));
    await app.send(ACTOR, 't.1', 'bad', 't.2');
    const both = ['t.1', 't.2'];
    expect(seen).toEqual([
      [['t.1'], both],
      [both, both],
    ]);
  });

  it('gets the last snapshot before it is told of a stop', async () => {
    await using app = await started('durable', logic);
    const seen = [];
    const actor = app.tree.actor(ACTOR);
    actor.subscribe({
      next: ({ context }) => seen.push(...context.log),
      complete: () => seen.push('end'),
    });
    actor.send({ type: 't.1' });
    actor.stop();
    await app.tree.advance(0);
    expect(seen).toEqual(['t.1', 'end']);
  });
});
