/** Chooses the layout of a chart for the space that is available, in Node or in the browser. */
import type { Chart, ChartState } from '../chart.ts';
import { READABLE, scaleIn, type Box, type Layout, type Point, type Size } from '../geometry.ts';
import { rowsOf } from './flow.ts';
import { bestOf, shapesOf, type Detail, type Shape } from './place.ts';
import { lineagesOf, planOf, transitionsIn, type Arrows } from './plan.ts';
import { routesOf } from './route.ts';
import { labelOf, linesOf } from './text.ts';

/** Dagre would take many seconds for more arrows. A chart that needs more has none, and lists its transitions. */
const ARROWS_MAX = 250;
/** With more arrows than this, a chart is clearer without the repeated ones. */
const FEW_ARROWS = 10;
/** A chart that must shrink further is too large to scroll through. */
const SCROLLED_MIN = 0.64;
/** The same for a chart with more transitions than this. */
const SCROLLED_TRANSITIONS_MAX = 50;
/** No other style makes a chart this many times larger than the first. */
const GAIN_MAX = 1.9;
/** An overview also shows nested states, until it has this many. */
const OVERVIEW_MIN = 5;
/** The scale at which the names of states are 9 px high. */
export const NAMES_READABLE = 0.75;

/** The styles to try, each with the cost of what it leaves out, on the scale of `Shape.cost`. */
const STYLES: readonly (readonly [Arrows | undefined, Detail, number])[] = [
  [undefined, 'roomy', 0],
  [undefined, 'tight', 0.08],
  ['most', 'brief', 0.2],
  ['main', 'brief', 0.32],
];

const arrowsFor = (root: ChartState): Arrows =>
  planOf(root, 'all').length <= FEW_ARROWS ? 'all' : 'most';

/** Returns a function that picks the best layout of a style. It lays out and routes nothing twice. */
function drawerOf(root: ChartState, wanted: Arrows, detail: Detail) {
  let shapes: Shape[] | undefined;
  const layouts = new Map<Shape, Layout>();
  const shapeIn = (room: Size): Shape => {
    if (shapes === undefined) {
      const plans = ([wanted, 'main'] as const).values().map((one) => planOf(root, one));
      shapes = shapesOf(root, plans.find(({ length }) => length <= ARROWS_MAX) ?? [], detail);
    }
    // Being readable matters most. Beyond the normal size, being tidy matters more than being large.
    return bestOf(shapes, (one) => {
      const scale = scaleIn(room, one);
      return (
        (scale >= READABLE ? 10 : 1) *
        (Math.min(scale, (detail === 'bare' ? 0.9 : 1.05) + scale / 20) / (1 + one.cost))
      );
    });
  };
  const layoutIn = (room: Size): Layout => {
    const shape = shapeIn(room);
    const layout = layouts.get(shape) ?? { ...shape, edges: routesOf(shape, detail !== 'bare') };
    layouts.set(shape, layout);
    return layout;
  };
  return { shapeIn, layoutIn };
}

interface Choice {
  /** Whether the chart neither fits nor can be scrolled through with ease. */
  readonly isLarge: boolean;
  layout(): Layout;
}

/** Returns a function that picks the clearest style that is readable in a room. The arrows are routed on demand. */
export function layoutsOf({ root }: Chart): (room: Size) => Choice {
  const least = transitionsIn(root).length > SCROLLED_TRANSITIONS_MAX ? READABLE : SCROLLED_MIN;
  const styles = STYLES.map(([arrows, detail, cost]) => ({
    ...drawerOf(root, arrows ?? arrowsFor(root), detail),
    cost,
  }));
  return (room) => {
    const tried: { style: (typeof styles)[number]; scale: number; cost: number }[] = [];
    for (const style of styles) {
      if (tried.some(({ scale, cost }) => cost <= style.cost || scale * GAIN_MAX < least)) break;
      const shape = style.shapeIn(room);
      const scale = scaleIn(room, shape);
      tried.push({ style, scale, cost: scale >= READABLE ? style.cost + shape.cost : 100 - scale });
    }
    const best = bestOf(tried, ({ cost }) => -cost);
    const isLarge = best.scale < least;
    // A large chart has to be scrolled through anyway, so it may as well be complete.
    const { style } = isLarge ? (tried[0] ?? best) : best;
    return { isLarge, layout: () => style.layoutIn(room) };
  };
}

/** The layout of an exported picture, which leaves out no action. */
export function pictureOf({ root }: Chart, arrows = arrowsFor(root)): Layout {
  return drawerOf(root, arrows, 'roomy').layoutIn({ width: 1_600, height: 1_200 });
}

/** Returns a function that lays out the names of the top-level states: as a graph if that fits, or else in rows. */
export function overviewsOf({ root }: Chart): (room: Size) => Layout {
  const lineages = lineagesOf(root);
  const sizes = [...lineages.values()].map(({ length }) => length).sort((a, b) => a - b);
  const depth = sizes[OVERVIEW_MIN] ?? Infinity;
  const shown = (id: string): string => lineages.get(id)?.slice(0, depth).at(-1)?.id ?? '';
  const collapsed = (state: ChartState, level: number): ChartState => ({
    ...state,
    states: level < depth ? state.states.map((one) => collapsed(one, level + 1)) : [],
    transitions: (level < depth ? state.transitions : transitionsIn(state)).map((one) => ({
      ...one,
      source: state.id,
      targets: one.targets.map(shown),
    })),
  });
  const top = collapsed(root, 1);
  const { shapeIn, layoutIn } = drawerOf(top, 'main', 'bare');
  return (room) =>
    scaleIn(room, shapeIn(room)) >= NAMES_READABLE
      ? layoutIn(room)
      : rowsOf(top, room.width / NAMES_READABLE - 2);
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
        const arrow = arrows.find((some) => some.to === to && some.transitions.includes(one));
        const { x, y } = boxById(to);
        const start = { x: from.x + from.width, y: from.y };
        const points = arrow?.points ?? [start, { x, y }];
        const box = arrow?.label ?? { ...from, ...labelOf(linesOf(one, false)) };
        const label = { ...boxOf(box), text: one.label };
        edges.push(
          index > 0 ? { id: `${one.id}|${index}`, points } : { id: one.id, points, label },
        );
      }
  }
  return { width, height, boxes: Object.fromEntries(boxes), edges };
}

const boxOf = ({ x, y, width, height }: Box): Box => ({ x, y, width, height });
