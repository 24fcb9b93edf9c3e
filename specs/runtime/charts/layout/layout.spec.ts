/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { findMachine } from '../../../../runtime/charts/catalog.ts';
import { chartOf } from '../../../../runtime/charts/chart.ts';
import { READABLE, pathOf, scaleIn } from '../../../../runtime/charts/geometry.ts';
import { focusOf } from '../../../../runtime/charts/layout/focus.ts';
import { layoutsOf, overviewsOf } from '../../../../runtime/charts/layout/layout.ts';
import { planOf } from '../../../../runtime/charts/layout/plan.ts';
import { faultsIn, namedIn, overlapsIn } from '../../../support/chart-faults.ts';

const ROOM = { width: 940, height: 465 };
const chartFrom = (config) => chartOf(createMachine(config));
const statesFrom = (length: number, make: (nth: number) => object) =>
  Object.fromEntries(Array.from({ length }, (_, nth) => [`step${nth}`, make(nth)]));
const pairsIn = ({ edges }): string[] =>
  edges.map(({ transitions: [{ source, targets }] }) => `${source}>${targets}`);

/** Every step can be cancelled, so `ended` is a hub, and the last step reaches it normally. */
const wizard = (length: number) =>
  chartFrom({
    initial: 'step0',
    on: { crash: '.broken' },
    states: {
      ...statesFrom(length, (nth) => ({
        on: { cancel: 'ended', next: nth + 1 < length ? `step${nth + 1}` : 'ended' },
      })),
      ended: {},
      broken: {},
    },
  });

describe('planOf', () => {
  it.each(['most', 'main'] as const)(
    'keeps the main path and an arrow into every state in the mode %s',
    (arrows) => {
      expect(
        planOf(wizard(6).root, arrows)
          .map(({ from, to }) => `${from}>${to}`)
          .toSorted(),
      ).toEqual([
        '>broken',
        ...[0, 1, 2, 3, 4].map((nth) => `step${nth}>step${nth + 1}`),
        'step5>ended',
      ]);
    },
  );

  it('does not mistake a key with a dot for a nested state', () => {
    const chart = chartFrom({
      initial: 'a',
      states: { a: { on: { go: '#b' } }, 'a.b': { id: 'b', on: { back: 'a' } } },
    });
    expect(planOf(chart.root, 'all')).toHaveLength(2);
  });
});

describe('layoutsOf', () => {
  it('wraps a long path until it is readable, and keeps all its arrows', () => {
    const chart = wizard(20);
    const layout = layoutsOf(chart)(ROOM).layout();
    expect(scaleIn(ROOM, layout)).toBeGreaterThanOrEqual(READABLE);
    expect(pairsIn(layout)).toHaveLength(21);
    expect(faultsIn(chart, layout)).toEqual([]);
  });

  it('lists the transitions of a machine that is too large for the layout engine', () => {
    const chart = wizard(300);
    const { isLarge, layout } = layoutsOf(chart)(ROOM);
    expect(isLarge).toBe(true);
    expect(namedIn(layout()).size).toBe(601);
  });
});

describe('overviewsOf', () => {
  it('shows the lifecycle of agent-app as one path of readable names', async () => {
    const room = { width: 940, height: 180 };
    const layout = overviewsOf(chartOf(await findMachine('agent-app')))(room);
    expect(scaleIn(room, layout)).toBeGreaterThan(0.75);
    expect(layout.states.filter(({ state }) => state.id.includes('.'))).toEqual([]);
    expect(pairsIn(layout)).toEqual(
      expect.arrayContaining(['idle>launching', 'onTrial>ready', 'leaving>stopped']),
    );
  });

  it('wraps the names of a large flat machine into rows along its main path', () => {
    const room = { width: 940, height: 180 };
    const layout = overviewsOf(wizard(120))(room);
    const names = layout.states.slice(1);
    const steps = Object.keys(statesFrom(120, () => ({})));
    expect(names.map(({ title }) => title)).toEqual([...steps, 'ended', 'broken']);
    expect([layout.edges.length, overlapsIn(layout)]).toEqual([120, []]);
    expect(Math.max(...names.map(({ x, width }) => x + width))).toBeLessThan(940 / 0.75);
  });
});

describe('focusOf', () => {
  it('fills spare space with the following states', () => {
    const room = { width: 940, height: 270 };
    const layout = focusOf(wizard(120), ['step50'], room);
    const listed = layout.states.filter((one) => one.isNeighbour && one.lines.length > 0);
    expect(listed.length).toBeGreaterThan(20);
    expect(listed.map(({ title }) => title)).toEqual(listed.map((_, nth) => `step${51 + nth}`));
    expect(scaleIn(room, layout)).toBeGreaterThanOrEqual(READABLE);
    expect(overlapsIn(layout)).toEqual([]);
  });

  it('fits a state with many transitions', () => {
    const targets = statesFrom(40, () => ({}));
    const on = Object.fromEntries(Object.keys(targets).map((id) => [`open.${id}`, id]));
    const chart = chartFrom({ initial: 'idle', states: { idle: { on }, ...targets } });
    const room = { width: 940, height: 270 };
    const layout = focusOf(chart, ['idle'], room);
    expect(scaleIn(room, layout)).toBeGreaterThanOrEqual(READABLE);
    expect([namedIn(layout).size, overlapsIn(layout)]).toEqual([40, []]);
  });

  it('fits many parallel regions', () => {
    const region = (nth) => ({
      initial: 'off',
      states: { off: { on: { [`start${nth}`]: 'on', [`skip${nth}`]: 'over' } }, on: {}, over: {} },
    });
    const chart = chartFrom({ type: 'parallel', states: statesFrom(16, region) });
    const active = chart.root.states.flatMap(({ id }) => [id, `${id}.off`]);
    const room = { width: 940, height: 270 };
    const layout = focusOf(chart, active, room);
    expect(scaleIn(room, layout)).toBeGreaterThanOrEqual(READABLE);
    expect(namedIn(layout).size).toBe(32);
    expect(overlapsIn(layout)).toEqual([]);
  });
});

describe('pathOf', () => {
  it('rounds corners, using at most half of a short segment', () => {
    const points = [
      { x: 0, y: 0 },
      { x: 100, y: 0 },
      { x: 100, y: 4 },
    ];
    expect(pathOf(points)).toBe('M0 0L95 0Q100 0 100 2L100 4');
    expect(pathOf([])).toBe('');
  });
});
