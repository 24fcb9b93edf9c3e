/** A stored actor ends the same whether or not it has been restored. What cannot be stored fails the step. */
import { describe, expect, it } from 'vitest';
import { assign, cancel, fromPromise, raise, sendTo, spawnChild, stopChild } from 'xstate';
import { ACTOR, GATE, log, machineOf, releases } from '../../support/durable/family.ts';

const answer = (ask) => assign({ answer: ask });
const toGate = (event) => sendTo(({ system }) => system.get(GATE), event);
const toOwnPath = (event) => sendTo(({ system }) => system.get(ACTOR), event);
const rows = (length) => Array.from({ length }, (_, id) => ({ id, text: 'row '.repeat(20) }));

const kid = machineOf({
  id: 'kid',
  initial: 'new',
  states: { new: { on: { grow: { target: 'grown', actions: log() } } }, grown: {} },
});
const actors = { kid, waiting: fromPromise(() => new Promise(() => {})) };
const spawnKid = assign({ ref: ({ spawn }) => spawn('kid', { id: 'kid' }) });

const KINDS = [
  ['durable', {}],
  ['keyed', {}],
  ['durable', { child: { resume: { from: 'snapshot', parts: true } } }],
  ['keyed', { child: { resume: { from: 'snapshot', parts: true } } }],
];

describe.each(KINDS)('a %s actor with %j', (kind, options) => {
  /** Restarts after each event or pause, and returns the last snapshot. */
  async function after(config, ...steps) {
    const logic = machineOf(config, actors);
    await using app = releases(kind, options);
    for (const step of steps) {
      await app.start(logic);
      await (typeof step === 'number' ? app.tree.advance(step) : app.send(ACTOR, step));
    }
    await app.start(logic);
    return await app.tree.read(ACTOR);
  }

  /** Runs `prepare`, restarts, and returns what `ask` computes. */
  async function answerAfter(prepare, ask) {
    const on = { prepare: { actions: prepare }, ask: { actions: answer(ask) } };
    return (await after({ on }, 'prepare', 'again', 'ask')).context.answer;
  }

  describe('keeps one object one', () => {
    it.each([3, 500])('in a field and a list of %i', async (length) => {
      const select = [
        assign({ items: () => rows(length) }),
        assign({ selected: ({ context }) => context.items[1] }),
      ];
      const indexOf = ({ context }) => context.items.indexOf(context.selected);
      expect(await answerAfter(select, indexOf)).toBe(1);
    });

    it('in a set, and as a key and a value of a map', async () => {
      const share = assign(() => {
        const [a, b] = rows(2);
        return { set: new Set([b, a]), map: new Map([[a, b]]), a, b };
      });
      const ask = ({ context: { set, map, a, b } }) => [[...set].indexOf(a), map.get(a) === b];
      expect(await answerAfter(share, ask)).toEqual([1, true]);
    });

    it('but keeps two equal objects apart', async () => {
      const twice = assign({ a: () => ({ id: 1 }), b: () => ({ id: 1 }) });
      expect(await answerAfter(twice, ({ context }) => context.a === context.b)).toBe(false);
    });

    it('in a context and a delayed event', async () => {
      const expire = raise(({ context }) => ({ type: 'due', item: context.items[1] }), {
        delay: 9,
      });
      const on = {
        go: { actions: [assign({ items: () => rows(2) })] },
        expire: { actions: expire },
        due: { actions: answer(({ context, event }) => context.items.indexOf(event.item)) },
      };
      expect((await after({ on }, 'go', 'expire', 9)).context.answer).toBe(1);
    });

    it('in what `read` returns', async () => {
      const actions = assign(() => ((items) => ({ items, selected: items[1] }))(rows(500)));
      const { context } = await after({ on: { go: { actions } } }, 'go');
      expect(context.selected).toBe(context.items[1]);
    });
  });

  describe('keeps the session ID', () => {
    it('of itself and of a child', async () => {
      const idsOf = ({ context, self }) => [self.sessionId, context.ref.sessionId];
      const ask = (args) => idsOf(args).map((id, at) => id === args.context.ids[at]);
      expect(await answerAfter([spawnKid, assign({ ids: idsOf })], ask)).toEqual([true, true]);
    });

    it('from any later child', async () => {
      const note = assign({ log: ({ context }) => [...context.log, context.ref.sessionId] });
      const on = { go: { actions: [stopChild('kid'), spawnKid, note] } };
      expect(new Set((await after({ on }, 'go', 'go', 'go')).context.log).size).toBe(3);
    });
  });

  it('keeps the last state of a stopped child', async () => {
    const prepare = [
      spawnKid,
      assign({ again: ({ context }) => [context.ref] }),
      sendTo('kid', { type: 'grow' }),
    ];
    const ask = ({ context: { ref, again } }) => {
      const last = ref.getSnapshot();
      return [last.status, last.matches('grown'), last.context.log, again.includes(ref)];
    };
    const on = {
      prepare: { actions: prepare },
      stop: { actions: stopChild('kid') },
      ask: { actions: answer(ask) },
    };
    const { context } = await after({ on }, 'prepare', 'stop', 'again', 'ask');
    expect(context.answer).toEqual(['stopped', true, ['grow'], true]);
  });

  it.each([
    ['first', 'second'],
    ['second', 'first'],
  ])('lets the region that moved %s before %s take its `always`', async (...order) => {
    const region = (name) => ({
      initial: 'waiting',
      states: {
        waiting: { on: { [name]: 'ready' } },
        ready: { always: { guard: ({ context }) => context.isDue, target: `#machine.${name}` } },
      },
    });
    const open = {
      type: 'parallel',
      on: { due: { actions: assign({ isDue: true }) } },
      states: { first: region('first'), second: region('second') },
    };
    const config = { initial: 'open', states: { open, first: {}, second: {} } };
    expect((await after(config, ...order, 'due')).value).toBe(order[0]);
  });

  describe('keeps two timers with one ID', () => {
    const remind = (type) => ({ actions: raise({ type: `${type}.due` }, { id: 't', delay: 9 }) });
    const on = {
      older: remind('older'),
      newer: remind('newer'),
      cancel: { actions: cancel('t') },
      'older.due': { actions: log() },
      'newer.due': { actions: log() },
    };

    it('and fires both', async () => {
      const { context } = await after({ on }, 'older', 'newer', 9, 9);
      expect(context.log).toEqual(['older.due', 'newer.due']);
    });

    it('and cancels only the newer', async () => {
      const { context } = await after({ on }, 'older', 'newer', 'cancel', 'cancel', 9);
      expect(context.log).toEqual(['older.due']);
    });
  });

  it('keeps a property that is undefined in a delayed event', async () => {
    const on = {
      go: { actions: raise({ type: 'due', phone: undefined }, { delay: 9 }) },
      due: { actions: answer(({ event }) => 'phone' in event) },
    };
    expect((await after({ on }, 'go', 9)).context.answer).toBe(true);
  });

  class Rows extends Array {}
  const withGetter = () => ({
    get size() {
      return 1;
    },
  });
  const NOT_PLAIN = {
    'the getter size': withGetter,
    'the key Symbol(tag)': () => ({ [Symbol('tag')]: 1 }),
    'an instance of Rows': () => Rows.of(1),
    'the property zone': () => Object.assign(new Date(0), { zone: 'UTC' }),
    'the property index': () => /a/.exec('a'),
  };

  describe.each([
    ['a field', (make) => assign({ bad: make })],
    ['the end of a long list', (make) => assign({ bad: () => [...rows(500), make()] })],
    ['the middle of a long list', (make) => assign({ bad: () => rows(500).with(250, make()) })],
    ['an input', (make) => spawnChild('waiting', { input: () => ({ bad: make() }) })],
    ['a delayed event', (make) => raise(() => ({ type: 'due', bad: make() }), { delay: 9 })],
    ['a message', (make) => toGate(() => ({ type: 'other', bad: make() }))],
  ])('rejects a step that puts into %s', (_, put) => {
    it.each(Object.keys(NOT_PLAIN))('%s', async (problem) => {
      await using app = releases(kind, options);
      await app.start(
        machineOf({ on: { go: { actions: [log(), put(NOT_PLAIN[problem])] } } }, actors),
      );
      const error = await app.tree
        .sendDurably(ACTOR, { type: 'go' }, { id: 'go', until: 'applied' })
        .catch((cause) => cause);

      expect(error.message).toContain('bad');
      expect(error.message).toContain(problem);
      expect(await app.logAt(ACTOR)).toEqual([]);
    });
  });
});

