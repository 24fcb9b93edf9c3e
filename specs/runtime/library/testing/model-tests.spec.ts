import { describe, expect, it, vi } from 'vitest';
import { assign, createActor, createMachine, fromPromise, setup, type StateValue } from 'xstate';
import { modelTests, type SystemUnderTest } from '../../../../runtime/library/testing/index.ts';
import { readCoverage } from '../../../../runtime/library/charts/coverage.ts';
import { scratch } from '../../../support/scratch.ts';
import { typesOf } from '../../../support/supervised.ts';

const doorMachine = setup({
  types: typesOf<{
    context: { knocks: number };
    events: { type: 'open' } | { type: 'close' } | { type: 'lock' } | { type: 'knock' };
  }>(),
}).createMachine({
  id: 'door',
  context: { knocks: 0 },
  initial: 'closed',
  on: { knock: {} },
  states: {
    closed: { on: { open: 'open', lock: 'locked' } },
    open: { on: { close: 'closed' } },
    locked: {},
  },
});

type Door = SystemUnderTest<typeof doorMachine>;

/** A door as its user would write it by hand, with the fault that is asked for. */
class HandmadeDoor implements Door {
  readonly log: string[];
  readonly #isJammed: boolean;
  #state = 'closed';

  constructor(log: string[], isJammed = false) {
    this.log = log;
    this.#isJammed = isJammed;
  }

