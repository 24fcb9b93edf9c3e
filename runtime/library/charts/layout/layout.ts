/** Chooses the layout of a chart for the space that is available, in Node or in the browser. */
import { withOrder, type Chart, type ChartState } from '../chart.ts';
import { READABLE, scaleIn, type Box, type Layout, type Point, type Size } from '../geometry.ts';
import { areaNeeded, bestOf, packedShape, shapesOf, type Shape } from './place.ts';
import { planOf, transitionsIn, type Arrows } from './plan.ts';
import { cross, routesOf } from './route.ts';
import { labelOf, linesOf, type Detail } from './text.ts';

/** Dagre would take many seconds for more arrows. A chart that needs more has none, and lists its transitions. */
const ARROWS_MAX = 250;
/** With more arrows than this, a chart is clearer without the repeated ones. */
const FEW_ARROWS = 10;
/** A chart that must shrink further is too large to scroll through. */
const SCROLLED_MIN = 0.64;
/** The same for a chart with more transitions than this. */
const SCROLLED_TRANSITIONS_MAX = 20;
/** With more crossings for each arrow, a packed chart is too tangled to follow. */
const CROSSINGS_MAX = 0.8;

interface Style {
  readonly detail: Detail;
  /** The greatest share of the room that the estimated area may have, for the style to be worth trying. */
  readonly fillMax: number;
  /** Packs the chart instead of layering it. These are the proportions to try for groups, relative to the room's. */
  readonly stretches?: readonly number[];
  /** The cost of what it leaves out, on the scale of `Shape.cost`. */
  readonly cost: number;
  readonly arrows?: Arrows;
}

/** The styles to try, clearest first. */
const STYLES: readonly Style[] = [
  { detail: 'roomy', fillMax: 0.45, cost: 0 },
  { detail: 'tight', fillMax: 0.6, cost: 0.08 },
  { detail: 'tight', fillMax: 0.75, cost: 0.3, stretches: [1] },
  { detail: 'brief', fillMax: 0.55, cost: 0.35, arrows: 'most' },
  { detail: 'brief', fillMax: 0.92, cost: 0.55, arrows: 'most', stretches: [1, 1.3, 0.6] },
];

const arrowsFor = (root: ChartState): Arrows =>
  planOf(root, 'all').length <= FEW_ARROWS ? 'all' : 'most';

function planFor(root: ChartState, wanted = arrowsFor(root), pinned?: readonly string[]) {
  const plans = ([wanted, 'main'] as const).values().map((arrows) => planOf(root, arrows, pinned));
  return plans.find(({ length }) => length <= ARROWS_MAX) ?? [];
}

/** Being readable matters most. Beyond the normal size, being tidy matters more than being large. */
const bestIn = (room: Size, shapes: readonly Shape[]): Shape =>
  bestOf(shapes, (shape) => {
    const scale = scaleIn(room, shape);
    return ((scale >= READABLE ? 10 : 1) * Math.min(scale, 1.05 + scale / 20)) / (1 + shape.cost);
  });

const routed = (shape: Shape, detail?: Detail): Layout => ({
  ...shape,
  edges: routesOf(shape),
  isBrief: detail === 'brief',
});

/** The room in the units of a chart that is just readable. */
const unitsOf = ({ width, height }: Size): Size => ({
  width: width / READABLE,
  height: height / READABLE,
});

/** The share of the room that a chart needs at the least. */
export const fillOf = (
  root: ChartState,
  room: Size,
  detail: Detail,
  plan = planFor(root),
): number => (areaNeeded(root, plan, detail) * READABLE ** 2) / (room.width * room.height);

const isTangled = ({ edges }: Layout): boolean =>
  edges.flatMap((edge, index) => edges.slice(0, index).filter((other) => cross(edge, other)))
    .length >
  CROSSINGS_MAX * edges.length;