describe.each(['durable', 'keyed'])('a stored message between %s actors', (kind) => {
  it('keeps a property that is undefined, and a nested ref', async () => {
    const sent = ({ system }) => ({ type: 'got', phone: undefined, to: [system.get(GATE)] });
    const got = answer(({ event }) => ['phone' in event, event.to[0].id]);
    const logic = machineOf({ on: { go: { actions: toOwnPath(sent) }, got: { actions: got } } });
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'go');
    expect((await app.tree.read(ACTOR)).context.answer).toEqual([true, GATE]);
  });
});

it('reads both from the journal if the receiver was not running', async () => {
  const sent = ({ self }) => ({ type: 'wait', from: { phone: undefined, to: [self] } });
  await using app = releases('durable');
  await app.start(machineOf({ on: { go: { actions: toGate(sent) } } }));
  await app.tree.terminateChild('app/gate', '1');
  await app.send(ACTOR, 'go');

  await app.tree.restartChild('app/gate', '1');
  await app.tree.settle();
  const [from] = (await app.tree.read(GATE)).context.waiting;
  expect(['phone' in from, from.to[0].id]).toEqual([true, ACTOR]);
});

it('leaves the copies of an object apart if a migration makes them differ', async () => {
  const actions = assign(() => ((item) => ({ a: item, b: item }))({ cents: 1 }));
  const migrate = (old) => ({ ...old, context: { ...old.context, b: { cents: 100 } } });
  const child = { resume: { from: 'snapshot' } };
  await using app = releases('durable', { child });
  await app.start(machineOf({ on: { go: { actions } } }));
  await app.send(ACTOR, 'go');

  child.resume = { from: 'snapshot', migrate };
  await app.start(machineOf({ version: '2', on: { go: { actions } } }));
  expect((await app.tree.read(ACTOR)).context).toMatchObject({
    a: { cents: 1 },
    b: { cents: 100 },
  });
});
