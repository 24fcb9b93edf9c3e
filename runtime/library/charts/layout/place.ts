/**
 * Places states and labels with dagre. Dagre has no edges into nested nodes, so each state is laid
 * out separately, innermost first. Its children can flow down or to the right, and a long flow can
 * be folded. That gives each state several shapes, from which its parent chooses.
 */
import { Graph, layout } from '@dagrejs/dagre';
import { statesOf, titleOf, type ChartState } from '../chart.ts';
import { scaleIn, type Box, type PlacedState, type Point, type Size } from '../geometry.ts';
import { anneal, type Tie } from './anneal.ts';
import type { Arrow } from './plan.ts';
import { cut, headOf, labelOf, linesOf, notesOf, type Detail, type Text } from './text.ts';

/** The gaps between rows, between neighbours in a row of states or labels, and inside a frame. */
const GAPS = {
  roomy: { rows: 22, states: 34, labels: 24, margin: 18 },
  tight: { rows: 14, states: 18, labels: 12, margin: 12 },
};
type Gaps = (typeof GAPS)['tight'];
const SWEEPS = 8;
const FOLD_GAP = 24;
const FOLDS_MAX = 6;
/** The ratios of width to height that a parent tries for its children. */
const ASPECTS = [0.7, 1.6, 3.5, 9];

/** In a packed shape: the least space around a state and a label, and the share of the area that they can fill. */
const PACKING = { state: 12, label: 7, density: 0.74, groupDensity: 0.88 };
/** Dagre arranges this many states tidily and without much waste. */
const LAYERED_MAX = 3;

export type Label = Box & Text & { readonly arrow: Arrow };

export interface Shape extends Size {
  /** How much harder the folds make it to read, as a share of its size. */
  readonly cost: number;
  readonly states: readonly PlacedState[];
  readonly labels: readonly Label[];
}

export const bestOf = <T>(all: readonly T[], score: (one: T) => number): T =>
  all.reduce((best, one) => (score(one) > score(best) ? one : best));

const moved = <T extends Point>(one: T, by: Point): T => ({
  ...one,
  x: one.x + by.x,
  y: one.y + by.y,
});

/** An arrow between two children, by their indexes. `v` is -1 if it starts at the parent's frame. */
interface Link extends Text {
  readonly arrow: Arrow;
  readonly v: number;
  readonly w: number;
}

/** A state's text, its children with the initial one first, and the arrows between them. */
function contentOf(state: ChartState, arrows: readonly Arrow[], detail: Detail) {
  const drawn = arrows.flatMap(({ transitions }) => transitions);
  const listed = state.transitions.filter(
    (one) => drawn.filter((other) => other === one).length < Math.max(1, one.targets.length),
  );
  const notes = notesOf(state, listed, detail);

  const isFirst = ({ id }: ChartState): boolean => id === state.initial;
  const children = state.states.toSorted((a, b) => Number(isFirst(b)) - Number(isFirst(a)));
  const order = new Map(
    children.flatMap((child, index) => [...statesOf(child)].map(({ id }) => [id, index] as const)),
  );
  const links = arrows.flatMap((arrow): Link[] => {
    const [v, w] = [arrow.from === state.id ? -1 : order.get(arrow.from), order.get(arrow.to)];
    if (v === undefined || w === undefined || v === w) return [];
    const lines = arrow.transitions.flatMap((one) => linesOf(one, detail));
    return [{ arrow, v, w, ...labelOf(lines) }];
  });
  return { state, title: cut(titleOf(state), detail), notes, children, links };
}
type Content = ReturnType<typeof contentOf>;

/** Puts a state's frame and text around `body`, whose boxes are those of the parts and then those of the labels. */
function framed(
  { state, title, notes, links }: Content,
  parts: readonly Shape[],
  body: Size & { readonly boxes: readonly Point[]; readonly cost: number },
  margin: number,
): Shape {
  const { lines, ...head } = headOf(title, notes, body.width + 2 * margin);
  const top = head.height + margin - 8;
  const width = Math.max(head.width, body.width + 2 * margin);
  const size = { width, height: top + body.height + margin };
  const at = (index: number): Point =>
    moved({ x: (width - body.width) / 2, y: top }, body.boxes[index] as Point);

  const inner = parts
    .flatMap(({ states }, index) => states.map((one) => moved(one, at(index))))
    .map((one) => (one.state.id === state.initial ? { ...one, isInitial: true } : one));
  return {
    ...size,
    cost: parts.reduce((sum, part) => sum + part.cost, body.cost),
    states: [{ state, title, x: 0, y: 0, ...size, lines }, ...inner],
    labels: [
      ...parts.flatMap(({ labels }, index) => labels.map((one) => moved(one, at(index)))),
      ...links.map((link, index) => ({ ...link, ...at(parts.length + index) })),
    ],
  };
}

