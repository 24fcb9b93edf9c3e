import { afterEach, describe, expect, it, vi } from 'vitest';
import { assign, createActor, createMachine, fromPromise, sendParent } from 'xstate';
import { modelTests } from '../../../../../runtime/library/testing/index.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

afterEach(() => void vi.restoreAllMocks());

const typed = (...types) => types.map((type) => ({ type }));
const idle = () => ({ apply() {}, check() {} });
const refusalOf = (text) =>
  expect.objectContaining({ code: 'MESH_ERR_CHART_MODEL', message: expect.stringMatching(text) });

/** Runs the cases. `runs` has the events and the checked states of each system. */
async function record(machine, options, show = ({ value }) => JSON.stringify(value)) {
  const runs = [];
  const sut = () => {
    const calls = [];
    runs.push(calls);
    return {
      apply: (_, name) => void calls.push(name),
      check: (state) => void calls.push(`=${show(state).replaceAll('"', '')}`),
    };
  };
  const tests = modelTests(machine, { sendIgnored: false, ...options, sut });
  for (const { run } of tests.cases) await run();
  const names = tests.cases.map(({ name }) => name);
  return { ...tests, names, runs: runs.map((calls) => calls.join(' ')) };
}

/** The first lines of the failures of an actor of `real`, on a clock. */
async function failuresOf(model, options, real = model) {
  const sut = () => {
    const clock = new VirtualClock();
    const actor = createActor(real, { clock }).start();
    return {
      apply: (event) => actor.send(event),
      advanceTime: (ms) => clock.advance(ms),
      check: ({ value, context }) => expect(actor.getSnapshot()).toMatchObject({ value, context }),
    };
  };
  const { cases, uncovered } = modelTests(model, { ...options, sut });
  const failures = [];
  for (const { run } of cases) await run().catch(({ message }) => failures.push(message));
  return { failures, uncovered, starts: cases.length };
}

const ring = (type, length) => ({
  initial: 's0',
  states: Object.fromEntries(
    Array.from({ length }, (_, at) => [`s${at}`, { on: { [type]: `s${(at + 1) % length}` } }]),
  ),
});
const dials = createMachine({
  type: 'parallel',
  states: { a: ring('a', 3), b: ring('b', 3), c: ring('c', 3) },
});

const shop = createMachine(
  {
    id: 'shop',
    context: { receipt: null },
    initial: 'cart',
    states: {
      cart: { on: { leave: 'gone', pay: 'charging', help: 'help' } },
      help: { on: { back: 'cart' } },
      charging: {
        invoke: {
          src: 'charge',
          onDone: { target: 'paid', actions: assign({ receipt: ({ event }) => event.output }) },
          onError: 'cart',
        },
        after: { 30_000: 'cart' },
      },
      paid: { type: 'final' },
      gone: { type: 'final' },
    },
  },
  { actors: { charge: fromPromise(async () => 'real') } },
);
const events = typed('leave', 'pay', 'help', 'back');

describe("casePer: 'path'", () => {
  it('does not multiply the regions of a graph that is too large', { tags: ['slow'] }, () => {
    const machine = createMachine({
      type: 'parallel',
      context: { text: '' },
      on: { write: { actions: assign({ text: ({ context }) => context.text + 'x'.repeat(1e5) }) } },
      states: { a: ring('a', 3), b: ring('b', 3), c: ring('c', 3) },
    });
    const tests = modelTests(machine, { events: typed('a', 'b', 'c', 'write'), sut: idle });
    expect([tests.isComplete, tests.uncovered]).toEqual([false, []]);
    expect(tests.cases.length).toBeLessThan(130);
  });
});

describe("casePer: 'transition'", () => {
  it('starts one system for each transition of parallel regions', async () => {
    const { runs, uncovered } = await record(dials, {
      events: typed('a', 'b', 'c'),
      casePer: 'transition',
    });
    expect([runs.length, uncovered]).toEqual([9, []]);
  });
});

