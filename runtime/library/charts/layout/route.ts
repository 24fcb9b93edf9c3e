/**
 * Routes arrows at right angles, by an A* search on a grid. An arrow takes the direct route if its label
 * fits beside the others there, and otherwise passes the place reserved for the label.
 * Obstacles are expensive and not forbidden, so there is always a route.
 */
import {
  initialMarkOf,
  type Box,
  type PlacedEdge,
  type PlacedState,
  type Point,
} from '../geometry.ts';
import type { Label, Shape } from './place.ts';
import { isWithin, lineagesOf } from './plan.ts';
import { headOf } from './text.ts';

/** The distance between neighbouring tracks, unless the grid would exceed `CELLS_MAX`. */
const TRACK = 5;
const CELLS_MAX = 200_000;
/** The costs of entering a cell. */
const COST = { step: 4, bend: 24, beside: 5, close: 9, crossing: 60, shared: 200, obstacle: 600 };
/** The directions: right, down, left and up. `direction % 2` is the axis. */
const DIRECTIONS = [0, 1, 2, 3];

export function routesOf(shape: Shape): PlacedEdge[] {
  const grid = new Grid(shape);
  const lengthOf = (label: Label): number =>
    [label.arrow.from, label.arrow.to].reduce(
      (sum, id) => sum + distance(grid.stateOf(id), centreOf(label)),
      label.arrow.isMain ? 0 : 200,
    );
  // The main path and other short arrows get the straightest routes.
  return shape.labels.toSorted((a, b) => lengthOf(a) - lengthOf(b)).map((one) => grid.route(one));
}

/** Whether two routes, which run at right angles, cross. */
export function cross(first: PlacedEdge, second: PlacedEdge): boolean {
  const legsOf = ({ points }: PlacedEdge) =>
    points.slice(1).map((to, index) => [points[index] ?? to, to] as const);
  const isBetween = (value: number, from: number, to: number): boolean =>
    (value - from) * (value - to) < 0;
  const others = legsOf(second);
  return legsOf(first).some(([a, b]) =>
    others.some(
      ([c, d]) =>
        (isBetween(c.x, a.x, b.x) && isBetween(a.y, c.y, d.y)) ||
        (isBetween(a.x, c.x, d.x) && isBetween(c.y, a.y, b.y)),
    ),
  );
}

const centreOf = (box: Box): Point => ({ x: box.x + box.width / 2, y: box.y + box.height / 2 });

/** The distance from `value` to the range that starts at `from`. */
const gapTo = (from: number, size: number, value: number): number =>
  Math.max(0, from - value, value - from - size);

const distance = (box: Box, { x, y }: Point): number =>
  gapTo(box.x, box.width, x) + gapTo(box.y, box.height, y);

/** `nodes` are the cells and directions of the route, and `points` its corners. */
interface Route {
  readonly cost: number;
  readonly nodes: readonly number[];
  readonly points: readonly Point[];
}

/** Moves a point to the side of `box` that a route in this direction crosses there. */
function onFrame(box: Box, point: Point, direction: number): Point {
  const [axis, size] = direction % 2 === 0 ? (['x', 'width'] as const) : (['y', 'height'] as const);
  return { ...point, [axis]: box[axis] + (point[axis] > centreOf(box)[axis] ? box[size] : 0) };
}

/** An arrow prefers the middle of a side. */
const offCentre = (box: Box, { x, y }: Point, direction: number): number =>
  Math.round(Math.abs(direction % 2 === 0 ? y - centreOf(box).y : x - centreOf(box).x) / 5);

class Grid {
  readonly #states: readonly PlacedState[];
  readonly #lineages;
  readonly #track: number;
  readonly #columns: number;
  /** For each cell: the index of the innermost state, or -1 outside of the chart. */
  readonly #owners: Int16Array;
  /** For each cell and axis: the extra cost of entering it. */
  readonly #costs: Uint16Array;
  /** For each cell and direction: the cost of the best route so far, and that route's previous step. */
  readonly #best: Int32Array;
  readonly #before: Int32Array;