  apply({ type }: { type: string }): void {
    this.log.push(type);
    if (type === 'open' && this.#state === 'closed') this.#state = 'open';
    if (type === 'close' && this.#state === 'open' && !this.#isJammed) this.#state = 'closed';
    if (type === 'lock' && this.#state === 'closed') this.#state = 'locked';
  }

  check({ value }: { value: StateValue }): void {
    if (value !== this.#state)
      throw new Error(`expected ${JSON.stringify(value)}, found ${this.#state}`);
  }

  dispose(): void {
    this.log.push('disposed');
  }
}

const EVENTS = [{ type: 'open' }, { type: 'close' }, { type: 'lock' }] as const;

describe('modelTests', () => {
  const log: string[] = [];
  const tests = modelTests(doorMachine, { events: EVENTS, sut: () => new HandmadeDoor(log) });

  it('creates one named case per transition', () => {
    expect(tests.cases.map(({ name }) => name)).toEqual([
      'closed: open → open',
      'closed: lock → locked',
      'open: close → closed',
    ]);
  });

  it.each(tests.cases)('passes a system that behaves like the machine: $name', ({ run }) => run());

  it('takes the shortest path in a fresh system, sends ignored events, and disposes of the system', async () => {
    log.length = 0;
    await tests.cases[2]?.run();
    expect(log).toEqual(['open', 'close', 'close', 'disposed']);
  });

  it('lists the transitions that no sample takes', () => {
    expect(tests.uncovered).toEqual(['door: knock']);
  });

  it('finds where a system differs from the machine, and still disposes of it', async () => {
    const jammed = modelTests(doorMachine, {
      events: EVENTS,
      sut: () => new HandmadeDoor(log, true),
    });
    log.length = 0;
    const outcomes = await Promise.allSettled(jammed.cases.map(({ run }) => run()));
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected']);
    await expect(jammed.cases[2]?.run()).rejects.toThrow('expected "closed", found open');
    await expect(jammed.cases[2]?.run()).rejects.toThrow(`Path to the failure:

stateDiagram-v2
  state "closed" as s0
  state "open" as s1
  [*] --> s0
  s0 --> s1 : 1 open
  s1 --> s0 : 2 close ✗
`);
    expect(log.at(-1)).toBe('disposed');
  });

  it('writes the coverage of the passing cases', async () => {
    using dir = scratch();
    const file = dir.file('coverage/door.json');
    const { cases } = modelTests(doorMachine, {
      events: EVENTS,
      sut: () => new HandmadeDoor([], true),
      coverage: { file },
    });
    await Promise.allSettled(cases.map(({ run }) => run()));
    const { machine, transitions } = await readCoverage(file);
    expect([
      machine,
      transitions.map(({ source, event, count }) => [source, event, count]),
    ]).toEqual([
      'door',
      [
        ['', 'knock', 0],
        ['closed', 'open', 1],
        ['closed', 'lock', 1],
        ['open', 'close', 0],
      ],
    ]);
  });

  it('can test an actor of the machine itself, with input', async () => {
    const counterMachine = setup({
      types: typesOf<{
        input: { from: number };
        context: { at: number };
        events: { type: 'go' };
      }>(),
    }).createMachine({
      id: 'counter',
      context: ({ input }) => ({ at: input.from }),
      initial: 'low',
      states: {
        low: { always: { guard: ({ context }) => context.at > 1, target: 'high' } },
        high: {},
      },
      on: { go: { actions: [] } },
    });
    const { cases } = modelTests(counterMachine, {
      events: [{ type: 'go' }],
      input: { from: 2 },
      sut: () => {
        const actor = createActor(counterMachine, { input: { from: 2 } }).start();
        return {
          apply: (event) => actor.send(event),
          check: ({ value }) => expect(actor.getSnapshot().value).toBe(value),
          dispose: () => void actor.stop(),
        };
      },
    });
    expect(cases.map(({ name }) => name)).toEqual(['high: go → high']);
    await cases[0]?.run();
  });
});

describe('modelTests with events that a state ignores', () => {
  const order = createMachine({
    initial: 'unpaid',
    states: {
      unpaid: { on: { pay: { guard: ({ event }) => event.cents > 0, target: 'paid' } } },
      paid: { on: { ship: 'shipped' } },
      shipped: { type: 'final' },
    },
  });
  const events = [{ type: 'pay', cents: 5 }, { type: 'pay', cents: 0 }, { type: 'ship' }];
  /** The first line of each failure of an order that also takes `fault`, and throws at anything else. */
  const failuresOf = async (fault, options = {}) => {
    const next = { 'unpaid pay5': 'paid', 'paid ship': 'shipped', [fault]: 'lost' };
    const sut = () => {
      let state = 'unpaid';
      return {
        apply: ({ type, cents = '' }) => {
          state = next[`${state} ${type}${cents}`] ?? expect.fail('409 Conflict');
        },
        check: ({ value }) => void (value === state || expect.fail(state)),
      };
    };
    const { cases } = modelTests(order, { events, sut, ...options });
    const ends = await Promise.allSettled(cases.map(({ run }) => run()));
    return ends.flatMap(({ reason }) => reason?.message.split('\n')[0] ?? []);
  };

  it.each([
    ['nothing', []],
    ['unpaid ship', ['unpaid must ignore ship: lost']],
    ['unpaid pay0', ['unpaid must ignore pay: lost']],
    ['paid pay5', ['paid must ignore pay: lost']],
    ['shipped ship', ['shipped must ignore ship: lost']],
  ])('finds a wrongly accepted event: %s', async (fault, failures) => {
    expect(await failuresOf(fault)).toEqual(failures);
  });

  it('sends them even in a state where no sample takes a transition', async () => {
    expect(await failuresOf('unpaid ship', { events: [{ type: 'ship' }] })).toHaveLength(1);
  });

  it('skips those that sendIgnored excludes', async () => {
    const some = { sendIgnored: (state) => !state.matches('paid') };
    expect(await failuresOf('paid pay5', { sendIgnored: false })).toEqual([]);
    expect(await failuresOf('paid pay5', some)).toEqual([]);
    expect(await failuresOf('unpaid ship', some)).toHaveLength(1);
  });
});

const idle = () => ({ apply() {}, check() {} });

describe('modelTests with a system under test', () => {
  const counter = createMachine({
    id: 'counter',
    context: { n: 0 },
    on: {
      add: {
        guard: ({ context, event }) => context.n + event.by <= 3 && event.by > 0,
        actions: assign({ n: ({ context, event }) => context.n + event.by }),
      },
    },
  });
  const events = [{ type: 'add', by: 1 }];

  it.each([
    [
      'cannot start',
      createMachine({ context: ({ input }) => input.context, on: { add: {} } }),
      { events },
    ],
    ['gives no case', counter, { events: [] }],
    ['is to be durable', counter, { events, durable: true }],
  ])('refuses a machine that %s', (_, machine, options) => {
    expect(() => modelTests(machine, { ...options, sut: idle })).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CHART_MODEL' }),
    );
  });

  it('starts one system for a transition that has several paths', async () => {
    let systems = 0;
    const sut = () => (systems++, idle());
    expect(modelTests(counter, { events, sut }).cases).toHaveLength(3);
    const { cases } = modelTests(counter, { events, sut, casePer: 'transition' });
    await cases[0].run();
    expect([cases.length, systems]).toEqual([1, 1]);
  });

  it('guesses the events if it is given none', () => {
    const { cases, uncovered } = modelTests(counter, { sut: idle });
    expect([cases.map(({ name }) => name), uncovered]).toEqual([['counter: add → counter'], []]);
  });

  it('distinguishes states by their history', () => {
    const on = {
      initial: 'low',
      on: { off: 'off' },
      states: { low: { on: { up: 'high' } }, high: {}, last: { type: 'history' } },
    };
    const lamp = createMachine({ initial: 'on', states: { on, off: { on: { back: 'on.last' } } } });
    const events = ['up', 'off', 'back'].map((type) => ({ type }));
    const { cases } = modelTests(lamp, { events, sut: idle });
    expect(cases.map(({ name }) => name)).toContain('off: back → on.high');
  });

  it('refuses `samples` in place of `events`, and does not guess the events instead', () => {
    const bell = createMachine({ on: { ring: {} } });
    const samples = [{ type: 'ring' }];
    expect(() => modelTests(bell, { samples })).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CHART_MODEL' }),
    );
  });

  it('has a finite graph for a machine that stores the time', () => {
    const stamp = createMachine({
      context: {},
      on: { add: { actions: assign(() => ({ at: Date.now() })) } },
    });
    let nowMs = 0;
    using _ = vi.spyOn(Date, 'now').mockImplementation(() => nowMs++);
    expect(modelTests(stamp, { events, sut: idle, statesMax: 2 }).cases).toHaveLength(2);
  });
});

describe('case names', () => {
  it('are unique, and drop parents and targets to fit a test title instead of being truncated', () => {
    const mailing = {
      entry: assign({ tries: ({ context }) => Math.min(2, context.tries + 1) }),
      invoke: { src: 'sendMail', onDone: 'waitingForTheCustomerToReadTheMail', onError: 'failed' },
    };
    const states = {
      mailing,
      failed: { after: { 500: 'mailing' } },
      waitingForTheCustomerToReadTheMail: {
        invoke: { id: 'poll', src: fromPromise(async () => 1) },
      },
    };
    const order = createMachine(
      { context: { tries: 0 }, initial: 'paid', states: { paid: { initial: 'mailing', states } } },
      { actors: { sendMail: fromPromise(async () => 1) } },
    );
    expect(modelTests(order, { events: [], sut: idle }).cases.map(({ name }) => name))
      .toMatchInlineSnapshot(`
      [
        "mailing: done(sendMail)",
        "mailing: error(sendMail) → failed",
        "waitingForTheCustomerToReadTheMail: error(poll)",
        "failed: after 500 ms → mailing",
        "mailing: done(sendMail) (2)",
        "mailing: error(sendMail) → failed (2)",
        "waitingForTheCustomerToReadTheMail: error(poll) (2)",
        "failed: after 500 ms → mailing (2)",
      ]
    `);
  });
});