describe("casePer: 'journey'", () => {
  const casePer = 'journey';

  it('takes the transitions of parallel regions in one system', async () => {
    expect(await failuresOf(dials, { events: typed('a', 'b', 'c'), casePer })).toEqual({
      failures: [],
      uncovered: [],
      starts: 1,
    });
  });

  it('enters a final state last, and names each journey after its last step', async () => {
    const { names, uncovered } = await record(shop, { events, casePer });
    expect([names, uncovered]).toEqual([
      ['journey to cart: leave → gone', 'journey to charging: done(charge) → paid'],
      [],
    ]);
  });

  it('ends a journey 30 steps after its first new transition', async () => {
    const types = Array.from({ length: 40 }, (_, at) => `e${at}`);
    const hub = createMachine({ on: Object.fromEntries(types.map((type) => [type, {}])) });
    const stepsOf = async (machine, list) => {
      const { runs, uncovered } = await record(machine, { events: typed(...list), casePer });
      expect(uncovered).toEqual([]);
      return runs.map((run) => run.match(/ e/g).length);
    };
    expect(await stepsOf(hub, types)).toEqual([30, 10]);
    expect(await stepsOf(createMachine(ring('e', 40)), ['e'])).toEqual([30, 40]);
  });

  it('sends the ignored events once for each state', async () => {
    const sendIgnored = (_, { type }) => type === 'back';
    const { runs } = await record(shop, { events, casePer, sendIgnored });
    expect(
      runs
        .join(' ')
        .match(/\w+(?= back)/g)
        .toSorted(),
    ).toEqual(['cart', 'charging', 'gone', 'help', 'paid']);
  });

  it('computes the states anew if `serialize` merges contexts', async () => {
    const count = assign({ n: ({ context }) => context.n + 1 });
    const machine = createMachine({
      context: { n: 0 },
      on: { add: { actions: count }, first: { guard: ({ context }) => context.n === 0 } },
    });
    const options = { events: typed('add', 'first'), serialize: () => 0, casePer };
    const { runs, uncovered } = await record(machine, options, ({ context }) => `${context.n}`);
    expect([runs, uncovered]).toEqual([['=0 add =1', '=0 first =0'], []]);
  });

  it('follows the clock with checkTimers, and finds a late timer', async () => {
    const blinker = (ms) =>
      createMachine({
        initial: 'off',
        states: {
          off: { on: { go: 'on' } },
          on: {
            after: { [ms]: 'off' },
            initial: 'a',
            states: { a: { after: { 3: 'b' } }, b: { after: { 9: 'a' }, on: { stay: {} } } },
          },
        },
      });
    const options = { events: typed('go', 'stay'), casePer, checkTimers: true };
    expect(await failuresOf(blinker(5), options)).toEqual({
      failures: [],
      uncovered: ['on.b: after 9 ms'],
      starts: 1,
    });
    expect((await failuresOf(blinker(5), options, blinker(6))).failures).toHaveLength(1);
  });

  it('covers generated machines as the shortest paths do, with steps that the model takes', async () => {
    for (let seed = 1; seed <= 15; seed++) {
      let bits = seed * 7919;
      const below = (max) => (bits = (bits * 48_271) % 2_147_483_647) % max;
      const step = (odd = below(4)) => ({
        target: `s${below(5)}`,
        guard: ({ context }) => odd > 1 || context.n % 2 === odd,
        actions: assign({ n: ({ context }) => (context.n + 1) % 4 }),
      });
      const stateAt = (at) => [
        `s${at}`,
        { on: at < 4 ? { a: step(), b: step(2), c: step() } : {} },
      ];
      const states = Object.fromEntries([0, 1, 2, 3, 4].map(stateAt));
      const machine = createMachine({ context: { n: 0 }, initial: 's0', states });
      const options = { events: typed('a', 'b', 'c'), serialize: ({ n }) => seed % 2 && n };
      const sut = () => {
        const actor = createActor(machine).start();
        const apply = (event) => {
          expect(actor.getSnapshot().can(event)).toBe(true);
          actor.send(event);
        };
        return {
          apply,
          check: ({ context }) => expect(actor.getSnapshot().context).toEqual(context),
        };
      };

      const long = modelTests(machine, { ...options, sut, sendIgnored: false, casePer });
      const short = modelTests(machine, { ...options, sut, casePer: 'transition' });
      for (const { run } of long.cases) await run();
      expect(short.uncovered).toEqual(expect.arrayContaining(long.uncovered));
      expect(long.cases.length).toBeLessThanOrEqual(short.cases.length);
    }
  });
});