const padded = ({ width, height }: Size, by: number): Size => ({
  width: width + 2 * by,
  height: height + 2 * by,
});
const areaOf = (sizes: readonly Size[]): number =>
  sizes.reduce((sum, { width, height }) => sum + width * height, 0);

/** Estimates the area of a packed shape, without placing anything. */
export function areaNeeded(root: ChartState, arrows: readonly Arrow[], detail: Detail): number {
  const { title, notes, links, children } = contentOf(root, arrows, detail);
  const sizes = [
    padded(headOf(title, notes), PACKING.state),
    ...links.map((link) => padded(link, PACKING.label)),
  ];
  return children.reduce(
    (sum, child) =>
      sum +
      areaNeeded(child, arrows, detail) / (child.states.length > 0 ? PACKING.groupDensity : 1),
    areaOf(sizes) / PACKING.density,
  );
}

/** A dense shape with the proportions of `room`. If the room is larger than necessary, the gaps grow. `stretch` widens its groups. */
export function packedShape(
  state: ChartState,
  arrows: readonly Arrow[],
  detail: Detail,
  room: Size,
  stretch = 1,
): Shape {
  const content = contentOf(state, arrows, detail);
  const { title, notes, children, links } = content;
  const { margin } = GAPS.tight;
  const parts = children.map((child) =>
    [...statesOf(child)].length > LAYERED_MAX + 1
      ? packedShape(child, arrows, detail, {
          width: (stretch * room.width) / room.height,
          height: 1,
        })
      : bestOf(
          shapesOf(child, arrows, detail),
          (one) => -areaOf([padded(one, 60)]) * (1 + one.cost),
        ),
  );

  if (links.length === 0) {
    const grids = foldsOf(columnOf(parts, [], GAPS.tight), [], GAPS.tight).map((grid) =>
      framed(content, parts, { ...grid, boxes: grid.boxes as Box[] }, margin),
    );
    return bestOf(grids, (grid) => scaleIn(room, grid) / (state.id === '' ? 1 : areaOf([grid])));
  }

  // A state with many arrows needs lanes around it.
  const lanesOf = (part: number): number =>
    children[part]?.states.length
      ? 0
      : Math.min(
          8,
          2 * Math.max(0, links.filter(({ v, w }) => v === part || w === part).length - 3),
        );
  const sizesWith = (gaps: number): Size[] => [
    ...parts.map((part, index) =>
      padded(
        part,
        children[index]?.states.length
          ? gaps * PACKING.label
          : gaps * PACKING.state + lanesOf(index),
      ),
    ),
    ...links.map((link) => padded(link, gaps * PACKING.label)),
  ];
  const inside = {
    width: room.width - margin,
    height: Math.max(room.height / 2, room.height - headOf(title, notes, room.width).height - 4),
  };
  const gaps =
    [2, 1.7, 1.4, 1.2].find((factor) => areaOf(sizesWith(factor)) < 0.66 * areaOf([inside])) ?? 1;
  const sizes = sizesWith(gaps);
  // A group is one solid block, so little is lost around it.
  const needed = sizes.reduce(
    (sum, size, index) =>
      sum +
      areaOf([size]) / (children[index]?.states.length ? PACKING.groupDensity : PACKING.density),
    0,
  );
  const area = state.id === '' ? 0 : needed;
  const width = Math.max(
    Math.sqrt((area * room.width) / room.height),
    inside.width,
    ...sizes.map((size) => size.width),
  );
  const height = Math.max(area / width, inside.height, ...sizes.map((size) => size.height));

  const ties = links.flatMap(({ v, w, arrow }, index) => {
    const tie = (part: number, id: string, flow: number): Tie[] => {
      const shape = parts[part];
      const box = shape?.states.find((placed) => placed.state.id === id);
      if (!shape || !box) return [];

      const end = {
        x: box.x - shape.width / 2,
        y: box.y - shape.height / 2,
        width: box.width,
        height: box.height,
      };
      // A label belongs close to the state that handles its event.
      const weight = (arrow.isMain ? 1.3 : 0.7) * (flow < 0 ? 1.4 : 1);
      return [{ label: parts.length + index, part, end, weight, flow: arrow.isMain ? flow : 0 }];
    };
    return [...tie(v, arrow.from, -1), ...tie(w, arrow.to, 1)];
  });
  const centres = anneal(sizes, ties, { width, height }, 100 * stretch);

  const boxes = [...parts, ...links].map((size, index) =>
    moved({ ...size, x: -size.width / 2, y: -size.height / 2 }, centres[index] as Point),
  );
  const bounds = boundsOf(boxes);
  const body = {
    ...bounds,
    cost: 0,
    boxes: boxes.map((box) => moved(box, { x: -bounds.x, y: -bounds.y })),
  };
  return framed(content, parts, body, margin);
}

