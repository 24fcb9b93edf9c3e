/** `durable: true` shares the steps of its cases, and fails none for data that it has invented. */
import { describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, raise, sendTo } from 'xstate';
import { modelTests } from '../../../../runtime/library/testing/index.ts';

const durable = (machine, options?) => modelTests(machine, { durable: true, ...options });

/** The message of each failing case, by name. All cases run at once. */
async function failuresOf(cases) {
  const failures = {};
  await Promise.all(
    cases.map(({ name, run }) => run().catch(({ message }) => (failures[name] = message))),
  );
  return failures;
}

/** Each state leads to the next one, and to a dead end. */
const chain = (depth, actionsAt, on = {}) =>
  createMachine({
    context: {},
    initial: 's0',
    on,
    states: {
      ...Object.fromEntries(
        Array.from({ length: depth }, (_, at) => [
          `s${at}`,
          { on: { next: { target: `s${at + 1}`, actions: actionsAt(at) }, quit: 'end' } },
        ]),
      ),
      [`s${depth}`]: {},
      end: {},
    },
  });

describe('the cases of `durable`', () => {
  it.each([
    ['in order', (cases) => cases],
    ['deepest first', (cases) => cases.toReversed()],
  ])('take each step once, %s', async (_, order) => {
    const steps = [];
    const { cases } = durable(
      chain(20, (at) => assign(() => (steps.push(at), {}))),
      { guess: false },
    );
    // The search takes each step, and so does the run without restores.
    expect(steps.length).toBeLessThanOrEqual(3 * 20);

    steps.length = 0;
    expect(await failuresOf(order(cases))).toEqual({});
    expect(steps).toEqual([...Array(20).keys()]);
  });

  it('fail for the step at fault, alone or together', async () => {
    const machine = chain(5, (at) => assign({ value: () => (at === 2 ? new WeakMap() : at) }));
    const failures = await failuresOf(durable(machine).cases);
    expect(Object.keys(failures)).toEqual([
      's2: next → s3',
      's3: next → s4',
      's3: quit → end',
      's4: next → s5',
      's4: quit → end',
    ]);
    expect([...new Set(Object.values(failures))]).toEqual([
      expect.stringMatching(/WeakMap[^]*3\. next → s3 ✗/),
    ]);
    expect(await failuresOf(durable(machine).cases.slice(-1))).toEqual({
      's4: quit → end': failures['s4: quit → end'],
    });
  });

  it('continue with the clock and the timers, on every branch', async () => {
    let nowMs;
    const entry = assign(() => ((nowMs = Date.now()), {}));
    const machine = createMachine({
      context: {},
      initial: 'open',
      states: {
        open: {
          after: { 100: 'over' },
          initial: 'a',
          states: { a: { after: { 60: 'b' } }, b: { after: { 30: 'c', 50: 'c' } }, c: { entry } },
        },
        over: { entry: assign({ value: () => new WeakMap() }) },
      },
    });
    const { cases, skipped } = durable(machine);
    nowMs = undefined;
    expect(Object.keys(await failuresOf(cases))).toEqual(['open: after 100 ms → over']);
    expect(nowMs).toBe(Date.UTC(2026, 0, 1, 12) + 90);
    expect(skipped).toEqual(['open.b: after 50 ms → open.c']);
  });
});

const keep = (value) => ({ target: 'b', actions: assign({ value }) });
const going = (a, b = {}, context = {}) =>
  createMachine({ context, initial: 'a', states: { a, b, c: {} } });
const own = () => new WeakMap();
const callback = ({ event }) => (event.callback(), event.callback);