describe('a timer that never fires first', () => {
  it.each(['path', 'transition', 'journey'])('is on no path with casePer: %s', async (casePer) => {
    const machine = createMachine({
      initial: 'a',
      states: {
        a: { after: { 1: 'b', 2: 'c' } },
        b: { on: { go: 'c' } },
        c: { on: { push: 'd' } },
        d: {},
      },
    });
    const tests = await record(machine, { events: typed('go', 'push'), casePer });
    expect([tests.runs.at(-1), tests.skipped, tests.uncovered]).toEqual([
      '=a after 1 ms =b go =c push =d',
      ['a: after 2 ms → c'],
      ['a: after 2 ms'],
    ]);
  });
});

describe('journeys', () => {
  const buys = ['pay', 'after 30 s', { type: 'pay' }, { type: 'done(charge)', output: 'r-1' }];

  it('come first, take results and timers by name, and are not repeated', async () => {
    const { names, runs, uncovered } = await record(
      shop,
      { events, casePer: 'journey', journeys: { buys } },
      ({ value, context }) => context.receipt ?? value,
    );
    expect([names, uncovered]).toEqual([['buys', 'journey to cart: leave → gone'], []]);
    expect(runs).toEqual([
      '=cart pay =charging after 30 s =cart pay =charging done(charge) =r-1',
      '=cart help =help back =cart pay =charging error(charge) =cart leave =gone',
    ]);
  });

  it('give a step that is only a name the first data that the state takes', async () => {
    const add = { guard: ({ event }) => event.item.count > 1, target: 'saving' };
    const onDone = { guard: ({ event }) => event.output.isSaved, target: 'saved' };
    const invoke = { id: 'save', src: fromPromise(async () => {}), onDone };
    const states = { empty: { on: { add } }, saving: { invoke }, saved: {} };
    const samples = [1, 7, 8].map((count) => ({ type: 'add', item: { count } }));
    const sent = [];
    const { cases } = modelTests(createMachine({ initial: 'empty', states }), {
      events: samples,
      guess: true,
      sendIgnored: false,
      journeys: { mine: ['add', 'done(save)'] },
      sut: () => ({ apply: (event) => void sent.push(event), check() {} }),
    });
    await cases[0].run();
    expect(sent).toMatchObject([samples[1], { output: { isSaved: expect.anything() } }]);
  });

  it('cover transitions that no sample takes, in a machine that has a parent', async () => {
    const unlock = { guard: ({ event }) => event.code === 7, actions: sendParent({ type: 'ok' }) };
    const machine = createMachine({ on: { unlock } });
    const journeys = { unlocks: [{ type: 'unlock', code: 7 }] };
    expect(await record(machine, { events: [], journeys })).toMatchObject({
      names: ['unlocks'],
      uncovered: [],
    });
  });

  it.each([
    [
      ['pay', 'help'],
      /"mine".* charging .*step 2, help.*: 'done\(charge\)', 'error\(charge\)', 'after 30 s'\.$/,
    ],
    [['done(charge)'], /"mine".* cart .*step 1, done\(charge\).*: 'leave', 'pay', 'help'\.$/],
    [['leave', 'pay'], /"mine".* gone .*step 2, pay.*: none\.$/],
    ['pay', /`journeys`/],
    [[null], /`journeys`/],
  ])('are refused with the steps %j', (mine, text) => {
    expect(() => modelTests(shop, { events, journeys: { mine }, sut: idle })).toThrow(
      refusalOf(text),
    );
  });

  it('are refused with the names of the steps that the guards allow', () => {
    const machine = createMachine(
      { after: { backoff: {} }, on: { stop: {}, never: { guard: () => false } } },
      { delays: { backoff: () => 2000 } },
    );
    const options = { events: typed('stop', 'never'), sut: idle };
    const generate = (mine) => () => modelTests(machine, { ...options, journeys: { mine } });
    expect(generate(['after 2 s'])).toThrow(refusalOf(/: 'stop', 'after backoff'\.$/));
    expect(generate(['stop', 'after backoff'])).not.toThrow();
  });

  it('are refused if another timer fires first', () => {
    const machine = createMachine({
      initial: 'a',
      states: { a: { after: { 1: 'b', 2: 'b' } }, b: {} },
    });
    for (const checkTimers of [false, true])
      expect(() =>
        modelTests(machine, { journeys: { late: ['after 2 ms'] }, checkTimers, sut: idle }),
      ).toThrow(refusalOf(/"late"/));
  });
});