export function shapesOf(state: ChartState, arrows: readonly Arrow[], detail: Detail): Shape[] {
  const content = contentOf(state, arrows, detail);
  const { title, notes, children, links } = content;
  if (children.length === 0) {
    const { lines, ...head } = headOf(title, notes);
    // A state with many arrows needs room for them on its sides.
    const ends = Math.min(
      14,
      arrows.filter(({ from, to }) => from === state.id || to === state.id).length,
    );
    const size = {
      width: Math.max(head.width, 13 * ends),
      height: Math.max(head.height, 6 * ends),
    };
    return [
      { ...size, cost: 0, states: [{ state, title, x: 0, y: 0, ...size, lines }], labels: [] },
    ];
  }

  const gaps = detail === 'full' || detail === 'roomy' ? GAPS.roomy : GAPS.tight;
  const options = children.map((child) => shapesOf(child, arrows, detail));
  const choices = [
    (one: Shape) => -one.width * one.height * (1 + 10 * one.cost),
    ...ASPECTS.map((width) => (one: Shape) => scaleIn({ width, height: 1 }, one) / (1 + one.cost)),
  ]
    .map((score) => options.map((shapes) => bestOf(shapes, score)))
    .filter((parts, at, all) => all.findIndex((one) => one.every((p, i) => p === parts[i])) === at);
  return choices.flatMap((parts) =>
    [false, true].flatMap((flowsRight) => {
      // Dagre always flows down. For a flow to the right, the axes are swapped before and after.
      const transpose = ({ x = 0, y = 0, width, height }: Size & Partial<Point>): Box =>
        flowsRight ? { x: y, y: x, width: height, height: width } : { x, y, width, height };
      const column = columnOf(
        parts.map(transpose),
        links.map((link) => ({ ...link, ...transpose(link) })),
        gaps,
      );
      const folds = foldsOf(column, links, gaps);
      // Many arrows need lanes between the states, if there is room.
      if (links.length > 1.5 * parts.length) {
        for (const fold of folds) fold.cost += 0.08;
        folds.push(...foldsOf(column, links, { ...gaps, states: 70, labels: 44 }));
      }
      return folds.map(({ boxes, cost, ...inner }) => {
        const body = {
          ...transpose(inner),
          cost,
          boxes: boxes.map((box) => transpose(box as Box)),
        };
        return framed(content, parts, body, gaps.margin);
      });
    }),
  );
}

/** Returns the boxes of the parts, followed by those of the labels, in a flow from top to bottom. */
function columnOf(parts: readonly Size[], links: readonly Link[], gaps: Gaps): Box[] {
  let y = 0;
  if (links.length === 0)
    return parts.map((one) => ({ ...one, x: 0, y: (y += one.height + gaps.margin) - one.height }));
  const graph = new Graph({ multigraph: true }).setGraph({ ranksep: 2 * gaps.rows });
  const nodes = parts.map(({ width, height }) => ({ width, height, x: 0, y: 0 }));
  for (const [index, node] of nodes.entries()) graph.setNode(`n${index}`, node);
  const labels = links.map(({ v, w, width, height, arrow }, index) => {
    const weight = arrow.isMain ? 4 : 1;
    const label = { width, height, weight, labelpos: 'c', x: 0, y: 0 };
    if (v < 0) graph.setNode(`f${index}`, { width: 1, height: 1 });
    graph.setEdge(v < 0 ? `f${index}` : `n${v}`, `n${w}`, label, `e${index}`);
    return label;
  });
  layout(graph);
  // A state that is linked only with the frame goes to the end of its row, next to the frame.
  for (const [index, { v, w }] of links.entries())
    if (v < 0 && links.filter((other) => other.v === w || other.w === w).length === 1)
      for (const box of [nodes[w], labels[index]]) if (box) box.x = 1e6 + 1e3 * index;
  return [...nodes, ...labels].map(({ x, y, width, height }) => ({
    x: x - width / 2,
    y: y - height / 2,
    width,
    height,
  }));
}

