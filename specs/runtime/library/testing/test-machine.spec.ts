import { assign, createMachine, fromTransition, raise, sendParent, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { exploreMachine, testMachine } from '../../../../runtime/library/testing/index.ts';

/** Its counter has no end, and one of its guards reads what a bare event does not have. */
const tillMachine = setup({
  types: {} as { context: { sold: number } },
  guards: {
    isDear: ({ event }) => (event as unknown as { price: { cents: number } }).price.cents > 100,
  },
}).createMachine({
  id: 'till',
  context: { sold: 0 },
  initial: 'shut',
  states: {
    shut: { on: { open: 'ready' } },
    ready: {
      on: {
        sell: [
          { guard: 'isDear', target: 'asking' },
          { actions: assign({ sold: ({ context }) => context.sold + 1 }) },
        ],
        shut: 'shut',
      },
    },
    asking: { entry: raise({ type: 'settled' }), on: { settled: 'passing' } },
    passing: { always: 'ready' },
    broken: {},
  },
});

const model = {
  samples: [
    { type: 'open' },
    { type: 'shut' },
    { type: 'sell', price: { cents: 5 } },
    { type: 'sell', price: { cents: 500 } },
  ],
  serialize: () => null,
};

describe('testMachine', () => {
  it('counts each transition, including raised and eventless ones', () => {
    const { steps, uncovered, failures, coverage } = testMachine(tillMachine, model);
    expect([steps, uncovered, failures]).toEqual([4, [], []]);
    expect(
      coverage.transitions.map(({ source, event, index, count }) => [source, event, index, count]),
    ).toEqual([
      ['shut', 'open', 0, 1],
      ['ready', 'sell', 0, 1],
      ['ready', 'sell', 1, 1],
      ['ready', 'shut', 0, 1],
      ['asking', 'settled', 0, 1],
      ['passing', '', 0, 1],
    ]);
  });

  it('continues after a step throws, and shows the path to that step', () => {
    const { failures, uncovered } = testMachine(tillMachine, { serialize: () => null });
    expect(uncovered).toEqual(['ready: sell', 'asking: settled', 'passing: always']);
    expect(failures).toMatchObject([
      {
        state: 'ready',
        event: 'sell',
        message: expect.stringContaining('isDear'),
        mermaid: expect.stringContaining('s0 --> s1 : 1 open\n  s1 --> s1 : 2 sell ✗'),
      },
    ]);
  });

  it(
    'stops early on an unbounded counter, and reports each failure once',
    { tags: ['slow'] },
    () => {
      const tested = testMachine(tillMachine, { samples: [...model.samples, { type: 'sell' }] });
      expect(tested).toMatchObject({ isComplete: false, uncovered: [] });
      expect(tested.failures).toHaveLength(1);
    },
  );

  it(
    'finds a guard that is 30 steps away while a list multiplies the states',
    { tags: ['slow'] },
    () => {
      const cart = createMachine({
        context: { items: [], tries: 0n },
        initial: 'open',
        states: {
          open: {
            on: {
              add: {
                actions: assign({ items: ({ context, event }) => [...context.items, event.id] }),
              },
              try: { actions: assign({ tries: ({ context }) => context.tries + 1n }) },
            },
            always: { guard: ({ context }) => context.tries >= 30n, target: 'barred' },
          },
          barred: { after: { 1_000: { guard: () => false, target: 'open' } } },
        },
      });
      const samples = [{ type: 'add', id: 1 }, { type: 'add', id: 2 }, { type: 'try' }];
      expect(testMachine(cart, { samples }).uncovered).toEqual(['barred: after 1 s']);
    },
  );

  it("sends a child's snapshots as XState does, plus the supplied ones", () => {
    const seen = new Set();
    const guard = ({ event }) => seen.add(event.snapshot.context).has(7);
    const watcher = createMachine(
      { id: 'watcher', invoke: { src: 'store', onSnapshot: { guard } } },
      { actors: { store: fromTransition((state) => state, 1) } },
    );
    expect(testMachine(watcher)).toMatchObject({
      failures: [],
      uncovered: ['watcher: snapshot(store)'],
    });
    expect(testMachine(watcher, { snapshots: { store: [{ context: 7 }] } }).uncovered).toEqual([]);
    expect([...seen]).toEqual([1, 7]);
  });

  it('reports a step that never ends, unless the machine allows that many microsteps', () => {
    const counting = (options) =>
      createMachine({
        options,
        context: { left: 0 },
        on: { go: { actions: assign({ left: 10_001 }) } },
        always: {
          guard: ({ context }) => context.left > 0,
          actions: assign({ left: ({ context }) => context.left - 1 }),
        },
      });
    const { failures, whyUncovered } = testMachine(counting(undefined));
    expect(failures).toMatchObject([
      { event: 'go', message: expect.stringContaining('never ends') },
    ]);
    expect(whyUncovered['(machine): go']).toContain('never ends');
    expect(testMachine(counting({ maxIterations: 20_000 })).failures).toEqual([]);
  });

  it('guesses the input of a machine that has no model and cannot start without one', () => {
    const machine = createMachine({ context: ({ input }) => ({ at: input.at }), on: { go: {} } });
    expect(testMachine(machine)).toMatchObject({ failures: [], uncovered: [] });
  });

  it('explores a machine that has a parent, and a child with a systemId', () => {
    const child = createMachine({
      entry: sendParent({ type: 'hello' }),
      initial: 'off',
      on: { start: '.on', reset: { target: '.on', actions: sendParent({ type: 'again' }) } },
      states: {
        off: {},
        on: {
          invoke: { src: fromTransition(() => 0, 0), systemId: 'lamp' },
          exit: assign(({ system }) => ({ last: system.get('lamp').id })),
        },
      },
    });
    expect(testMachine(child)).toMatchObject({ failures: [], uncovered: [], isComplete: true });
  });

  it.each([
    [
      'exceeds statesMax',
      tillMachine,
      { ...model, serialize: ({ sold }: { sold: number }) => sold, statesMax: 50 },
    ],
    [
      'needs an input',
      createMachine({ context: ({ input }) => ({ at: (input as { at: number }).at }) }),
      {},
    ],
  ])('throws MESH_ERR_CHART_MODEL if the exploration %s', (_, machine, given) => {
    expect(() => testMachine(machine, given)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CHART_MODEL' }) as Error,
    );
  });
});

describe('exploreMachine', () => {
  it('shows the path to an unhandled error', () => {
    const options = { input: undefined, samples: [{ type: 'open' }, { type: 'sell' }] };
    expect(() => exploreMachine(tillMachine, { ...options, serialize: () => null })).toThrow(
      /isDear[^]*s1 --> s1 : 2 sell ✗/,
    );
  });
});
