/** Checks a statechart's layout by its geometry alone. */
import { statesOf, type Chart } from '../../runtime/library/charts/chart.ts';
import type { Box, Layout } from '../../runtime/library/charts/geometry.ts';

/** Sums of halves may differ by less than a picture shows. */
const TOLERANCE = 0.1;

const meet = (a: Box, b: Box): boolean =>
  Math.min(a.x + a.width, b.x + b.width) - Math.max(a.x, b.x) > TOLERANCE &&
  Math.min(a.y + a.height, b.y + b.height) - Math.max(a.y, b.y) > TOLERANCE;

const grown = ({ x, y, width, height }: Box, by: number): Box => ({
  x: x - by,
  y: y - by,
  width: width + 2 * by,
  height: height + 2 * by,
});

const holds = (outer: Box, { x, y, width = 0, height = 0 }): boolean =>
  x >= outer.x &&
  y >= outer.y &&
  x + width <= outer.x + outer.width &&
  y + height <= outer.y + outer.height;

/** The ids of the transitions that a layout names. */
export const namedIn = ({ states, edges }: Layout): Set<string> =>
  new Set(
    [...states, ...edges.map(({ label }) => label)].flatMap(({ lines }) =>
      lines.flatMap((line) => line.transition ?? []),
    ),
  );

export function overlapsIn({ states, edges }: Layout): string[] {
  const boxes = [...states, ...edges.map(({ label }) => ({ ...label, title: '' }))];
  const texts = boxes.flatMap(({ x, y, title, lines }) => [
    { text: title, x: x + 8, y: y + 5, width: title.length * 7.2, height: 12 },
    ...lines.map((line) => ({
      text: line.text,
      x: x + line.x,
      y: y + line.y - 9,
      width: line.text.length * 6,
      height: 11,
    })),
  ]);
  return texts.flatMap((one, at) =>
    texts
      .slice(at + 1)
      .flatMap((other) => (meet(one, other) ? [`${one.text} overlaps ${other.text}`] : [])),
  );
}

export function faultsIn({ root }: Chart, layout: Layout): string[] {
  const [faults, named] = [overlapsIn(layout), namedIn(layout)];
  const boxOf = (id: string) => layout.states.find(({ state }) => state.id === id);
  const isOnFrame = (id: string, point): boolean =>
    holds(grown(boxOf(id), TOLERANCE), point) && !holds(grown(boxOf(id), -TOLERANCE), point);
  for (const state of statesOf(root)) {
    for (const { id } of state.transitions) if (!named.has(id)) faults.push(`${id} is missing`);
    for (const [at, { id }] of state.states.entries()) {
      if (!holds(boxOf(state.id), boxOf(id))) faults.push(`${id} is outside of its parent`);
      for (const other of state.states.slice(at + 1))
        if (meet(boxOf(id), boxOf(other.id))) faults.push(`${id} overlaps ${other.id}`);
    }
  }
  for (const { transitions, points } of layout.edges) {
    const [{ id, source, targets }] = transitions;
    if (!isOnFrame(source, points[0])) faults.push(`${id} does not start at its source`);
    if (!targets.some((to) => isOnFrame(to, points.at(-1))))
      faults.push(`${id} does not end at its target`);
    const legs = points.slice(1).map((b, at) => {
      const a = points[at];
      return grown(
        {
          x: Math.min(a.x, b.x),
          y: Math.min(a.y, b.y),
          width: Math.abs(a.x - b.x),
          height: Math.abs(a.y - b.y),
        },
        0.5,
      );
    });
    for (const box of layout.states)
      if (box.state.states.length === 0 && legs.some((leg) => meet(leg, grown(box, -2))))
        faults.push(`${id} runs through ${box.state.id}`);
  }
  return faults;
}
