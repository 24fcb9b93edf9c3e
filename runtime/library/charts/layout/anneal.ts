/**
 * Spreads linked boxes over an area by simulated annealing. A layered layout of a large graph is mostly
 * empty, while this one fills a pane of any shape. The same seed gives the same result.
 */
import type { Box, Point, Size } from '../geometry.ts';

/** The visits to each box, and the places that a visit tries. With many boxes, there are fewer visits. */
const EFFORT = { rounds: 160, tries: 7, pairs: 600_000, pushes: 250 };
/** In units of length. */
const COST = { crossing: 110, throughBox: 60, bend: 22, backwards: 0.35, start: 1 };
const TEMPERATURE = { first: 110, last: 3 };
/** The cost of overlapping by one unit. At first, boxes can pass through each other. Margins may overlap a little in the end. */
const OVERLAP = { first: 2.5, last: 80, tolerated: 6 };
/** The distance between the places that are tried for a box that still overlaps in the end. */
const SEARCH_STEP = 8;

/** One half of an arrow: between a label and a state, by the indexes of their boxes. */
export interface Tie {
  readonly label: number;
  readonly part: number;
  /** The state, relative to the centre of the part that contains it. */
  readonly end: Box;
  readonly weight: number;
  /** 1 if the state should follow the label in reading order, -1 if it should precede it, or else 0. */
  readonly flow: number;
}

/** A centre, and half of the width and of the height. */
interface Body {
  x: number;
  y: number;
  readonly rx: number;
  readonly ry: number;
  readonly wires: Wire[];
}

/** A tie as a straight line, from the label's centre (x, y) to the closest point of the state. */
class Wire {
  x = 0.5;
  y = 0.5;
  dx = 0.5;
  dy = 0.5;
  readonly label: Body;
  readonly part: Body;
  readonly tie: Tie;

  constructor(tie: Tie, bodies: readonly Body[]) {
    this.tie = tie;
    this.label = bodies[tie.label] as Body;
    this.part = bodies[tie.part] as Body;
    this.label.wires.push(this);
    this.part.wires.push(this);
  }

  /** Follows its ends, and returns the cost of its length and direction. */
  update(): number {
    const { label, part } = this;
    const { end, weight, flow } = this.tie;
    const left = part.x + end.x;
    const top = part.y + end.y;
    this.x = label.x;
    this.y = label.y;
    this.dx = clamp(label.x, left + 0.3 * end.width, left + 0.7 * end.width) - label.x;
    this.dy = clamp(label.y, top + 0.3 * end.height, top + 0.7 * end.height) - label.y;

    const length = 0.7 * Math.abs(this.dx) + Math.abs(this.dy);
    const bend = this.dx !== 0 && this.dy !== 0 ? COST.bend : 0;
    const backwards = Math.max(0, -flow * this.dy) + 0.3 * Math.max(0, -flow * this.dx);
    return weight * (length + length ** 2 / 900 + bend + COST.backwards * backwards);
  }

  crosses(other: Wire): boolean {
    const x = other.x - this.x;
    const y = other.y - this.y;
    const area = this.dx * other.dy - this.dy * other.dx;
    const here = (x * other.dy - y * other.dx) / area;
    if (!(here > 0.01 && here < 0.99)) return false;
    const there = (x * this.dy - y * this.dx) / area;
    return there > 0.01 && there < 0.99;
  }

  runsThrough(body: Body): boolean {
    const x = this.x + this.dx / 2 - body.x;
    const y = this.y + this.dy / 2 - body.y;
    const width = Math.abs(this.dx);
    const height = Math.abs(this.dy);
    if (Math.abs(y) > body.ry + height / 2 || Math.abs(x) > body.rx + width / 2) return false;
    if (body === this.label || body === this.part) return false;
    return Math.abs(x * this.dy - y * this.dx) < 0.85 * (body.rx * height + body.ry * width);
  }
}

const clamp = (value: number, least: number, most: number): number =>
  Math.max(least, Math.min(most, value));

