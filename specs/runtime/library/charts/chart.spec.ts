import { runInNewContext } from 'node:vm';
import { describe, expect, it } from 'vitest';
import { and, createMachine, raise } from 'xstate';
import { chartOf, statesOf, type ChartState } from '../../../../runtime/library/charts/chart.ts';
import { sampleMachine } from './sample-machine.ts';

const chart = chartOf(sampleMachine);
const byId = new Map([...statesOf(chart.root)].map((state) => [state.id, state]));
const state = (id: string): ChartState => {
  const found = byId.get(id);
  if (found === undefined) throw new Error(`There is no state ${id}.`);
  return found;
};
const labels = (id: string): string[] =>
  state(id).transitions.map(({ label, targets }) => [label, ...targets].join(' > '));

describe('chartOf', () => {
  it('lists a `raise` whose event has a bigint', () => {
    const { root } = chartOf(createMachine({ entry: raise({ type: 'deposit', wei: 0n }) }));
    expect(root.entry).toEqual(['raise']);
  });

  const isNamed = () => true;
  it.each([
    ['({ context }) => context.count > 3', 'context.count > 3'],
    [
      'function ({ event }) {\n  // Why.\n  return event.url === "http://a";\n}',
      'event.url === "http://a"',
    ],
    [
      '(args) => { const { n } = args.context; return n; }',
      '{ const { n } = args.context; return n; }',
    ],
  ])('gives the inline guard %j its source text, and keeps its name', (source, guardSource) => {
    const { guard } = runInNewContext(`({ guard: ${source} })`);
    const on = { a: { guard }, b: { guard: and([guard, isNamed]) }, c: { guard: isNamed } };
    const [a, b, c] = chartOf(createMachine({ on })).root.transitions;
    expect(a).toMatchObject({ guard: 'guard', label: 'a [guard]', guardSource });
    expect(b?.guardSource).toBe(`and(${guardSource}, isNamed)`);
    expect(c).not.toHaveProperty('guardSource');
  });

  it('lists every state, parents before their children', () => {
    expect([...byId.keys()]).toEqual([
      '',
      'idle',
      'both',
      'both.left',
      'both.left.a',
      'both.left.b',
      'both.right',
      'both.right.c',
      'both.right.past',
      'ended',
    ]);
    expect([...byId.values()].map(({ type }) => type)).toEqual([
      'compound',
      'atomic',
      'parallel',
      'compound',
      'atomic',
      'final',
      'compound',
      'atomic',
      'history',
      'final',
    ]);
    expect(state('both.left').initial).toBe('both.left.a');
  });

  it("lists a state's tags, actions and invokes, without XState's timer actions", () => {
    expect(state('idle')).toMatchObject({ tags: ['quiet'], entry: ['remember'], exit: ['shout'] });
    expect(state('both').invokes).toEqual(['fetchIt']);
  });

  it("describes each transition's trigger, guard and target", () => {
    expect(labels('')).toEqual(['log.<all>', 'stop > ended']);
    expect(labels('idle')).toEqual([
      'go [and(isReady, not(isLate))] > both',
      'go > ended',
      'after 250 ms',
      'after 90 s > ended',
      'after computed > ended',
    ]);
    expect(labels('both')).toEqual([
      'done(both) > idle',
      'done(fetchIt) > ended',
      'error(fetchIt) > idle',
    ]);
    expect(labels('both.left.a')).toEqual(['always > both.left.b']);
  });

  it('gives every transition a unique id', () => {
    const ids = [...byId.values()].flatMap(({ transitions }) => transitions.map(({ id }) => id));
    expect(new Set(ids).size).toBe(ids.length);
    expect(ids).toContain('idle|go|1');
  });

  it('is plain JSON, and the same for a machine with other implementations', () => {
    expect(JSON.parse(JSON.stringify(chart))).toEqual(chart);
    expect(chartOf(sampleMachine.provide({ actions: { shout: () => undefined } }))).toEqual(chart);
  });
});
