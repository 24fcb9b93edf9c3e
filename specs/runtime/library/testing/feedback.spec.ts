import { readFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { and, assertEvent, assign, createMachine, emit, fromPromise, sendTo } from 'xstate';
import { z } from 'zod';
import { modelTests } from '../../../../runtime/library/testing/index.ts';
import { scratch } from '../../../support/scratch.ts';

afterEach(() => vi.unstubAllEnvs());

/** A machine that goes from `a` to `b`, on `go`. */
const going = (go, context = {}, b = {}, on = {}) =>
  createMachine({ id: 'm', context, initial: 'a', states: { a: { on: { ...on, go } }, b } });
const guarded = (guard, context?, on?) => going({ guard, target: 'b' }, context, {}, on);
const storing = (value, context?, b?) =>
  going({ target: 'b', actions: assign({ value }) }, context, b);

async function resultOf(machine, options?) {
  const { cases, whyUncovered } = modelTests(machine, options);
  const failures = [];
  for (const { run } of cases) await run().catch(({ message }) => failures.push(message));
  return { failures, uncovered: Object.keys(whyUncovered), whyUncovered };
}
const GREEN = { failures: [], uncovered: [] };

const fail = (message) => {
  throw new Error(message);
};
const Status = { Paid: 'paid', Open: 'open' };
const ROLES = new Set(['editor']);
const NONE = Symbol('none');
const LIMIT = 4_711;
class Declined extends Error {}
const isAdult = (person) => person.age >= 18 && person.country === 'NO';
const order = z.object({
  id: z.string(),
  count: z.number().min(3),
  kind: z.enum(['book', 'film']),
});

describe('feedback', () => {
  it.each([
    ['a member of an enumeration', ({ event }) => event.a === Status.Paid],
    ['an item of a set', ({ event }) => ROLES.has(event.a)],
    ['a symbol', ({ event }) => event.a === NONE],
    ['a limit in a closure', ({ event }) => event.a > LIMIT && event.a <= LIMIT + 1],
    ['the constants of a helper', ({ event }) => isAdult(event.a)],
    ['a class', ({ event }) => event.a instanceof Declined && event.a.code === 402],
    ['a callback', ({ event }) => event.a.match({ ok: () => false, failed: () => true }) === true],
    ['the length of a list', ({ event }) => event.a.filter(Boolean).length === 5],
    ['an index', ({ context, event }) => context.seats[event.a] === 'free'],
    [
      'a field behind a check of its type',
      ({ event }) => typeof event.a === 'string' && event.b.c > 7,
    ],
    ['values that it reads all at once', ({ event: { a, b } }) => a === 'x' && b === 'y'],
    ['a combination of guards', and([({ event }) => !event.a, ({ event }) => event.b === 3])],
  ])('finds %s', async (_, guard) => {
    const seats = ['sold', 'sold', 'sold', 'sold', 'sold', 'free'];
    expect(await resultOf(guarded(guard, { seats }))).toMatchObject(GREEN);
  });

  it('satisfies a validator that checks all fields before it decides', async () => {
    const errorsIn = ({ email, password, age }) =>
      [!/^\S+@\S+$/.test(email), password.length < 12, age < 18].filter(Boolean);
    expect(await resultOf(guarded(({ event }) => errorsIn(event.a).length === 0))).toMatchObject(
      GREEN,
    );
  });

  it('writes only the fields that a spread item needs, and no step with a missing item', async () => {
    using folder = scratch();
    vi.stubEnv('CI', '').stubEnv('UPDATE_SNAPSHOTS', '1');
    const file = folder.file('m.behaviour');
    const sum = (items) => items.reduce((total, item) => total + item.price * item.count, 0);
    const machine = going(
      { target: 'b', actions: assign({ items: ({ event }) => [{ ...event.item, count: 1 }] }) },
      { items: [], total: 0 },
      { on: { pay: { actions: assign({ total: ({ context }) => sum(context.items) }) } } },
    );
    const always = { priced: ({ context }) => context.items.every(({ price }) => price >= 0) };

    expect(await resultOf(machine, { always, snapshot: { file } })).toMatchObject(GREEN);
    const events = readFileSync(file, 'utf8').match(/(?<=on go).*/g);
    expect(new Set(events.map((text) => text.replace(/\d+/, 'N')))).toEqual(
      new Set([' with { item: { price: N } }']),
    );
  });

  it('changes the earlier event from which a value in the context was computed', async () => {
    const add = { target: 'b', actions: assign({ total: ({ event }) => event.a * 2 }) };
    const b = { on: { pay: { guard: ({ context }) => context.total > 5_000 } } };
    expect(await resultOf(going(add, { total: 0 }, b))).toMatchObject(GREEN);
  });

  it('follows a counter to its limit, although a list multiplies the states', async () => {
    const on = {
      count: { actions: assign({ n: ({ context }) => context.n + 1 }) },
      add: { actions: assign({ all: ({ context, event }) => [...context.all, event.a] }) },
    };
    const machine = guarded(({ context }) => context.n === 40, { n: 0, all: [] }, on);
    expect(await resultOf(machine)).toMatchObject(GREEN);
  });

  it('invents the same data whatever the fields are called', () => {
    const sentFor = (key) => {
      const sent = [];
      const machine = storing(({ event }) => (event[key].length > 0 ? 1 : 2));
      const sut = () => ({ apply: (event) => void sent.push(typeof event[key]), check() {} });
      const { cases } = modelTests(machine, { sut, casePer: 'path', sendIgnored: false });
      return Promise.all(cases.map(({ run }) => run())).then(() => sent);
    };
    return Promise.all(['items', 'isOpen', 'userId', 'q'].map(sentFor)).then(([first, ...rest]) => {
      expect(first).toContain('string');
      expect(rest).toEqual([first, first, first]);
    });
  });

  it.each([
    ['a number', 0],
    ['a boolean', false],
    ['a date', new Date(0)],
    ['an object', { size: 1, tags: ['a'] }],
  ])('starts with the type that the initial context has: %s', async (_, value) => {
    const typeOf = (one) => (one?.size === undefined ? one?.constructor : typeof one.size);
    const always = { 'keeps its type': ({ context }) => typeOf(context.value) === typeOf(value) };
    const machine = storing(({ event }) => event.a, { value });
    expect(await resultOf(machine, { always })).toMatchObject(GREEN);
  });
});

describe('a failure with invented data', () => {
  const reading = (read) => ({ on: { use: { actions: assign({ read }) } } });
  const name = ({ context }) => context.value.name;
  const items = [{ id: 'k7', name: 'pen' }];
  const find = ({ context, event }) => context.items.find(({ id }) => id === event.a);

  it.each([
    ['text that should be a number', storing(({ event }) => parseInt(event.a))],
    [
      'a number outside a range',
      storing(({ event }) => Temporal.PlainDate.from({ year: 2026, month: +event.a, day: 1 })),
    ],
    [
      'a list whose length a guard reads first',
      storing(
        ({ event }) => event.a,
        {},
        {
          on: {
            use: [{ guard: ({ context }) => context.value.length === 1 }, {}].map((one) => ({
              ...one,
              actions: assign(({ context }) => ({
                ...context,
                value: context.value.filter(Boolean),
              })),
            })),
          },
        },
      ),
    ],
    ['a schema', storing(({ event }) => order.parse(event.a))],
    ['several big integers', storing(({ event }) => (event.a + event.b) * 10n)],
    [
      'a tuple',
      storing(
        ({
          event: {
            a: [x, y, height],
          },
        }) => x + y * height,
      ),
    ],
    ['an id that matches no item', storing((args) => find(args).name, { items })],
    ['such an id in an earlier step', storing(find, { items }, reading(name))],
    ['a key that a table lacks', storing(({ event }) => ({ s: { n: 1 } })[event.a].n)],
    [
      'a value outside a union',
      storing(({ event }) => ({ on: 1, off: 2 })[event.a] ?? fail(`No ${event.a}.`)),
    ],
    [
      'the other member of a union',
      going([
        { guard: ({ event }) => event.tag === 'ok', target: 'b' },
        { actions: assign(({ event }) => (event.tag === 'error' ? {} : fail('Unreachable.'))) },
      ]),
    ],
    [
      'a field that the input spreads',
      going({ actions: assign({ n: name }) }, ({ input }) => ({ ...input })),
    ],
    [
      'a default that the input replaces',
      storing(
        ({ context }) => context.api.load(),
        ({ input }) => ({ api: {}, ...input }),
      ),
    ],
    [
      'a field that an event spreads',
      going(
        { target: 'b', actions: assign(({ event }) => ({ ...event.saved })) },
        { value: null },
        { entry: emit(({ context }) => (context.value ? { type: 'ok' } : fail('No value.'))) },
      ),
    ],
    [
      'a field of a local copy',
      storing(({ event }) => [{ ...event.a }].map((copy) => copy.origin.x + 1)),
    ],
    [
      'null that a guard elsewhere provides for',
      storing(
        ({ event }) => event.a,
        { value: { name: 'a' } },
        {
          on: { ...reading(name).on, check: [{ guard: ({ context }) => !context.value }, {}] },
        },
      ),
    ],
    [
      'a ref that the start uses',
      createMachine({
        context: ({ input }) => ({ owner: input.owner }),
        entry: sendTo(({ context }) => context.owner, { type: 'hi' }),
        on: { go: {} },
      }),
    ],
  ])('is repaired if it is due to %s', async (_, machine) => {
    expect(await resultOf(machine)).toMatchObject(GREEN);
  });

  it('names the sample that it needs if it cannot be repaired', async () => {
    const parse = assign(({ event }) => (/^NO\d{13}$/.test(event.a) ? {} : fail('Not an IBAN.')));
    const { failures, whyUncovered } = await resultOf(
      going('b', {}, { on: { pay: { actions: parse } } }),
    );
    expect(failures).toEqual([]);
    expect(whyUncovered).toEqual({ 'b: pay': expect.stringMatching(/Not an IBAN.*`events`/) });
  });

  it('does not take the error of an actor for its own', async () => {
    const guard = ({ event }) => event.error.message?.length > 3 && event.error.message !== 'x';
    const invoke = {
      src: fromPromise(async () => {}),
      onDone: 'a',
      onError: { guard, target: 'a' },
    };
    expect(await resultOf(going('b', {}, { invoke }))).toMatchObject(GREEN);
  });

  it.each([
    ['after it has read text', storing(({ event }) => event.a.trim() && fail('Bug.')), 'Bug.'],
    [
      'on one member of a union',
      storing(({ event }) => (event.a === 'x' ? 1 : event.a === 'y' ? fail('Bug.') : 3)),
      'Bug.',
    ],
    [
      'behind a class',
      going([
        { guard: ({ event }) => event.a instanceof Declined, actions: assign(() => fail('Bug.')) },
        'b',
      ]),
      'Bug.',
    ],
    [
      'on a wrong method',
      storing(({ context, event }) => context.tags.push(event.a), { tags: new Set() }),
      'not a function',
    ],
    [
      'on frozen data',
      storing(({ context, event }) => context.all.push(`${event.a}`), { all: Object.freeze([]) }),
      'not extensible',
    ],
    [
      'on null, after it has looked up an actor',
      storing(({ context, system }) => system.get('log') ?? context.user.name, { user: null }),
      "reading 'name'",
    ],
    [
      'in a guard that is asked only for null',
      going([
        { guard: ({ event }) => event.a !== null, target: 'b' },
        { guard: () => fail('Bug.') },
      ]),
      'Bug.',
    ],
    [
      'after it has read two unions',
      storing(
        ({ event }) =>
          [event.a, event.b].map((one) => (one === 'x' ? 'p' : one === 'y' ? 'q' : 'r')) &&
          fail('Bug.'),
      ),
      'Bug.',
    ],
    ['on the wrong event', storing(({ event }) => assertEvent(event, 'other')), 'Expected event'],
    [
      'on null that it has read before other values',
      storing(({ context: { user }, event }) => event.a + user.name, { user: null }),
      "reading 'name'",
    ],
    ['on a division by zero', storing(({ event }) => (event.a - event.a) / event.b), 'NaN'],
    [
      'on null, although the input is spread',
      storing(
        ({ context }) => context.user.name,
        ({ input }) => ({ ...input, user: null }),
      ),
      "reading 'name'",
    ],
  ])('is the machine’s own if it fails %s', async (_, machine, text) => {
    expect((await resultOf(machine)).failures).toEqual([expect.stringContaining(text)]);
  });

  it.each([Array.isArray, Number.isInteger])(
    'gets the type that an invariant asks for: %o',
    async (isRight) => {
      const always = { typed: (state) => !state.matches('b') || isRight(state.context.value) };
      const machine = storing(({ event }) => event.a, { value: null });
      expect(await resultOf(machine, { always })).toMatchObject(GREEN);
    },
  );

  it.each([(holds) => holds, async (holds) => holds])(
    'counts on a branch for null: %#',
    async (say) => {
      const always = { 'never b': (state) => say(!state.matches('b')) };
      const machine = going([{ guard: ({ event }) => event.a === null, target: 'b' }, {}]);
      expect((await resultOf(machine, { always })).failures).toEqual([
        expect.stringContaining('never b'),
      ]);
    },
  );

  it('is not excused by data that happens to keep an invariant', async () => {
    const always = {
      'only for admins': (state) => !state.matches('b') || state.context.value === 'admin',
    };
    const { failures } = await resultOf(
      storing(({ event }) => event.a),
      { always },
    );
    expect(failures).toEqual([expect.stringContaining('only for admins')]);
  });
});

describe('a constant that the code does not spell out', () => {
  it.each([['hunter2-x9'], [73_914]])('is in no file and no message: %s', async (secret) => {
    using folder = scratch();
    vi.stubEnv('CI', '').stubEnv('UPDATE_SNAPSHOTS', '1');
    const file = folder.file('m.behaviour');
    const go = {
      guard: ({ event }) => (typeof secret === 'number' ? Number(event.a) : event.a) === secret,
      target: 'b',
      actions: assign({ given: ({ event }) => String(event.a).toUpperCase() }),
    };
    const use = { actions: assign(({ context }) => fail(`Bug with ${context.given}.`)) };
    const b = {
      on: { use, crash: { actions: assign(({ context }) => context.none.field) }, back: 'a' },
    };

    const result = await resultOf(going(go, {}, b), { snapshot: { file } });
    expect(result.uncovered).not.toContain('a: go');
    expect(result.failures).toContainEqual(expect.stringContaining('may be a secret'));
    expect(JSON.stringify(result) + readFileSync(file, 'utf8')).not.toMatch(
      new RegExp(secret, 'i'),
    );
  });

  it('leaves the constants in the text where the runtime has no inspector', async () => {
    using _ = vi.spyOn(process, 'getBuiltinModule').mockReturnValue(undefined);
    const go = [({ event }) => event.a === 'x', ({ event }) => event.b === Status.Open];
    const results = await Promise.all(go.map((guard) => resultOf(guarded(guard))));
    expect(results.map(({ uncovered }) => uncovered)).toEqual([[], ['a: go']]);
  });
});
