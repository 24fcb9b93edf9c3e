/** The layout and the SVG of every machine. After you change a machine, run `npx vitest run charts/golden --update`. */
import { describe, expect, it } from 'vitest';
import { MACHINES } from '../../../runtime/charts/catalog.ts';
import { chartOf, statesOf } from '../../../runtime/charts/chart.ts';
import { dotOf } from '../../../runtime/charts/elk-graph.ts';
import { drawLayout, keyOf } from '../../../runtime/charts/layout.ts';
import type { Box } from '../../../runtime/charts/geometry.ts';
import { svgOf } from '../../../runtime/charts/svg.ts';

/** A slow machine must not get the simpler picture. */
const PATIENCE_MS = 60_000;

/** A picture is drawn to a tenth; sums of halves may differ by less than that. */
const TOLERANCE = 0.1;

const isInside = (inner: Box, outer: Box): boolean =>
  inner.x >= outer.x - TOLERANCE &&
  inner.y >= outer.y - TOLERANCE &&
  inner.x + inner.width <= outer.x + outer.width + TOLERANCE &&
  inner.y + inner.height <= outer.y + outer.height + TOLERANCE;

const isApart = (a: Box, b: Box): boolean =>
  a.x + a.width <= b.x + TOLERANCE ||
  b.x + b.width <= a.x + TOLERANCE ||
  a.y + a.height <= b.y + TOLERANCE ||
  b.y + b.height <= a.y + TOLERANCE;

/** Both specs of a machine look at the same picture. */
function once<Value>(make: () => Promise<Value>): () => Promise<Value> {
  let made: Promise<Value> | undefined;
  return () => (made ??= make());
}

const drawings = Object.values(MACHINES).map(({ load }) =>
  once(async () => {
    const chart = chartOf(await load());
    return { chart, layout: await drawLayout(chart, { timeoutMs: PATIENCE_MS }) };
  }),
);

describe('layoutOf', () => {
  it('knows every machine of the project without the engine', async () => {
    const all = await Promise.all(drawings.map((drawn) => drawn()));
    const lines = all.map(({ chart, layout }) => JSON.stringify([keyOf(chart), layout]));
    const file = '../../../runtime/charts/layouts.jsonl';
    await expect(`${lines.join('\n')}\n`).toMatchFileSnapshot(file);
  });
});

describe.each(Object.keys(MACHINES))('the chart of %s', (name) => {
  const drawn = drawings[Object.keys(MACHINES).indexOf(name)] ?? expect.fail();

  it('is drawn as before', async () => {
    const { chart, layout } = await drawn();
    await expect(svgOf(chart, layout)).toMatchFileSnapshot(`golden/${name}.svg`);
  });

  it('has every state inside its parent and beside its siblings, and every transition', async () => {
    const { chart, layout } = await drawn();
    const { boxes, edges } = layout;
    const arrows = new Set(edges.filter(({ points }) => points.length > 1).map(({ id }) => id));
    for (const state of statesOf(chart.root)) {
      const box = boxes[state.id];
      if (box === undefined) throw new Error(`${state.id} is not in the picture.`);
      const inside = state.states.map(({ id }) => boxes[id]).filter((child) => child !== undefined);
      expect(inside.filter((child) => !isInside(child, box))).toEqual([]);
      for (const [index, child] of inside.entries())
        expect(inside.slice(index + 1).filter((other) => !isApart(child, other))).toEqual([]);
      const moving = state.transitions.filter(({ targets }) => targets.length > 0);
      expect(moving.filter(({ id }) => !arrows.has(id))).toEqual([]);
      expect(state.initial === undefined || arrows.has(dotOf(state.id))).toBe(true);
    }
  });
});
