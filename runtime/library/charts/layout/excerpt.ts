/** Draws as much of a large chart as is readable, starting from some of its states. */
import { withOrder, type Chart, type ChartState } from '../chart.ts';
import type { Layout, Size } from '../geometry.ts';
import { focusOf } from './focus.ts';
import { fillOf, fittedLayout } from './layout.ts';
import { lineagesOf, transitionsIn, type Lineages } from './plan.ts';

/** The shares of the room that an excerpt aims to fill, until one fits. */
const FILLS = [0.62, 0.5, 0.35, 0];
/** More states are readable on no screen. */
const STATES_MAX = 60;

/** The states by their distance from `ids`, parents first. Those that follow come before those that precede. */
function nearestFirst(root: ChartState, lineages: Lineages, ids: readonly string[]): string[] {
  const order = new Set<ChartState>();
  const add = (id = ''): void => {
    for (const state of lineages.get(id) ?? []) order.add(state);
  };
  const transitions = transitionsIn(root);

  for (const id of ['', ...ids]) add(id);
  for (const goesBack of [false, true])
    for (const state of order) {
      if (order.size > STATES_MAX) break;
      const isEntered = state.states.some((child) => order.has(child));
      if (!isEntered || goesBack) add(state.initial);
      if (state.type === 'parallel') for (const { id } of state.states) add(id);
      if (state !== root || goesBack)
        for (const id of state.transitions.flatMap(({ targets }) => targets)) add(id);
      if (goesBack)
        for (const { source, targets } of transitions) if (targets.includes(state.id)) add(source);
    }
  return [...order].map(({ id }) => id);
}

/** Keeps the states `drawn` with all their transitions, and only the names of the states that those lead to. */
function pruned(root: ChartState, drawn: ReadonlySet<string>): ChartState {
  const targets = new Set(
    transitionsIn(root).flatMap((transition) =>
      transition.source !== '' && drawn.has(transition.source) ? transition.targets : [],
    ),
  );

  const namesIn = ({ id, key, type, history, states }: ChartState, prefix = ''): ChartState[] => {
    const empty = { tags: [], entry: [], exit: [], invokes: [], transitions: [], states: [] };
    const name = { id, key: `${prefix}${key}`, type, ...(history && { history }), ...empty };
    return [
      ...(targets.has(id) ? [name] : []),
      ...states.flatMap((child) => namesIn(child, `${key}.`)),
    ];
  };
  const keep = (state: ChartState): ChartState => {
    const states = state.states.flatMap((child) =>
      drawn.has(child.id) ? [keep(child)] : namesIn(child),
    );
    const missing = state.states.filter(
      (child) => !states.some(({ id }) => id === child.id),
    ).length;
    return {
      ...state,
      states,
      key: missing > 0 && state !== root ? `${state.key} (${missing} not drawn)` : state.key,
    };
  };
  return keep(root);
}

/** `ids` are the states that it must show, outermost first. */
export function excerptOf(chart: Chart, ids: readonly string[], room: Size): Layout {
  const root = withOrder(chart.root);
  const order = nearestFirst(root, lineagesOf(root), ids);
  const least = new Set(['', ...ids]).size;
  const partOf = (count: number): ChartState => pruned(root, new Set(order.slice(0, count)));

  const fills: number[] = [];
  while (least + fills.length < order.length && (fills.at(-1) ?? 0) < 1)
    fills.push(fillOf(partOf(least + fills.length + 1), room, 'brief'));
  const counts = FILLS.map((most) => least + 1 + fills.findLastIndex((fill) => fill <= most));

  for (const count of new Set(counts)) {
    const layout = fittedLayout(partOf(count), room, ids);
    if (!layout) continue;

    const drawn = new Set(order.slice(0, count));
    const states = layout.states.map((box) => ({ ...box, isNeighbour: !drawn.has(box.state.id) }));
    return { ...layout, states, isFocus: true };
  }
  return focusOf(chart, ids, room);
}
