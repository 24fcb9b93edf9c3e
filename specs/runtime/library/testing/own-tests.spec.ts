import { randomUUID } from 'node:crypto';
import { describe, expect, it, vi } from 'vitest';
import {
  assign,
  createMachine,
  enqueueActions,
  fromPromise,
  raise,
  sendTo,
  setup,
  stopChild,
} from 'xstate';
import { chatRoomMachine } from '../../../examples/machines/chat-room.machine.ts';
import { modelTests, testMachine } from '../../../../runtime/library/testing/index.ts';

const actors = { load: fromPromise(() => expect.fail('An effect ran.')) };

/** A machine that goes from `a` to `b`, on `go`. */
const going = (go, context = {}, b = {}) =>
  createMachine({ id: 'm', context, initial: 'a', states: { a: { on: { go } }, b } }, { actors });

/** The message of each failing case, by name. */
async function failuresOf(machine, options?) {
  const failures = {};
  for (const { name, run } of modelTests(machine, options).cases)
    await run().catch((error) => (failures[name] = error.message));
  return failures;
}

describe('modelTests without a system under test', () => {
  const signUp = createMachine(
    {
      id: 'signUp',
      context: ({ input }) => ({ plan: input.account.plan, name: '', tags: [] }),
      initial: 'form',
      states: {
        form: {
          on: {
            submit: {
              guard: ({ event }) => event.user.age >= 18 && event.user.name.trim().length > 2,
              target: 'saving',
              actions: assign({ tags: ({ event }) => event.tags.map((tag) => tag.label) }),
            },
          },
        },
        saving: {
          invoke: {
            src: 'load',
            onDone: [
              { guard: ({ event }) => event.output.status === 'ok', target: 'saved' },
              'form',
            ],
            onError: { guard: ({ event }) => event.error.code === 409, target: 'form' },
          },
          after: { 5_000: 'form' },
        },
        saved: { always: { guard: ({ context }) => context.plan === 'pro', target: 'billed' } },
        billed: {},
      },
    },
    { actors },
  );

  it('guesses input, events, outputs and errors, and names one case per transition', async () => {
    const { cases, uncovered } = modelTests(signUp);
    expect(cases.map(({ name }) => name)).toEqual([
      'starts',
      'form: submit [guard 1] → saving',
      'saving: done(load) [guard 1] → saved',
      'saving: done(load) → form',
      'saving: error(load) [guard 1] → form',
      'saving: after 5 s → form',
      'saved: always [guard 1] → billed',
    ]);
    expect(uncovered).toEqual([]);
    expect(await failuresOf(signUp, { durable: true })).toEqual({});
  });

  it('uses the supplied data, and explains each uncovered transition', () => {
    const { whyUncovered } = modelTests(signUp, { outputs: { load: [{ status: 'no' }] } });
    expect(whyUncovered).toEqual({
      'saving: done(load)': expect.stringMatching(/status === .ok.` was never true.*`outputs`/),
      'saved: always': expect.stringContaining('saved was never entered'),
    });
  });

  it.each([
    ['an email address', ({ event }) => /^\S+@\S+\.\w+$/.test(event.email)],
    [
      'a value besides the literals',
      ({ event }) => event.a !== 'x' && event.a !== 'y' && event.b.c,
    ],
    ['an id from the context', ({ context, event }) => context.ids.includes(event.id)],
    ['a missing value', ({ event }) => event.value === undefined],
    ['a random number', () => Math.random() < 0.2],
    ['a later time', () => Date.now() > Date.UTC(2026, 1)],
  ])('finds %s for a guard', (_, guard) => {
    expect(modelTests(going({ guard, target: 'b' }, { ids: ['k7'] })).uncovered).toEqual([]);
  });

  it('fills in a long form, and carries its fields to a guard in a later state', () => {
    const names = ['name', 'street', 'city', 'zip', 'phone', 'card', 'coupon', 'note'];
    const setter = (name) => [name, { actions: assign({ [name]: ({ event }) => event.value }) }];
    const guard = ({ context: { name, street, city, zip, phone, card } }) =>
      name && street && city && zip && phone && card;
    const machine = createMachine({
      context: Object.fromEntries(names.map((name) => [name, ''])),
      initial: 'form',
      states: {
        form: { on: { ...Object.fromEntries(names.map(setter)), next: 'review' } },
        review: { on: { order: { guard, target: 'ordered' } } },
        ordered: {},
      },
    });
    expect(modelTests(machine).uncovered).toEqual([]);
  });

  it('tries both results of a guard that is not implemented', () => {
    const isOpen = () => {
      throw new Error('Not implemented');
    };
    const machine = going([{ guard: 'isOpen', target: 'b' }, 'a']).provide({ guards: { isOpen } });
    expect(modelTests(machine).uncovered).toEqual([]);
  });

  it('shows a shortest path, marks guessed values, and explains how to replace them', async () => {
    const till = createMachine({
      context: { cents: 0 },
      initial: 'shut',
      states: {
        shut: { on: { open: 'open' } },
        open: {
          on: {
            refund: {
              actions: assign(({ context, event }) => ({ cents: context.cents - event.cents })),
            },
          },
        },
      },
    });
    const always = { 'no debt': ({ context }) => context.cents > -1 };
    expect(await failuresOf(till, { always, events: [{ type: 'open', by: 'ann' }] })).toEqual({
      'open: refund': `The invariant "no debt" is false.

Path to the failure:
  0. start → shut
  1. open { by: 'ann' } → open
  2. refund { cents: 1 } (guessed) → open ✗

Context after the last step: { cents: -1 }

If a guessed value cannot occur, replace it in these options:
  events: [{ type: 'refund', cents: 1 }]`,
    });
  });

  const storing = (value, context = {}) => going({ actions: assign({ value }) }, context);
  const loading = (invoke) => going('b', {}, { invoke: { src: 'load', ...invoke } });

  it.each([
    [
      'an exception',
      storing(({ context, event }) => event.id + context.user.id, { user: null }),
      'a: go',
      /of null/,
    ],
    [
      'an exception for an empty list',
      storing(({ event }) => event.items[0].id),
      'a: go',
      /items: \[\] \} \(guessed/,
    ],
    [
      'an exception above a limit',
      storing(({ event }) => event.n > 50 && expect.fail('big')),
      'a: go',
      /n: 51/,
    ],
    [
      'a guard that throws',
      going({ guard: ({ context }) => context.no.such }),
      'a: go [guard 1]',
      /such/,
    ],
    [
      'NaN',
      storing(({ context, event }) => [{ sum: context.none + event.n }]),
      'a: go',
      /context.value.0.sum is NaN/,
    ],
    ['an endless step', going({ actions: raise({ type: 'go' }) }), 'a: go', /never ends/],
    [
      'a function that is endless for a value that is guessed after many steps',
      storing(({ context, event }) => {
        while (event.mode === 'on');
        return (context.value ?? 0) + 1;
      }),
      'a: go',
      /still running/,
    ],
    ['a missing browser global', storing(() => document.title), 'a: go', /not defined[^]*jsdom/],
    ['a shadowed transition', going(['b', { target: 'a' }]), 'a: go → a', /always wins/],
    [
      'a state that nothing leads to',
      going('a', {}, { on: { back: 'a' } }),
      'b: back → a',
      /no path leads/,
    ],
    ['a promise without onDone', loading({ onError: 'a' }), 'a: go → b', /stuck in b/],
    [
      'a result that no guard accepts',
      loading({ onDone: { guard: ({ event }) => event.output.status === 'ok', target: 'a' } }),
      'b: done(load) [guard 1] → a',
      /stuck in b/,
    ],
    [
      'a machine that cannot start',
      going('b', () => expect.fail('no config')),
      'starts',
      /cannot start: no config/,
    ],
    [
      'a machine that takes no transition',
      going({ guard: () => false }),
      'starts',
      /nothing was tested/,
    ],
  ])('finds %s', async (_, machine, name, message) => {
    expect(await failuresOf(machine)).toEqual({ [name]: expect.stringMatching(message) });
  });

  it.each([
    ['a URL', storing(({ event }) => new URL(event.link).host)],
    ['a bigint', storing(({ event }) => event.amount * 2n)],
    ['an actor ref', going({ actions: sendTo(({ event }) => event.sender, { type: 'hi' }) })],
    ['a callback', storing(({ event }) => event.api.read().rows.length)],
    [
      'the same id in every step',
      going(
        { actions: assign(({ context, self }) => (context.id === self.id ? {} : null.id)) },
        ({ self }) => ({ id: self.id }),
      ),
    ],
    ['its own snapshot', storing(({ self }) => self.getSnapshot().context.n, { n: 1 })],
  ])('raises no false alarm for a step that needs %s', async (_, machine) => {
    expect([await failuresOf(machine), modelTests(machine).uncovered]).toEqual([{}, []]);
  });

  const sent = ({ event }) => event.value;
  const kept = ({ context }) => context.value;
  const keeping = (b, value = sent) => going({ target: 'b', actions: assign({ value }) }, {}, b);
  const waiting = (wait) =>
    keeping({ after: { wait: 'a' }, on: { back: 'a' } }).provide({ delays: { wait } });
  const hi = { type: 'hi' };

  it.each([
    ['a reply to a ref in the event', going({ actions: sendTo(sent, hi) })],
    ['a stored ref', keeping({ on: { ping: { actions: sendTo(kept, hi) } } })],
    [
      'a ref in the input',
      going({ actions: sendTo(kept, hi) }, ({ input }) => ({ value: input.parent })),
    ],
    ['the id of a child', going({ actions: stopChild(sent) })],
    ['a delay', waiting(kept)],
    ['a deadline in the past', waiting(({ context }) => context.value - Date.now())],
    [
      'an enqueued function',
      keeping({ entry: enqueueActions(({ enqueue }) => enqueue(() => expect.fail('It ran.'))) }),
    ],
    ["the manual's chat room", chatRoomMachine],
  ])('runs %s as a durable actor', async (_, machine) => {
    const { cases, uncovered, skipped } = modelTests(machine, { durable: true });
    for (const { run } of cases) await run();
    expect([uncovered, skipped]).toEqual([[], []]);
  });

  it("lists the durable cases that need a child's snapshot as skipped", () => {
    const guard = ({ context }) => context.value.getSnapshot().context.isReady;
    const child = createMachine({ context: { isReady: true } });
    const machine = keeping({ on: { ask: { guard } } }, ({ spawn }) => spawn('child')).provide({
      actors: { child },
    });
    expect(modelTests(machine, { durable: true }).skipped).toEqual(['b: ask [guard 1]']);
  });

  it('does not count the transitions of a child machine', () => {
    const child = createMachine({ initial: 'b', states: { b: { always: 'c' }, c: {} } });
    const machine = going(
      'b',
      {},
      { invoke: { src: child }, always: { guard: () => false, target: 'a' } },
    );
    expect(modelTests(machine).uncovered).toEqual(['b: always']);
    expect(testMachine(machine).uncovered).toEqual(['b: always']);
  });

  it.each([
    ['no onError', loading({ onDone: 'a' }), ['b: error(load)']],
    ['an onError', loading({ onDone: 'a', onError: 'a' }), []],
    [
      'a guard that refuses',
      loading({ onDone: 'a', onError: { guard: () => false } }),
      ['b: error(load)'],
    ],
    ['a spawned promise', keeping({}, ({ spawn }) => spawn('load')), ['m: error(load)']],
  ])('names the unhandled rejections of a machine with %s', (_, machine, names) => {
    expect(modelTests(machine).unhandledRejections).toEqual(names);
    expect(testMachine(machine).unhandledRejections).toEqual(names);
  });

  it('completes a timer or a promise once each time that it starts', async () => {
    const count = (name) => ({ actions: assign(({ context }) => ({ [name]: context[name] + 1 })) });
    const b = {
      entry: assign({ timers: 0, results: 0 }),
      invoke: { src: 'load', onDone: count('results') },
      after: { 5: count('timers') },
      on: {
        again: {
          target: 'b',
          reenter: true,
          guard: ({ context }) => context.timers * context.results,
          actions: assign({ isAgain: true }),
        },
      },
    };
    const once = ({ context }) => !(context.timers > 1 || context.results > 1);
    const notAgain = ({ context }) => !(context.isAgain && context.timers && context.results);
    expect(await failuresOf(going('b', {}, b), { always: { once } })).toEqual({});
    expect(await failuresOf(going('b', {}, b), { always: { notAgain } })).not.toEqual({});
  });

  it('keeps states apart if the machine changes its context in place', async () => {
    const context = { items: [] };
    const actions = assign(({ context }) => (context.items.push(1), context));
    const machine = going(
      [
        { guard: ({ event }) => event.isFirst, target: 'b', actions },
        { target: 'b', actions },
      ],
      context,
    );
    const always = { 'at most one': ({ context }) => context.items.length <= 1 };
    expect([await failuresOf(machine, { always }), context]).toEqual([{}, { items: [] }]);
  });

  it('keeps states apart if the machine changes an instance or a date in place', async () => {
    class Cart {
      items = [];
      add() {
        this.items.push(1);
      }
    }
    class Vault {
      uses = 0;
      #code = 7;
      open() {
        return (this.uses++, this.#code);
      }
    }
    const constant = new Cart();
    const context = { cart: new Cart(), day: new Date(0), vault: new Vault(), constant };
    const actions = assign(({ context: { cart, day, vault } }) => {
      cart.add();
      day.setTime(day.getTime() + vault.open());
      return {};
    });
    const add = { target: 'b', actions };
    const machine = createMachine({
      context,
      initial: 'a',
      states: { a: { on: { add, skip: 'c' } }, b: { on: { look: 'd' } }, c: {}, d: {} },
    });
    const isRight = ({ value, context: now }) => {
      const count = 'bd'.includes(value) ? 1 : 0;
      expect([now.cart.items.length, +now.day, now.vault.open()]).toEqual([count, count * 7, 7]);
      return now.cart instanceof Cart && now.constant === constant;
    };
    expect(await failuresOf(machine, { always: { isRight } })).toEqual({});
    expect([context.cart.items, +context.day]).toEqual([[], 0]);
  });

  it('tests a machine whose context has a getter that throws', async () => {
    const settings = {
      uses: 0,
      get url() {
        throw new Error('Not ready.');
      },
    };
    const actions = assign({ count: ({ context }) => ++context.settings.uses });
    const guard = ({ context, event }) => event.limit > context.settings.uses + 5;
    const machine = going({ guard, target: 'b', actions }, { settings, count: 0 });
    const always = { once: ({ context }) => context.count <= 1 };
    expect([await failuresOf(machine, { always }), settings.uses]).toEqual([{}, 0]);
    expect(() => settings.url).toThrow('Not ready.');
  });

  it('is deterministic even if the machine reads the time and random numbers', async () => {
    const real = [Date, Math.random, crypto.randomUUID, randomUUID];
    const machine = storing(() => [
      Date.now(),
      new Date(),
      Math.random(),
      crypto.randomUUID(),
      randomUUID(),
    ]);
    const always = { empty: ({ context }) => !context.value };
    const first = await failuresOf(machine, { always });
    expect(first['a: go']).toContain('2026-01-01T12:00:00.000Z');
    expect(await failuresOf(machine, { always })).toEqual(first);
    expect([Date, Math.random, crypto.randomUUID, randomUUID]).toEqual(real);
  });

  it('freezes the clock at the current time if a sample contains a timestamp', () => {
    const machine = going({
      guard: ({ event }) => Math.abs(event.at - Date.now()) < 6e5,
      target: 'b',
    });
    expect(modelTests(machine, { events: [{ type: 'go', at: Date.now() }] }).uncovered).toEqual([]);
  });

  it('finds a context that a durable actor cannot store', async () => {
    const machine = storing(() => () => 1);
    expect(await failuresOf(machine)).toEqual({});
    expect(await failuresOf(machine, { durable: true })).toEqual({
      'a: go': expect.stringMatching(/durable actor crashes.*function[^]*1\. go.*✗/),
    });
  });

  const seller = ({ system }) => system.get('shop/seller/7');
  it.each([
    ['sendTo', sendTo(seller, { type: 'go' })],
    ['enqueue.sendTo', enqueueActions((args) => args.enqueue.sendTo(seller(args), { type: 'go' }))],
  ])('does not return a message from %s for a missing actor to its sender', async (_, send) => {
    const onGo = vi.fn(() => ({}));
    const machine = going(
      { target: 'b', actions: send },
      {},
      { on: { go: { actions: assign(onGo) } } },
    );
    const { cases } = modelTests(machine, { durable: true });
    onGo.mockClear();
    await cases.find(({ name }) => name === 'a: go → b').run();
    expect(onGo).not.toHaveBeenCalled();
  });

  it('finds a context that a restore would change', async () => {
    let reads = 0;
    const machine = storing(() => ({
      get reads() {
        return ++reads;
      },
    }));
    expect(await failuresOf(machine)).toEqual({});
    expect(await failuresOf(machine, { durable: true })).toEqual({
      'a: go': expect.stringMatching(/the getter reads[^]*1\. go.*✗/),
    });
  });

  it('restores a durable actor after every step', async () => {
    const onResume = vi.fn(() => ({}));
    const machine = setup({}).createMachine({
      initial: 'a',
      on: { 'mesh.resume': { actions: assign(onResume) } },
      states: { a: { on: { go: 'b' } }, b: { after: { 1_000: 'c' } }, c: {} },
    });
    const { cases } = modelTests(machine, { durable: true, guess: false });
    onResume.mockClear();
    await cases.find(({ name }) => name === 'a: go → b').run();
    expect(onResume.mock.calls.length).toBeGreaterThanOrEqual(2);
  });

  it('lists the cases that a timer prevents from running in a tree', () => {
    const machine = going('b', {}, { after: { 10: 'a', 20: 'a' } });
    expect(modelTests(machine, { durable: true }).skipped).toEqual(['b: after 20 ms → a']);
  });

  it('shares its model with testMachine', () => {
    const model = {
      events: [{ type: 'go', n: 7 }],
      always: { small: ({ context }) => !(context.value > 5) },
    };
    const machine = storing(({ event }) => event.n);
    for (const guess of [false, true])
      expect(testMachine(machine, { ...model, guess }).failures).toMatchObject([
        { state: 'a', event: 'go', message: expect.stringContaining('"small" is false') },
      ]);
  });
});