function overlapOf(body: Body, others: readonly Body[], tolerance = 0): number {
  let sum = 0;
  for (const other of others) {
    const height = body.ry + other.ry - Math.abs(body.y - other.y) - tolerance;
    if (height <= 0 || other === body) continue;
    const width = body.rx + other.rx - Math.abs(body.x - other.x) - tolerance;
    if (width > 0) sum += Math.min(width, height) + (width * height) / 120;
  }
  return sum;
}

/** Pushes overlapping boxes apart, which also shifts a whole row of them into free space. */
function pushApart(bodies: readonly Body[], area: Size): void {
  for (const body of bodies) {
    for (const other of bodies) {
      const height = body.ry + other.ry - Math.abs(body.y - other.y);
      const width = body.rx + other.rx - Math.abs(body.x - other.x);
      if (other === body || height <= 1 || width <= 1) continue;

      const axis = width < height ? 'x' : 'y';
      const shift = (body[axis] < other[axis] ? -0.5 : 0.5) * Math.min(width, height);
      body[axis] += shift;
      other[axis] -= shift;
    }
  }
  for (const body of bodies) keepInside(body, area);
}

function keepInside(body: Body, area: Size): void {
  body.x = clamp(body.x, body.rx, area.width - body.rx);
  body.y = clamp(body.y, body.ry, area.height - body.ry);
}

/** Moves each box that overlaps a larger one to the closest free place, if necessary outside of the area. */
function separate(bodies: readonly Body[], area: Size): void {
  const settled: Body[] = [];
  for (const body of bodies.toSorted((a, b) => b.rx * b.ry - a.rx * a.ry)) {
    if (overlapOf(body, settled, OVERLAP.tolerated) > 0) {
      const { x, y, rx, ry } = body;
      let best = { x, y, cost: Infinity };
      for (body.y = ry; body.y - y < best.cost; body.y += SEARCH_STEP)
        for (body.x = rx; body.x <= area.width + rx; body.x += SEARCH_STEP) {
          const outside = Math.max(0, body.x + rx - area.width, body.y + ry - area.height);
          const cost =
            Math.abs(body.x - x) + Math.abs(body.y - y) + (outside > 0 ? 400 + 20 * outside : 0);
          if (cost < best.cost && overlapOf(body, bodies, OVERLAP.tolerated) === 0)
            best = { x: body.x, y: body.y, cost };
        }
      Object.assign(body, { x: best.x, y: best.y });
    }
    settled.push(body);
  }
}

/**
 * Gives the annealing an untangled start: places the boxes so that their distances resemble those in the
 * graph (stress minimization), and then spreads them evenly over the area.
 */
function unfold(bodies: readonly Body[], area: Size, random: () => number): void {
  const pairs = bodies.flatMap((from) => {
    const hops = new Map([[from, 0]]);
    for (const [body, count] of hops)
      for (const { label, part } of body.wires)
        for (const next of [label, part]) if (!hops.has(next)) hops.set(next, count + 1);
    return [...hops].slice(1).map(([to, distance]) => ({ from, to, distance, turn: random() }));
  });
  pairs.sort((a, b) => a.turn - b.turn);

  for (let rate = 200; rate > 0.1; rate *= 0.7)
    for (const { from, to, distance } of pairs) {
      const dx = to.x - from.x;
      const dy = to.y - from.y;
      const share =
        (Math.min(1, rate / distance ** 2) * (1 - distance / (Math.sqrt(dx * dx + dy * dy) || 1))) /
        2;
      from.x += share * dx;
      from.y += share * dy;
      to.x -= share * dx;
      to.y -= share * dy;
    }

  const total = bodies.reduce((sum, { rx, ry }) => sum + rx * ry, 0);
  for (const [axis, length] of [
    ['x', area.width],
    ['y', area.height],
  ] as const) {
    const sorted = bodies.toSorted((a, b) => a[axis] - b[axis]);
    if (sorted.indexOf(bodies[0] as Body) > bodies.length / 2) sorted.reverse();
    let passed = 0;
    for (const body of sorted) {
      const share = (length * body.rx * body.ry) / total;
      body[axis] = (passed += share) - share / 2;
    }
  }
  for (const body of bodies) keepInside(body, area);
}

