import * as fc from 'fast-check';
import {
  assign,
  createActor,
  createMachine,
  emit,
  raise,
  setup,
  type AnyStateMachine,
} from 'xstate';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { SupervisedWorld, child } from '../../support/supervised.ts';
import { machineOf, sketches, walks } from '../../support/plans/random-machine.ts';
import {
  journal,
  runPlainly,
  runPlanned,
  unlessRestless,
  type Step,
} from '../../support/plans/twin-run.ts';

const note =
  (what: string) =>
  ({ context }: { context: unknown }) =>
    void journal.push(`${what} ${JSON.stringify(context)}`);
const count = assign({ n: ({ context }: { context: { n: number } }) => context.n + 1 });
const events = (types: string): Step[] => types.split(' ').map((type) => ({ type }));

/** Charts after the themes of the SCXML conformance cases. */
const CHARTS: readonly (readonly [string, object, readonly Step[]])[] = [
  [
    'leaves inner before outer states and enters outer before inner ones',
    {
      initial: 'a',
      states: {
        a: {
          exit: note('leave a'),
          initial: 'b',
          states: {
            b: {
              exit: [note('leave b'), count],
              on: { go: { target: '#d', actions: note('go') } },
            },
          },
        },
        c: {
          entry: [count, note('enter c')],
          initial: 'd',
          states: { d: { id: 'd', entry: note('enter d') } },
        },
      },
    },
    events('go go nobody'),
  ],
  [
    'distinguishes an internal transition from one that reenters',
    {
      initial: 'a',
      states: {
        a: {
          entry: note('enter a'),
          exit: note('leave a'),
          initial: 'x',
          on: {
            inner: '.y',
            outer: { target: '.y', reenter: true },
            self: 'a',
            stay: { actions: count },
          },
          states: {
            x: { entry: note('enter x'), exit: note('leave x') },
            y: { exit: note('leave y') },
          },
        },
      },
    },
    events('inner inner outer outer self stay self'),
  ],
  [
    'lets the inner state, the exact event and the longer wildcard go first',
    {
      initial: 'a',
      on: { '*': { actions: note('any') }, 'x.*': { actions: note('outer x') } },
      states: {
        a: {
          on: {
            'x.y': {
              actions: note('exact'),
              guard: ({ context }: { context: { n: number } }) => context.n < 1,
            },
            'x.y.*': { actions: [note('longer'), count] },
            'x.*': { actions: note('shorter') },
            forbidden: undefined,
          },
        },
      },
    },
    events('x.y x.y.z x.y x x.q forbidden other'),
  ],
  [
    'steps in all regions at once, and lets the inner one win a conflict',
    {
      type: 'parallel',
      on: { all: { target: ['#p1', '#q1'] } },
      states: {
        p: {
          initial: 'p0',
          states: { p0: { on: { go: 'p1', both: '#q1' } }, p1: { id: 'p1', entry: note('p1') } },
        },
        q: {
          initial: 'q0',
          states: { q0: { on: { go: 'q1', both: '#p1' } }, q1: { id: 'q1', entry: note('q1') } },
        },
      },
    },
    events('go both all go'),
  ],
  [
    'takes a raised event within the same macrostep',
    {
      initial: 'a',
      states: {
        a: { on: { go: { target: 'b', actions: [raise({ type: 'next' }), count] } } },
        b: {
          entry: emit({ type: 'b.entered' }),
          on: { next: { target: 'c', actions: note('next') } },
        },
        c: { on: { go: 'a' } },
      },
    },
    events('go go go'),
  ],
  [
    'waits, and forgets to wait when it leaves',
    {
      initial: 'a',
      states: {
        a: { after: { 10: 'b' }, on: { go: 'c' } },
        b: { on: { go: 'a' } },
        c: { on: { go: 'a' } },
      },
    },
    [5, { type: 'go' }, 20, { type: 'go' }, 5, 5, { type: 'go' }, 9, 1],
  ],
  [
    'returns to a remembered state',
    {
      initial: 'a',
      states: {
        a: {
          initial: 'x',
          states: { x: { on: { on: 'y' } }, y: {}, h: { type: 'history' } },
          on: { go: 'b' },
        },
        b: { on: { go: 'a.h' } },
      },
    },
    events('go go go go'),
  ],
  [
    'takes eventless transitions, and finishes',
    {
      initial: 'a',
      states: {
        a: { on: { go: 'b' } },
        b: {
          always: {
            target: 'c',
            guard: ({ context }: { context: { n: number } }) => context.n === 0,
          },
        },
        c: { on: { go: { target: 'd', actions: count } } },
        d: { type: 'final' },
      },
    },
    events('go go'),
  ],
  [
    'resolves conflicts between eventless transitions of regions, and completes them together',
    {
      initial: 'both',
      output: ({ event }) => event,
      states: {
        both: {
          type: 'parallel',
          onDone: { target: 'end', actions: note('both done') },
          states: Object.fromEntries(
            ['p', 'q'].map((key) => [
              key,
              {
                initial: 'a',
                states: {
                  a: { on: { go: { guard: ({ context }) => context.n < 9, target: 'b' } } },
                  b: {
                    always: [
                      {
                        guard: ({ context }) => context.n === 0,
                        target: '#root.both',
                        actions: count,
                      },
                      { target: 'c' },
                    ],
                  },
                  c: { type: 'final', output: key },
                },
              },
            ]),
          ),
        },
        end: { type: 'final', output: 'end', exit: note('leave end') },
      },
    },
    events('go go'),
  ],
  [
    'distinguishes the histories with which it takes one transition',
    {
      initial: 'a',
      states: {
        a: {
          initial: 'x',
          states: { x: { on: { on: 'y' } }, y: { on: { on: 'x' } }, h: { type: 'history' } },
          on: { go: 'b' },
        },
        b: { on: { go: 'a.h' } },
      },
    },
    events('go go on go go on go go'),
  ],
  [
    'ignores a region that has exited while a history transition kept its sibling active',
    {
      initial: 'a',
      states: {
        a: { id: 'a', initial: 'z', states: { z: {} }, on: { go: 'b' } },
        b: {
          type: 'parallel',
          states: {
            left: { initial: 'x', states: { x: { on: { go: '#a', add: { actions: count } } } } },
            right: { initial: 'y', states: { y: { on: { go: 'h' } }, h: { type: 'history' } } },
          },
        },
      },
    },
    events('go go add'),
  ],
];