  constructor({ width, height, states, labels }: Shape) {
    this.#states = states;
    this.#lineages = lineagesOf((states[0] as PlacedState).state);
    this.#track = Math.max(TRACK, Math.sqrt((width * height) / CELLS_MAX));
    this.#columns = Math.ceil(width / this.#track) + 5;
    const cells = this.#columns * (Math.ceil(height / this.#track) + 5);
    this.#owners = new Int16Array(cells).fill(-1);
    this.#costs = new Uint16Array(2 * cells);
    [this.#best, this.#before] = [new Int32Array(4 * cells), new Int32Array(4 * cells)];
    for (const [index, box] of states.entries()) {
      for (const cell of this.#cellsIn(box)) this.#owners[cell] = index;
      // Keep clear of the frame, which also leaves room for arrowheads.
      for (const y of [box.y, box.y + box.height]) this.#clear({ ...box, y, height: 0 }, 0);
      for (const x of [box.x, box.x + box.width]) this.#clear({ ...box, x, width: 0 }, 1);
      if (box.isInitial) this.#add(initialMarkOf(box).box, 0, COST.shared);
      if (box.state.states.length === 0) continue;
      const texts = [{ ...headOf(box.title, []), x: 0, y: 0 }];
      for (const line of box.lines)
        texts.push({ ...headOf('', [line]), x: line.x - 8, y: line.y - 10, height: 14 });
      for (const text of texts)
        this.#add({ ...text, x: box.x + text.x, y: box.y + text.y }, 0, COST.obstacle);
    }
    for (const label of labels) this.#cover(label, 1);
  }

  stateOf = (id: string) => this.#states.find(({ state }) => state.id === id) as PlacedState;

  route(reserved: Label): PlacedEdge {
    const { from, to, transitions } = reserved.arrow;
    const isInward = isWithin(this.#lineages, to, from);
    this.#cover(reserved, -1);
    const direct = isInward ? undefined : this.#search(this.stateOf(from), to);
    let [routes, label] = [direct ? [direct] : [], reserved];
    const labelBox = direct && reserved.lines.length > 0 && this.#placeOn(direct, reserved);
    if (labelBox && direct.points.length <= 3) label = { ...reserved, ...labelBox };
    else if (reserved.lines.length > 0) {
      const head = this.#search(reserved, to, centreOf(reserved));
      this.#occupy(head, 1);
      const tail = this.#search(reserved, from, centreOf(reserved), isInward);
      this.#occupy(head, -1);
      // The two halves do not pay for the route through the label.
      if (labelBox && direct.cost < head.cost + tail.cost + COST.bend)
        label = { ...reserved, ...labelBox };
      else routes = [{ ...tail, points: tail.points.toReversed() }, head];
    }
    for (const route of routes) this.#occupy(route, 1);
    this.#cover(label, 1);
    const { x, y, width, height, lines } = label;
    const points = routes.flatMap((route) => route.points);
    return { to, transitions, points, label: { x, y, width, height, lines } };
  }

  /** Finds a free place for a label on a route, preferably on a straight part not far from the source. */
  #placeOn({ nodes, points }: Route, { width, height }: Box): Box | undefined {
    const wanted = Math.min(nodes.length / 2, 24);
    const candidates = nodes.map((node, index) => {
      const { x, y } = this.#pointOf(node >> 2);
      const box = { x: x - width / 2, y: y - height / 2, width, height };
      const hidesBend = points.some((point) => distance(box, point) < 10);
      return { box, node, cost: Math.abs(index - wanted) + (hidesBend ? 100 : 0) };
    });
    const isFree = (cell: number): boolean =>
      Math.max(this.#costs[2 * cell] ?? Infinity, this.#costs[2 * cell + 1] ?? 0) < COST.shared;
    return candidates
      .sort((a, b) => a.cost - b.cost)
      .find(({ box }) => box.x > 0 && this.#cellsIn(box, 5).every(isFree))?.box;
  }

  /** Returns the cheapest route to the frame of the state `id`: from a label near `anchor`, or else from a state's frame. */
  #search(start: Box, id: string, anchor?: Point, isFromInside = false): Route {
    const goal = this.stateOf(id);
    const ids = this.#states.map(({ state }) => state.id);
    const inGoal = [false, ...ids.map((stateId) => isWithin(this.#lineages, stateId, id))];
    const home = anchor
      ? this.#owners[this.#cellAt(anchor)]
      : this.#states.findIndex((placed) => placed === start);
    const ends = [id, ids[home ?? 0] ?? ''];
    const isOpen = this.#states.map(
      (placed) =>
        placed !== start && ends.some((end) => isWithin(this.#lineages, end, placed.state.id)),
    );
    const hasArrived = (cell: number) => inGoal[(this.#owners[cell] ?? -1) + 1] !== isFromInside;

    const best = this.#best.fill(2 ** 30);
    const before = this.#before;
    /** The nodes to visit, by their estimated total cost. */
    const buckets: number[][] = [];
    let cheapest = 0;
    const [left, top] = [goal.x / this.#track + 2, goal.y / this.#track + 2];
    const [width, height] = [goal.width / this.#track, goal.height / this.#track];
    const relax = (node: number, cost: number, previous: number): void => {
      if (cost >= (best[node] ?? 0)) return;
      best[node] = cost;
      before[node] = previous;
      const column = (node >> 2) % this.#columns;
      const row = ((node >> 2) - column) / this.#columns;
      const rest = Math.floor(gapTo(left, width, column) + gapTo(top, height, row)) * COST.step;
      (buckets[Math.max(cheapest, cost + rest)] ??= []).push(node);
    };

    const steps = [1, this.#columns, -1, -this.#columns];
    const startCells = anchor
      ? [
          this.#cellAt(anchor),
          ...this.#cellsIn({ ...start, x: start.x + 8, width: start.width - 16 }, -6),
        ]
      : this.#cellsIn(start);
    for (const cell of startCells)
      for (const direction of DIRECTIONS) {
        const point = this.#pointOf(cell);
        const next = cell + (steps[direction] ?? 0);
        // Moving along a label's text is cheap, so that arrows meet it at its ends.
        if (anchor)
          relax(
            4 * cell + direction,
            Math.round(Math.abs(point.x - anchor.x) * 0.6 + Math.abs(point.y - anchor.y)),
            -1,
          );
        else if (this.#owners[cell] === home && distance(start, this.#pointOf(next)) > 0)
          relax(4 * cell + direction, offCentre(start, point, direction), -1);
      }

    for (; ; cheapest++)
      for (let node; (node = buckets[cheapest]?.pop()) !== undefined;) {
        if (hasArrived(node >> 2)) return this.#routeTo(node, goal, anchor ? undefined : start);
        for (const direction of DIRECTIONS) {
          const cell = (node >> 2) + (steps[direction] ?? 0);
          const owner = this.#owners[cell] ?? -1;
          const turn = (direction - node) & 3;
          const isEnd = hasArrived(cell);
          if (turn === 2 || (owner < 0 && !isEnd)) continue;
          let cost = COST.step + (this.#costs[2 * cell + (direction % 2)] ?? 0);
          // A bend also pays for the other axis, so that it happens neither at a frame nor on an arrow.
          if (turn !== 0) cost += COST.bend + (this.#costs[2 * (node >> 2) + (direction % 2)] ?? 0);
          if (isEnd) cost += offCentre(goal, this.#pointOf(cell), direction);
          else if (!isOpen[owner]) cost += COST.obstacle;
          relax(4 * cell + direction, (best[node] ?? 0) + cost, node);
        }
      }
  }

  #routeTo(last: number, goal: Box, source: Box | undefined): Route {
    const nodes: number[] = [];
    for (let node = last; node >= 0; node = this.#before[node] ?? -1) nodes.unshift(node);
    const [first = last] = nodes;
    const start = this.#pointOf(first >> 2);
    const bends = nodes.filter((node, index) => node % 4 !== (nodes[index + 1] ?? node) % 4);
    const points = [
      source ? onFrame(source, start, first) : start,
      ...bends.map((node) => this.#pointOf(node >> 2)),
      onFrame(goal, this.#pointOf(last >> 2), last),
    ];
    return { cost: this.#best[last] ?? 0, nodes, points };
  }

  #occupy({ nodes }: Route, sign: 1 | -1): void {
    for (const node of nodes) {
      const [cell, along] = [node >> 2, node % 2];
      const across = along === 0 ? this.#columns : 1;
      this.#raise(cell, along, sign * COST.shared);
      this.#raise(cell, 1 - along, sign * COST.crossing);
      for (const side of [-across, across]) this.#raise(cell + side, along, sign * COST.beside);
    }
  }

  #cover(label: Label, sign: 1 | -1): void {
    if (label.lines.length > 0) this.#add(label, 2, sign * COST.obstacle);
  }

  #clear(side: Box, axis: number): void {
    for (const cell of this.#cellsIn(side, 8)) this.#raise(cell, axis, COST.close);
    for (const cell of this.#cellsIn(side, 4)) this.#raise(cell, axis, COST.shared);
  }

  #add(box: Box, margin: number, cost: number): void {
    for (const cell of this.#cellsIn(box, margin))
      for (const axis of [0, 1]) this.#raise(cell, axis, cost);
  }

  #raise(cell: number, axis: number, cost: number): void {
    this.#costs[2 * cell + axis] = (this.#costs[2 * cell + axis] ?? 0) + cost;
  }

  /** The grid has a border of two cells around the chart. */
  #cellAt = ({ x, y }: Point): number =>
    (Math.round(y / this.#track) + 2) * this.#columns + Math.round(x / this.#track) + 2;

  #pointOf = (cell: number): Point => ({
    x: ((cell % this.#columns) - 2) * this.#track,
    y: (Math.floor(cell / this.#columns) - 2) * this.#track,
  });

  *#cellsIn({ x, y, width, height }: Box, margin = 0): Generator<number> {
    const first = (from: number): number => Math.ceil((from - margin) / this.#track) * this.#track;
    for (let row = first(y); row <= y + height + margin; row += this.#track)
      for (let column = first(x); column <= x + width + margin; column += this.#track)
        yield this.#cellAt({ x: column, y: row });
  }
}