describe('a value that cannot be stored', () => {
  const load = fromPromise(async () => {});

  it.each([
    ['function', { on: { go: keep(callback) } }],
    ['result of a function', { on: { go: keep(({ event }) => callback({ event: event.get() })) } }],
    ['socket', { on: { go: keep(({ event: { to } }) => (to.send(), to.close(), to)) } }],
  ])('skips the cases after an invented %s', async (_, a) => {
    const { cases, skipped } = durable(going(a, { on: { on: 'c' } }));
    expect(skipped).toEqual(['a: go → b', 'b: on → c']);
    expect(await failuresOf(cases)).toEqual({});
  });

  it('skips a case that keeps an invented error with a method', async () => {
    const onError = keep(({ event }) => (event.error.retry(), event.error));
    const { cases, skipped } = durable(going({ invoke: { src: load, onDone: 'c', onError } }), {
      errorClasses: [],
    });
    expect([skipped.length, await failuresOf(cases)]).toEqual([1, {}]);
  });

  it('skips a case in which a delayed event has an invented function', async () => {
    const actions = raise((args) => ({ type: 'later', value: callback(args) }), { delay: 5 });
    const { cases, skipped } = durable(going({ on: { go: { target: 'b', actions } } }));
    expect([await failuresOf(cases), skipped]).toEqual([{}, ['a: go → b']]);
  });

  it('leads to another path if it is invented', async () => {
    const a = { on: { go: keep(callback), wait: 'waiting' } };
    const states = { a, waiting: { on: { go: 'b' } }, b: { on: { on: 'c' } }, c: {} };
    const { skipped } = durable(createMachine({ context: {}, initial: 'a', states }));
    expect(skipped).toEqual(['a: go → b']);
  });

  it.each([
    ['beside an invented function', (args) => [callback(args), own()], 'value[1]'],
    ['after calling an invented function', (args) => (callback(args), own()), 'value'],
  ])('fails a case if the machine makes it %s', async (_, value, at) => {
    expect(await failuresOf(durable(going({ on: { go: keep(value) } })).cases)).toEqual({
      'a: go → b': expect.stringContaining(`context.${at} is an instance of WeakMap`),
    });
  });

  it('fails a case if it is a sample', async () => {
    const events = [{ type: 'go', callback() {} }];
    const { cases } = durable(going({ on: { go: keep(callback) } }), { events });
    expect(Object.keys(await failuresOf(cases))).toEqual(['a: go → b']);
  });

  it('fails a case after an invented ref in the input', async () => {
    const entry = sendTo(({ context }) => context.owner, { type: 'hello' });
    const context = ({ input }) => ({ owner: input.owner });
    const b = { entry, on: { store: keep(own) } };
    const { cases, skipped } = durable(going({ on: { go: 'b' } }, b, context));
    expect([Object.keys(await failuresOf(cases)), skipped]).toEqual([['b: store → b'], []]);
  });

  it.each([
    ['promise', load, ['a: go → b']],
    ['child machine', createMachine({}), []],
  ])('is refused in the input of a %s only if a record holds that', async (_, src, failing) => {
    const { cases } = durable(going({ on: { go: 'b' } }, { invoke: { src, input: own } }));
    expect(Object.keys(await failuresOf(cases))).toEqual(failing);
  });
});

describe('the durable actor', () => {
  it.each([
    ['random numbers', () => Math.floor(Math.random() * 4) === 1],
    ['time', () => Date.now() > Date.UTC(2026, 0, 2) && Date.now() < Date.UTC(2026, 11, 1)],
  ])('gets the %s with which the search takes a transition', async (_, guard) => {
    const { cases } = durable(going({ on: { go: { guard, ...keep(own) } } }));
    expect(Object.keys(await failuresOf(cases))).toEqual(['a: go [guard 1] → b']);
  });

  it.each([
    ['sendTo', sendTo(({ self }) => self, { type: 'on' })],
    ['self.send', assign(({ self }) => (self.send({ type: 'on' }), {}))],
  ])('is followed past a message to itself, from %s', async (_, entry) => {
    const machine = createMachine({
      context: {},
      initial: 'a',
      states: {
        a: { on: { go: 'b' } },
        b: { entry, on: { on: 'c', never: 'a' } },
        c: { on: { store: { actions: assign({ value: own }) } } },
      },
    });
    const { cases, skipped } = durable(machine);
    expect([Object.keys(await failuresOf(cases)), skipped]).toEqual([
      ['c: store'],
      ['b: never → a'],
    ]);
  });

  it('does not take a step after which it sends itself messages forever', () => {
    const again = { actions: sendTo(({ self }) => self, { type: 'again' }) };
    const { skipped } = durable(going({ on: { again } }), { guess: false });
    expect(skipped).toEqual(['a: again']);
  });
});