describe('internal', () => {
  const camera = (asking = {}) =>
    createMachine(
      {
        id: 'camera',
        initial: 'off',
        states: {
          off: { on: { start: 'asking' } },
          asking: {
            entry: sendParent({ type: 'asked' }),
            on: { granted: 'warming', cancel: 'off', ...asking },
          },
          warming: { invoke: { src: 'warm', onDone: 'focusing' } },
          focusing: { after: { 200: 'on' } },
          on: { on: { stop: 'off' } },
        },
      },
      { actors: { warm: fromPromise(async () => {}) } },
    );
  const internal = ['granted', 'done(warm)', 'after 200 ms'];
  const options = { events: typed('start', 'cancel', 'stop'), internal };

  it.each([
    ['path', ['=off start =on', '=off start =on stop =off']],
    ['transition', ['=off start =on', '=off start =on stop =off']],
    ['journey', ['=off start =on stop =off']],
  ])('events settle before `check`, with casePer: %s', async (casePer, runs) => {
    expect(await record(camera(), { ...options, casePer })).toMatchObject({
      runs,
      uncovered: ['asking: cancel'],
      skipped: [],
    });
  });

  it('events are not sent as ignored ones, and their messages are checked afterwards', async () => {
    const calls = [];
    const sut = () => ({
      apply: ({ type }) => void calls.push(type),
      check() {},
      checkSent: (sent) => void calls.push(...sent.map(({ event }) => `>${event.type}`)),
    });
    await modelTests(camera(), { ...options, casePer: 'journey', sut }).cases[0].run();
    expect(calls.join(' ')).toBe('cancel stop start >asked start cancel stop');
  });

  it('events may be left out of a journey, or written out', async () => {
    const journeys = { short: ['start', 'stop'], long: ['start', 'granted', 'stop'] };
    const { runs } = await record(camera(), { ...options, casePer: 'journey', journeys });
    expect(runs).toEqual(['=off start =on stop =off', '=off start =on stop =off']);
  });

  it('events are guessed, and a result without a target arrives once, at the start', async () => {
    const invoke = {
      id: 'load',
      src: fromPromise(async () => {}),
      onDone: { actions: assign({ n: ({ context }) => context.n + 1 }) },
    };
    const machine = createMachine({ context: { n: 0 }, invoke, on: { look: {} } });
    const show = ({ context }) => `${context.n}`;
    const tests = await record(machine, { internal: ['done(load)'], casePer: 'journey' }, show);
    expect([tests.runs, tests.uncovered]).toEqual([['=1 look =1'], []]);
  });

  it('events keep a step that throws out of reach', () => {
    const broken = camera({ cancel: { actions: assign(({ event }) => event.no.field) } });
    expect(() => modelTests(broken, { ...options, sut: idle })).not.toThrow();
    expect(() => modelTests(broken, { ...options, internal: [], sut: idle })).toThrow('field');
  });

  it.each([
    ['a loop', camera(), [...internal, 'start', 'stop'], /loop/],
    [
      'a loop that counts',
      camera({ granted: { actions: assign({ n: ({ context }) => (context.n ?? 0) + 1 }) } }),
      internal,
      /loop.* asking: granted/,
    ],
    ['an unknown name', camera(), ['done(worm)'], /done\(worm\)/],
    ['a text in place of a list', camera(), 'granted', /`internal`/],
  ])('is refused for %s', (_, machine, names, text) => {
    const serialize = ({ n }) => Math.min(n ?? 0, 3);
    expect(() =>
      modelTests(machine, { ...options, serialize, internal: names, sut: idle }),
    ).toThrow(refusalOf(text));
  });
});

