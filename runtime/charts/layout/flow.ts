/** Lines up states along the main path, in rows or columns. That takes far less room than a graph. */
import type { ChartState } from '../chart.ts';
import {
  READABLE,
  scaleIn,
  type Layout,
  type PlacedEdge,
  type PlacedState,
  type Size,
} from '../geometry.ts';
import { lineagesOf, planOf } from './plan.ts';
import { headOf, labelOf, nameOf, notesOf } from './text.ts';

/** The length of the arrow to the next state, and the gap between two rows or columns. */
const [STEP, GAP] = [11, 4];

/** Follows the main paths from the states `ids`, depth first. The states that they miss come last. */
function pathFrom(root: ChartState, ids: readonly string[]): ChartState[] {
  const [lineages, path] = [lineagesOf(root), new Set<ChartState>()];
  const exits = Map.groupBy(planOf(root, 'main'), ({ from }) => from);
  const visit = (id: string | undefined): void => {
    const state = id === undefined ? id : lineages.get(id)?.at(-1);
    if (state === undefined || path.has(state)) return;
    path.add(state);
    visit(state.initial);
    for (const { to } of exits.get(state.id) ?? []) visit(to);
  };
  for (const id of [...ids.toReversed(), ...lineages.keys()]) visit(id);
  return [...path];
}

/** An arrow from the box of a state to that of the next, if it has a transition there. */
function stepTo(next: ChartState | undefined, from: ChartState, ...points: PlacedEdge['points']) {
  const transitions = from.transitions.filter(({ targets }) => next && targets.includes(next.id));
  const label = { ...labelOf([]), x: 0, y: 0, width: 0, height: 0 };
  return transitions.length > 0 ? [{ transitions, points, label }] : [];
}

/** The names of all states, wrapped like text. */
export function rowsOf(root: ChartState, width: number): Layout {
  const [states, edges]: [PlacedState[], PlacedEdge[]] = [[], []];
  const path = pathFrom(root, []).slice(1);
  let [x, y, height] = [STEP, GAP, 0];
  for (const [index, state] of path.entries()) {
    const title = nameOf(state.id);
    const box = headOf(title, []);
    if (x > STEP && x + box.width + STEP > width) [x, y] = [STEP, height];
    states.push({ ...box, state, title, x, y, isInitial: state.id === root.initial });
    const end = { x: x + box.width, y: y + box.height / 2 };
    edges.push(...stepTo(path[index + 1], state, end, { ...end, x: end.x + STEP }));
    [x, height] = [end.x + STEP, y + box.height + GAP];
  }
  const frame = { state: root, title: '', lines: [], x: 0, y: 0, width, height };
  return { width, height, states: [frame, ...states], edges };
}

/** Fills the room below and beside the focus view of `ids` with the states that follow, in columns. */
export function withNext(root: ChartState, ids: readonly string[], focus: Layout, room: Size) {
  const [states, edges] = [[...focus.states], [...focus.edges]];
  const path = pathFrom(root, ids).filter(({ id }) => id !== '' && !ids.includes(id));
  let { width, height } = focus;
  for (let x = 0; path.length > 0;) {
    const column: PlacedState[] = [];
    let y = x < focus.width + STEP ? focus.height + 2 * STEP : 0;
    for (const state of path) {
      const title = nameOf(state.id);
      const box = headOf(title, notesOf(state, state.transitions, true));
      if (scaleIn(room, { width: x + box.width, height: y + box.height + STEP }) < READABLE) break;
      column.push({ ...box, state, title, x, y, isNeighbour: true });
      y += box.height + STEP;
    }
    if (column.length === 0 && x >= focus.width + STEP) break;
    const widest = Math.max(0, ...column.map((box) => box.width));
    for (const box of column) {
      const end = { x: x + 2 * STEP, y: box.y + box.height };
      states.push({ ...box, width: widest });
      edges.push(...stepTo(path[1], box.state, end, { ...end, y: end.y + STEP }));
      [width, height] = [Math.max(width, x + widest), Math.max(height, end.y + STEP)];
      path.shift();
    }
    x = column.length > 0 ? x + widest + 2 * GAP : focus.width + STEP;
  }
  return { ...focus, width, height, states, edges };
}