/** Returns the centres of boxes whose `sizes` include their margins. The first is drawn to the top left corner. */
export function anneal(
  sizes: readonly Size[],
  ties: readonly Tie[],
  area: Size,
  seed: number,
): Point[] {
  const random = (): number =>
    ((seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) | 0) >>> 0) / 2 ** 32;
  const bodies = sizes.map(({ width, height }): Body => ({
    x: random(),
    y: random(),
    rx: width / 2,
    ry: height / 2,
    wires: [],
  }));
  const wires = ties.map((tie) => new Wire(tie, bodies));
  unfold(bodies, area, random);

  // Large boxes can hardly pass each other, so they start in the corners, clockwise.
  const large = bodies.filter(({ rx, ry }) => 4 * rx * ry > 0.12 * area.width * area.height);
  for (const [index, body] of large.entries()) {
    const corner = (index + (large[0] === bodies[0] ? 0 : 1)) % 4;
    body.x = corner % 3 === 0 ? 0 : area.width;
    body.y = corner < 2 ? 0 : area.height;
    keepInside(body, area);
  }

  let overlapCost = OVERLAP.first;
  let progress = 0;

  /** Stops adding at `limit`, because most places are bad for a reason that is cheap to find. */
  const costOf = (body: Body, limit: number): number => {
    let cost = body === bodies[0] ? COST.start * (body.x + body.y) : 0;
    for (const wire of body.wires) cost += wire.update();
    if (cost < limit) cost += overlapCost * overlapOf(body, bodies);
    if (cost > limit) return cost;

    for (const wire of wires) if (wire.runsThrough(body)) cost += COST.throughBox;
    for (const wire of body.wires) {
      if (cost > limit) break;
      for (const other of wires) if (wire.crosses(other)) cost += COST.crossing;
      for (const other of bodies) if (wire.runsThrough(other)) cost += COST.throughBox;
    }
    return cost;
  };

  const move = (body: Body): void => {
    const wire = body.wires[Math.floor(random() * body.wires.length)];
    const other = wire?.label === body ? wire.part : wire?.label;
    const choice = random();
    const side = random() < 0.5 ? -1 : 1;
    const reach = side * random() ** 3 * area.width * (0.6 - 0.4 * progress);

    if (other && choice < 0.2) {
      body.x = other.x;
      if (choice < 0.12) body.y = other.y + side * (body.ry + other.ry);
    } else if (other && choice < 0.32) {
      body.y = other.y;
      if (choice < 0.27) body.x = other.x + side * (body.rx + other.rx);
    } else {
      if (choice < 0.8) body.x += reach;
      if (choice > 0.5) body.y += reach * (2 * random() - 1);
    }
    keepInside(body, area);
  };

  const rounds = clamp(EFFORT.pairs / bodies.length ** 2, 40, EFFORT.rounds);
  const now = ({ first, last }: typeof TEMPERATURE): number => first * (last / first) ** progress;
  for (; progress <= 1; progress += 1 / rounds) {
    const temperature = now(TEMPERATURE);
    overlapCost = now(OVERLAP);
    if (progress > 0.55) pushApart(bodies, area);
    for (const wire of wires) wire.update();

    for (const body of bodies) {
      let cost = costOf(body, Infinity);
      for (let tries = 0; tries < EFFORT.tries; tries++) {
        const { x, y } = body;
        const limit = cost - temperature * Math.log(random());
        move(body);
        const next = costOf(body, limit);
        if (next < limit) cost = next;
        else {
          body.x = x;
          body.y = y;
        }
      }
      for (const wire of body.wires) wire.update();
    }
  }

  for (let push = 0; push < EFFORT.pushes; push++) pushApart(bodies, area);
  separate(bodies, area);
  return bodies;
}