it.each([
  [{ journeys: {} }, /`journeys` needs `sut`/],
  [{ internal: ['pay'] }, /`internal` needs `sut`/],
  [{ casePer: 'journeys', sut: idle }, /`casePer`/],
])('refuses the options %j', (options, text) => {
  expect(() => modelTests(shop, options)).toThrow(refusalOf(text));
});

it('gives the model the present time', async () => {
  const nowMs = Date.now();
  const go = { guard: () => Date.now() >= nowMs };
  expect((await record(createMachine({ on: { go } }), { events: typed('go') })).uncovered).toEqual(
    [],
  );
});

describe.each(['check', 'checkSent'])('%s', (method) => {
  const runWith = (result) =>
    modelTests(shop, { events, sut: () => ({ ...idle(), [method]: () => result }) }).cases[0].run();

  it('fails the case if it returns or resolves to false', async () => {
    for (const result of [false, Promise.resolve(false)])
      await expect(runWith(result)).rejects.toThrow(`\`${method}\` returned false`);
    for (const result of [true, 0, null]) await expect(runWith(result)).resolves.toBeUndefined();
  });
});

describe('a result of an actor that makes a step throw', () => {
  const generate = (handler, field, options) => () => {
    const actions = assign({ url: ({ event }) => event[field].file.url });
    const machine = createMachine({
      initial: 'idle',
      states: {
        idle: { on: { go: 'busy' } },
        busy: { invoke: { src: 'put', [handler]: { actions } } },
      },
    }).provide({ actors: { put: fromPromise(async () => {}) } });
    modelTests(machine, { events: typed('go'), sut: idle, ...options });
  };

  it.each([
    ['onDone', 'output'],
    ['onError', 'error'],
  ])('names the options that give data to %s', (handler, field) => {
    const hint = new RegExp(`put .*\`${field}s\`.*\`guess: true\``);
    const journeys = { mine: ['go', `${handler.slice(2).toLowerCase()}(put)`] };
    expect(generate(handler, field)).toThrow(hint);
    expect(generate(handler, field, { events: [], journeys })).toThrow(hint);
    expect(generate(handler, field, { [`${field}s`]: { put: [{}] } })).toThrow(/^Cannot read/);
    expect(generate(handler, field, { guess: true })).not.toThrow();
  });
});

describe('run', () => {
  const sut = vi.fn(idle);
  const [{ run }] = modelTests(shop, { events, sut }).cases;

  it('passes its argument to `sut`', async () => {
    await run('page');
    expect(sut).toHaveBeenLastCalledWith('page');
  });

  it('declares no parameter, which Jest would take for `done`', () => {
    expect(run).toHaveLength(0);
  });

  it.extend({ page: 'page' })('is a test of a runner that has fixtures', run);
});

describe('an event that the model ignores', () => {
  const failuresWith = async (reason) => {
    const sut = () => ({
      check() {},
      apply: ({ type }) => type === 'back' && Promise.reject(reason),
    });
    const [{ run }] = modelTests(shop, { events, sut }).cases;
    return await run().catch(({ message }) => message);
  };

  it('may be rejected', async () => {
    expect(await failuresWith(new Error('409 Conflict'))).toBeUndefined();
  });

  it.each([TypeError, ReferenceError])('fails with a %o, and names sendIgnored', async (Kind) => {
    expect(await failuresWith(new Kind('no button'))).toMatch(
      /^cart must ignore back: no button[^]*sendIgnored: false/,
    );
  });
});