const build = (config: object): AnyStateMachine =>
  createMachine({ id: 'root', context: { n: 0 }, ...config } as never) as never;

describe('planned', () => {
  // XState warns in development of events to actors that have ended.
  beforeEach(() => void vi.spyOn(console, 'warn').mockImplementation(() => {}));

  it.each(CHARTS)('%s', (_name, config, steps) => {
    const twin = build(config);
    expect(runPlanned(twin, steps, 1, false).lines).toEqual(
      runPlainly(build(config), steps, 1, false),
    );
    const found = runPlanned(twin, steps);
    expect(found.lines).toEqual(runPlainly(build(config), steps));
    expect(found.fallbacks).toBe(0);
    expect(found.hasStartPlan).toBe(true);
  });

  it('behaves like XState for random machines', { tags: ['slow'] }, async () => {
    let macrosteps = 0;
    let fallbacks = 0;
    let starts = 0;
    let plannedStarts = 0;
    const isTheSame = fc.property(sketches, walks, fc.boolean(), (sketch, walk, isInspected) => {
      const plain = machineOf(sketch);
      const twin = machineOf(sketch);
      if (!plain || !twin) return;
      const inspected = unlessRestless(() => runPlainly(plain, walk, 1));
      const expected = isInspected ? inspected : runPlainly(plain, walk, 1, false);
      expect(runPlanned(twin, walk, 1, isInspected).lines).toEqual(expected);
      const found = runPlanned(twin, walk, 1, isInspected);
      expect(found.lines).toEqual(expected);
      macrosteps += found.macrosteps;
      fallbacks += found.fallbacks;
      starts++;
      plannedStarts += Number(found.hasStartPlan);
    });
    await fc.assert(isTheSame, { numRuns: 150 });
    // Otherwise the test would compare XState with itself.
    expect(fallbacks / macrosteps).toBeLessThan(0.01);
    expect(plannedStarts / starts).toBeGreaterThan(0.9);
  });

  it('uses the current state nodes of a machine that was modified after creation', () => {
    const changed = () => {
      const machine = build({
        initial: 'a',
        states: { a: { on: { go: 'b' } }, b: { on: { go: 'a' } } },
      });
      const { a, b } = machine.root.states as Record<string, { entry: unknown[]; exit: unknown[] }>;
      a?.exit.unshift(note('leave a'));
      b?.entry.unshift(count, note('enter b'));
      machine.root.states['b']?.transitions.set('back', [
        { ...machine.root.states['b'].transitions.get('go')?.[0], eventType: 'back' } as never,
      ]);
      return machine;
    };
    const steps = events('go back go go');
    const expected = runPlainly(changed(), steps);
    expect(expected).toContain('enter b {"n":1}');
    expect(runPlanned(changed(), steps)).toMatchObject({ lines: expected, fallbacks: 0 });
  });

  it('gives a new actor the machine’s current actions and guards', () => {
    const asked: string[] = [];
    const noting = (what: string) => () => asked.push(what) > 0;
    const machine = setup({
      actions: { act: noting('action') },
      guards: { may: noting('guard') },
    }).createMachine({ on: { go: { guard: 'may', actions: 'act' } } });
    runPlanned(machine, events('go'));
    Object.assign(machine.implementations.actions, { act: noting('other action') });
    Object.assign(machine.implementations.guards, { may: noting('other guard') });
    asked.length = 0;
    expect(runPlanned(machine, events('go')).fallbacks).toBe(0);
    expect(new Set(asked)).toEqual(new Set(['other guard', 'other action']));
  });

  it('falls back to XState for duplicate state ids, unreadable machines and XState warnings', () => {
    const twins = build({ initial: 'a', states: { a: { id: 'x' }, b: { id: 'x' } } });
    const odd = build({ initial: 'a', states: { a: {} } });
    Object.assign(odd.root.states['a'] as object, { entry: undefined });
    const misspelt = build({ on: { 'key.*.down': {} } });
    const lost = build({ initial: 'nowhere', states: { a: {} } });
    for (const machine of [twins, odd, misspelt, lost]) expect(planned(machine)).toBe(machine);
  });

  it('returns non-machine logic and machines with custom stepping unchanged', () => {
    const logic = { transition: () => ({}), getInitialSnapshot: () => ({}) };
    const bounded = build({ options: { maxIterations: 9 } });
    expect(planned(logic as never)).toBe(logic);
    expect(planned(bounded)).toBe(bounded);
  });

  it('builds the plans of a machine once, and still returns a machine', () => {
    const machine = build({});
    expect(planned(machine)).toBe(planned(machine));
    expect(planned(planned(machine))).toBe(planned(machine));
    expect(planned(machine)).toBeInstanceOf(machine.constructor);
  });

  it('handles more kinds of events than it caches', () => {
    const machine = build({ on: { '*': { actions: count } } });
    const steps = Array.from({ length: 300 }, (_, at) => ({ type: `kind.${at}` }));
    const lines = runPlainly(build(machine.config), steps);
    expect(runPlanned(machine, steps)).toMatchObject({ lines, fallbacks: 0 });
  });

  it('falls back to XState once a machine has too many configurations', { tags: ['slow'] }, () => {
    const regions = Array.from({ length: 13 }, (_, at) => [
      at,
      { initial: 'a', states: { a: { on: { [at]: 'b' } }, b: { on: { [at]: 'a' } } } },
    ]);
    const machine = build({ type: 'parallel', states: Object.fromEntries(regions) });
    const spy = vi.spyOn(machine, 'transition');
    const actor = createActor(planned(machine)).start();
    // A Gray code visits a new configuration with every step.
    for (let step = 1; step <= 4100; step++) actor.send({ type: `${Math.log2(step & -step)}` });
    expect(spy.mock.calls.length).toBeOneOf([4, 5, 6]);
    expect(actor.getSnapshot().value).toMatchObject({ 0: 'a', 1: 'b', 2: 'b', 11: 'b', 12: 'b' });
  });

  it.each([
    [true, 0],
    // Planning begins after 30 uses, of which the start is two.
    [undefined, 29],
    [false, 100],
  ])('runs supervised machines (plans: %s)', async (plans, stepsInXState) => {
    const machine = build({ on: { step: { actions: count } } });
    let taken = 0;
    const { transition } = machine;
    machine.transition = (...args) => {
      taken++;
      return transition(...args);
    };
    await using world = await SupervisedWorld.up([child('a', { logic: machine })], {}, { plans });
    for (let at = 0; at < 100; at++) world.tree.send('root/a', { type: 'step' });
    await world.clock.advance(0);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ context: { n: 100 } });
    expect(taken).toBe(stepsInXState);
  });
});