/** Cuts a column into one or more slices, side by side. Every other slice runs backwards, so a path stays connected. */
function foldsOf(column: readonly Box[], links: readonly Link[], gaps: Gaps) {
  const parts = column.length - links.length;
  const rows = new Set(column.slice(0, parts).map(middleOf)).size;
  const most = Math.min(FOLDS_MAX, links.length === 0 ? rows : Math.ceil(rows / 2));
  const whole = boundsOf(column);
  return Array.from({ length: most }, (_, folds) => {
    const sliceOf = (box: Box): number =>
      Math.floor(((middleOf(box) - whole.y) / (whole.height + 1)) * (folds + 1));
    const slices = [...Map.groupBy(column, sliceOf)]
      .sort(([a], [b]) => a - b)
      .map(([, boxes]) => packed(boxes, column, links, gaps))
      .map((boxes) => ({ boxes, bounds: boundsOf([...boxes.values()]) }));
    const cuts = links.reduce((sum, { v, w }) => {
      const [from, to] = [column[v], column[w]];
      return sum + (from && to ? Math.abs(sliceOf(from) - sliceOf(to)) : 0);
    }, 0);
    const gap =
      links.length === 0 ? gaps.margin : FOLD_GAP + Math.min(24, (4 * cuts) / (folds || 1));
    const height = Math.max(...slices.map(({ bounds }) => bounds.height));
    const positions = new Map<Box, Box>();
    let left = 0;
    for (const [index, { boxes, bounds }] of slices.entries()) {
      const isBackwards = index % 2 === 1 && cuts > 0;
      for (const [original, box] of boxes) {
        const [x, y] = [left + box.x - bounds.x, box.y - bounds.y];
        positions.set(original, { ...box, x, y: isBackwards ? height - y - box.height : y });
      }
      left += bounds.width + gap;
    }
    const boxes = column.map((box) => positions.get(box));
    return { boxes, width: left - gap, height, cost: 0.03 * (cuts && cuts + folds) };
  });
}

const middleOf = ({ y, height }: Box): number => Math.round(y + height / 2);

/**
 * Keeps dagre's rows and their order, but makes them no wider than the widest row, because dagre
 * leaves a lane for every long edge. Each box moves towards those that it is linked with.
 */
function packed(boxes: readonly Box[], column: readonly Box[], links: readonly Link[], gaps: Gaps) {
  const parts = column.length - links.length;
  const items = new Map(boxes.map((box) => [box, { ...box, pulls: [] as [Box, number][] }]));
  const middles = [...new Set(boxes.map(middleOf))].sort((a, b) => a - b);
  for (const [index, { v, w, arrow }] of links.entries())
    for (const end of [v, w]) {
      const [label, state] = [parts + index, end].map((at) => items.get(column[at] as Box));
      if (!label || !state) continue;
      const isNear =
        Math.abs(middles.indexOf(middleOf(label)) - middles.indexOf(middleOf(state))) === 1;
      const weight = (arrow.isMain ? 6 : 1) * (isNear ? 1 : 0.1);
      label.pulls.push([state, weight]);
      state.pulls.push([label, weight]);
    }
  const states = new Set(column.slice(0, parts).map(middleOf));
  const rows = middles.map((middle) => {
    const row = [...items.values()].filter((one) => middleOf(one) === middle);
    const gap = states.has(middle) ? gaps.states : gaps.labels;
    let end = 0;
    const offsets = row
      .sort((a, b) => a.x - b.x)
      .map(({ width }) => (end += width + gap) - width - gap);
    return { row, offsets, width: end - gap };
  });
  const widest = Math.max(...rows.map(({ width }) => width));
  for (let sweep = 0; sweep <= SWEEPS; sweep++)
    for (const { row, offsets, width } of rows) {
      // A box's shift is its distance from its place in the tight row. Shifts must not decrease along the row.
      const pools: { sum: number; weight: number; size: number }[] = [];
      for (const [index, { pulls, y, width: own }] of row.entries()) {
        const pool = { sum: (0.01 * (widest - width)) / 2, weight: 0.01, size: 1 };
        // The last sweep looks only upwards, which makes a chain of states straight.
        const above = pulls.filter(([other, weight]) => other.y < y && weight >= 1);
        const used = sweep === SWEEPS && above.length > 0 ? above : pulls;
        for (const [other, weight] of sweep === 0 ? [] : used) {
          pool.sum += weight * (other.x + (other.width - own) / 2 - (offsets[index] ?? 0));
          pool.weight += weight;
        }
        for (
          let last;
          (last = pools.at(-1)) && last.sum / last.weight > pool.sum / pool.weight;
          pools.pop()
        )
          for (const key of ['sum', 'weight', 'size'] as const) pool[key] += last[key];
        pools.push(pool);
      }
      const shifts = pools.flatMap(({ sum, weight, size }) =>
        Array<number>(size).fill(sum / weight),
      );
      for (const [index, item] of row.entries())
        item.x = (offsets[index] ?? 0) + Math.max(0, Math.min(widest - width, shifts[index] ?? 0));
    }
  return items;
}

export function boundsOf(boxes: readonly Box[]): Box {
  const [x, y] = [Math.min(...boxes.map((b) => b.x)), Math.min(...boxes.map((b) => b.y))];
  return {
    x,
    y,
    width: Math.max(...boxes.map((box) => box.x + box.width)) - x,
    height: Math.max(...boxes.map((box) => box.y + box.height)) - y,
  };
}
