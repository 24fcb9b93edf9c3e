import { describe, expect, it } from 'vitest';
import {
  and,
  assign,
  cancel,
  createMachine,
  forwardTo,
  not,
  or,
  raise,
  sendParent,
  sendTo,
  setup,
  spawnChild,
  stateIn,
} from 'xstate';
import { detailedChartOf } from '../../../../runtime/library/charts/action-text.ts';
import { chartOf } from '../../../../runtime/library/charts/chart.ts';

const machineWith = (entry) =>
  setup({ actions: { reset: assign({ a: 0 }), save: () => {} } }).createMachine({ entry });

describe('detailedChartOf', () => {
  it.each([
    ['assign(a: 1, b)', assign({ a: 1, b: () => 2 })],
    [
      'assign(a, b)',
      assign(({ context, event: { b } }) => ({ ...context, a: [1, { c: ',' }], b })),
    ],
    ['assign(…, a: 1)', assign(({ event }) => ({ ...event.fields, a: 1 }))],
    ['assign(event.fields)', assign(({ event }) => event.fields)],
    ['reset = assign(a: 0)', 'reset'],
    ['save', 'save'],
    ['raise(go)', raise({ type: 'go' })],
    ['raise(go)', raise(({ context }) => ({ type: 'go', n: context.n }))],
    ['sendTo(bank, charge)', sendTo('bank', { type: 'charge' })],
    ['sendTo(context.bank, charge)', sendTo(({ context }) => context.bank, { type: 'charge' })],
    ['forwardTo(bank)', forwardTo('bank')],
    [
      'raise(go, n: 1, after 1500 ms, id: t)',
      raise({ type: 'go', n: 1 }, { delay: 1_500, id: 't' }),
    ],
    ['cancel(t)', cancel('t')],
    ['spawnChild(worker(id: w, input n: 1))', spawnChild('worker', { id: 'w', input: { n: 1 } })],
    [
      'save(to: ["a"], db: …, late)',
      {
        type: 'save',
        params: {
          to: ['a'],
          db: new Map(),
          get late() {
            throw new Error('read');
          },
        },
      },
    ],
    ['{console.log(1)}', () => console.log(1)],
    ['sendParent(done)', sendParent({ type: 'done' })],
  ])('shows %s', (text, action) => {
    expect(detailedChartOf(machineWith(action)).root.entry).toEqual([text]);
  });

  it('shows guards by their structure, even if a bundler has renamed them', () => {
    const renamed = (guard) => Object.defineProperty(guard, 'name', { value: 'e' });
    const inner = [
      renamed(not('a')),
      renamed(stateIn('#x')),
      ({ event }) => event.to === 'private',
    ];
    const guard = renamed(and([renamed(or(inner)), { type: 'b', params: { n: 1 } }]));
    const machine = createMachine({
      on: { go: { guard } },
      initial: 'c',
      states: { c: { id: 'x' } },
    });
    expect(detailedChartOf(machine).root.transitions[0].guardSource).toBe(
      "and(or(not(a), stateIn(c), event.to === 'private'), b(n: 1))",
    );
  });

  it('has no secrets, wherever the definition holds one', () => {
    const values = [
      { token: 'hunter2' },
      { a: [{ apiKey: 'hunter2' }] },
      { password: 4242 },
      { stripeKey: 'hunter' },
      'hunter2',
      ['admin', 'hunter2'],
      [['Authorization', 'hunter']],
      { url: 'db://a:hunter2@h' },
      { env: { A: 'hunter2' } },
      () => ({ token: 'hunter2' }),
      () => ({ key: 'hunter2' }),
      () => ({ password: 4242 }),
      (a) => a.password === 'hunter2',
      (a) => (a.secret ? 'hunter2' : 1),
      (a) => a.get('cookie') === 'hunter2',
      () => 'db://a:hunter2@h',
    ];
    const uses = [
      ...values.map((value) => ['use', value]),
      ...['hunter2', { value: 'hunter2' }, () => 'hunter2'].map((value) => ['setToken', value]),
    ];
    for (const [type, params] of uses) {
      const isCode = typeof params === 'function';
      const own = type === 'use' ? [assign(params), ...(isCode ? [params] : [])] : [];
      const machine = createMachine({
        entry: [
          { type, params },
          spawnChild(type, { input: params }),
          raise({ type, params }),
          ...own,
        ],
        invoke: { src: type, input: params },
        on: { go: [{ guard: { type, params } }, { guard: own[1] }] },
        initial: type,
        states: { [type]: { type: 'final', output: params } },
      });
      expect(JSON.stringify(detailedChartOf(machine))).not.toMatch(/hunter|4242/);
    }
  });

  it('adds none of its facts to the chart that releases store and compare', () => {
    const machine = createMachine({
      initial: { target: 'a', actions: 'start' },
      output: 1,
      on: { go: { guard: stateIn('a'), target: '.a', reenter: true } },
      states: { a: {}, past: { history: 'deep', target: 'a' } },
    });
    expect(JSON.stringify(chartOf(machine))).not.toMatch(
      /start|output|reenter|deep|Targets|stateIn\(/,
    );
  });

  it('leaves the chart that releases store as it is', () => {
    expect(chartOf(machineWith(['reset', assign({ a: 1 })])).root.entry).toEqual([
      'reset',
      'assign',
    ]);
  });
});