/** The clearest layout that is readable in `room`, if there is one. The states `pinned` keep all their arrows. */
export function fittedLayout(
  root: ChartState,
  room: Size,
  pinned: readonly string[],
): Layout | undefined {
  let best: { shape: Shape; detail: Detail; cost: number } | undefined;
  for (const { detail, fillMax, cost, arrows, stretches } of STYLES) {
    if (best && best.cost <= cost) break;
    const plan = planFor(root, arrows, pinned);
    const isCheap = plan.length <= FEW_ARROWS && !stretches;
    if (!isCheap && fillOf(root, room, detail, plan) > fillMax) continue;

    if (stretches && root.states.length > 0) {
      const shapes = stretches
        .values()
        .map((stretch) => packedShape(root, plan, detail, unitsOf(room), stretch));
      const fitting = shapes.find((shape) => scaleIn(room, shape) >= READABLE);
      const layout = fitting && routed(fitting, detail);
      if (layout && !isTangled(layout)) return layout;
      continue;
    }

    const shape = bestIn(room, shapesOf(root, plan, detail));
    const total = cost + shape.cost;
    if (scaleIn(room, shape) >= READABLE && total < (best?.cost ?? Infinity))
      best = { shape, detail, cost: total };
  }
  return best && routed(best.shape, best.detail);
}

interface Choice {
  /** Whether the chart neither fits nor can be scrolled through with ease. */
  readonly isLarge: boolean;
  layout(): Layout;
}

/** Lays out a whole chart for a room. A large one is laid out on demand. */
export function layoutIn(chart: Chart, room: Size, pinned: readonly string[] = []): Choice {
  const root = withOrder(chart.root);
  let layout = fittedLayout(root, room, pinned);
  if (!layout && transitionsIn(root).length <= SCROLLED_TRANSITIONS_MAX) {
    const shape = bestIn(room, shapesOf(root, planFor(root, 'most'), 'brief'));
    if (scaleIn(room, shape) >= SCROLLED_MIN) layout = routed(shape, 'brief');
  }

  // A large chart has to be scrolled through anyway, so it may as well be complete.
  const complete = (): Shape => {
    const plan = planFor(root);
    const layered = bestIn(room, shapesOf(root, plan, 'roomy'));
    if (plan.length <= FEW_ARROWS) return layered;

    const growth = Math.sqrt(1.4 * fillOf(root, room, 'tight', plan)) / READABLE;
    const packed = packedShape(root, plan, 'tight', {
      width: room.width * growth,
      height: room.height * growth,
    });
    return scaleIn(room, packed) > 1.25 * scaleIn(room, layered) ? packed : layered;
  };
  return { isLarge: !layout, layout: () => (layout ??= routed(complete())) };
}

/** The layout of an exported picture, which leaves out and shortens nothing. */
export function pictureOf(chart: Chart, arrows?: Arrows): Layout {
  const root = withOrder(chart.root);
  return routed(
    bestIn({ width: 1_600, height: 1_200 }, shapesOf(root, planFor(root, arrows), 'full')),
  );
}

/**
 * The `layout` field of the REST API: boxes by state id, and an edge to each initial state and to each
 * target of a transition. A transition that the picture lists in its state gets a straight, unrouted edge.
 */
export function jsonLayoutOf(chart: Chart) {
  const { width, height, states, edges: arrows } = pictureOf(chart, 'all');
  const boxes = new Map(states.map((one) => [one.state.id, boxOf(one)]));
  const boxById = (id: string): Box => boxes.get(id) ?? { x: 0, y: 0, width, height };
  const edges: { id: string; points: readonly Point[]; label?: Box & { text: string } }[] = [];
  for (const { state, ...from } of states) {
    if (state.initial !== undefined) {
      const [id, { x, y }] = [`${state.id}|initial`, boxById(state.initial)];
      const dot = { x: x - 8, y: y + 1 };
      boxes.set(id, { x: dot.x - 3, y: dot.y - 3, width: 6, height: 6 });
      edges.push({ id, points: [dot, { x, y: y + 12 }] });
    }
    for (const one of state.transitions)
      for (const [index, to] of one.targets.entries()) {
        const arrow = arrows.find(
          (some) => some.to === to && some.transitions.some(({ id }) => id === one.id),
        );
        const { x, y } = boxById(to);
        const start = { x: from.x + from.width, y: from.y };
        const points = arrow?.points ?? [start, { x, y }];
        const box = arrow?.label ?? { ...from, ...labelOf(linesOf(one, 'full')) };
        const label = { ...boxOf(box), text: one.label };
        edges.push(
          index > 0 ? { id: `${one.id}|${index}`, points } : { id: one.id, points, label },
        );
      }
  }
  return { width, height, boxes: Object.fromEntries(boxes), edges };
}

const boxOf = ({ x, y, width, height }: Box): Box => ({ x, y, width, height });
