/**
 * Lays out the outline of a large chart: state names only, with compound states collapsed and one
 * arrow for each pair of states. It runs in the browser, so expanding a state needs no request.
 */
import { Graph, layout } from '@dagrejs/dagre';
import { statesOf, type Chart, type ChartState, type ChartTransition } from './chart.ts';
import { cut, NOTE, PADDING, TITLE } from './elk-graph.ts';
import type { Box, Layout, PlacedEdge, Point } from './geometry.ts';

export interface OutlineEdge extends PlacedEdge {
  readonly from: string;
  readonly to: string;
  /** Whether `to` is entered by default when `from` is entered. */
  readonly isInitial: boolean;
  /** The transitions that the arrow represents. Empty if it only points to an initial state. */
  readonly transitions: readonly ChartTransition[];
}

/** For an expanded state, `boxes` holds its title, which is where its arrows start and end. */
export interface Outline extends Layout {
  /** The visible states, parents first. */
  readonly states: readonly ChartState[];
  /** The frame around each expanded state, except for the root. */
  readonly frames: Readonly<Record<string, Box>>;
  readonly edges: readonly OutlineEdge[];
}

interface Arrow {
  readonly from: string;
  readonly to: string;
  readonly isInitial: boolean;
  readonly transitions: ChartTransition[];
}

/** A chart opens as an outline if it has more states than this and does not fit on a screen. */
const SMALL = { states: 10, width: 1_000, height: 800 };
/** A larger outline would block the browser for seconds. */
const ELEMENTS_MAX = 500;
const HEIGHT = 24;
const MARGIN = 8;
const SPACING = { nodesep: 34, edgesep: 12, ranksep: 14 };

export const isLarge = (chart: Chart, { width, height }: Layout): boolean =>
  [...statesOf(chart.root)].length - 1 > SMALL.states &&
  (width > SMALL.width || height > SMALL.height);

/** Whether the state `id` is `outer` or one of its descendants. */
export const isWithin = (id: string, outer: string): boolean =>
  outer === '' || id === outer || id.startsWith(`${outer}.`);

/** Returns undefined if the outline is too large to lay out, or if the layout engine fails. */
export function outlineOf({ root }: Chart, expanded: ReadonlySet<string>): Outline | undefined {
  const isOpen = ({ id, states }: ChartState): boolean =>
    id === '' || (states.length > 0 && expanded.has(id));
  const graph = new Graph({ compound: true, multigraph: true }).setGraph({ ...SPACING });
  const states: ChartState[] = [];
  /** Maps each state to the visible state that represents it. */
  const shownAs = new Map<string, string>();
  const add = (state: ChartState, frame?: string): void => {
    const { id } = state;
    states.push(state);
    shownAs.set(id, id);
    const own = isOpen(state) && id !== '' ? `frame|${id}` : undefined;
    if (own) graph.setNode(own, {});
    if (own && frame) graph.setParent(own, frame);
    graph.setNode(`state|${id}`, { width: widthOf(state, isOpen(state)), height: HEIGHT });
    const parent = own ?? frame;
    if (parent) graph.setParent(`state|${id}`, parent);
    if (isOpen(state)) for (const child of state.states) add(child, own);
    else for (const inner of statesOf(state)) shownAs.set(inner.id, id);
  };
  add(root);

  const arrows = new Map<string, Arrow>();
  const connect = (source: string, target: string, transition?: ChartTransition): void => {
    const [from = '', to = ''] = [shownAs.get(source), shownAs.get(target)];
    if (from === to) return;
    const id = `${from}>${to}`;
    const arrow = arrows.get(id) ?? { from, to, isInitial: !transition, transitions: [] };
    if (transition) arrow.transitions.push(transition);
    arrows.set(id, arrow);
  };
  for (const { id, initial, type, states: children } of states.filter(isOpen))
    for (const child of children)
      if (child.id === initial || type === 'parallel') connect(id, child.id);
  for (const { transitions } of statesOf(root))
    for (const one of transitions) for (const to of one.targets) connect(one.source, to, one);
  if (states.length + arrows.size > ELEMENTS_MAX) return undefined;
  // Every edge is laid out downwards, so the states appear in the order of their definition.
  const order = new Map(states.map(({ id }, index) => [id, index]));
  const isUpward = ({ from, to }: Arrow): boolean => (order.get(from) ?? 0) > (order.get(to) ?? 0);
  const endsOf = (arrow: Arrow): [string, string] => {
    const [from, to] = [`state|${arrow.from}`, `state|${arrow.to}`];
    return isUpward(arrow) ? [to, from] : [from, to];
  };
  for (const [id, arrow] of arrows) graph.setEdge(...endsOf(arrow), {}, id);

  try {
    layout(graph);
  } catch {
    // Dagre fails on some nested graphs. The caller then shows the full chart.
    return undefined;
  }
  const pointsOf = (id: string, arrow: Arrow): readonly Point[] =>
    (graph.edge(...endsOf(arrow), id) as { readonly points: readonly Point[] }).points;
  // The size that dagre reports does not include edges that run outside all nodes.
  const size = graph.graph() as Box;
  const xs = [...arrows].flatMap(([id, arrow]) => pointsOf(id, arrow).map(({ x }) => x));
  const left = Math.min(0, ...xs) - MARGIN;
  const moved = ({ x, y }: Point): Point => ({ x: x - left, y: y + MARGIN });
  const boxesOf = (kind: string, of: readonly ChartState[]): Record<string, Box> =>
    Object.fromEntries(
      of.map(({ id }) => {
        const { x, y, width, height } = graph.node(`${kind}|${id}`) as Box;
        return [id, { ...moved({ x: x - width / 2, y: y - height / 2 }), width, height }];
      }),
    );
  return {
    width: Math.max(size.width, ...xs) + MARGIN - left,
    height: size.height + 2 * MARGIN,
    states,
    boxes: boxesOf('state', states),
    frames: boxesOf('frame', states.slice(1).filter(isOpen)),
    edges: [...arrows].map(([id, arrow]) => {
      const points = pointsOf(id, arrow).map(moved);
      return { id, ...arrow, points: isUpward(arrow) ? points.toReversed() : points };
    }),
  };
}

/** The number of states that a collapsed state hides. */
export const hiddenText = (state: ChartState): string => {
  const count = [...statesOf(state)].length - 1;
  return count === 1 ? '1 state' : `${count} states`;
};

/** A collapsed state also has room for the name of its active child. */
function widthOf(state: ChartState, isOpen: boolean): number {
  const isCompound = state.states.length > 0 && state.id !== '';
  const title = (cut(state.key).length + (isCompound ? 2 : 0)) * TITLE.width;
  const notes =
    isCompound && !isOpen ? [hiddenText(state), ...state.states.map(({ key }) => cut(key))] : [];
  const note = Math.max(0, ...notes.map(({ length }) => (length + 2) * NOTE.width));
  return Math.ceil(title + note + 2 * PADDING);
}
