/** The geometry of a chart's boxes and arrows, shared by SVG export and the inspector. */

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Box extends Point {
  readonly width: number;
  readonly height: number;
}

export interface PlacedEdge {
  /**
   * The transition's id, with a numeric suffix for additional targets. An initial edge has the id
   * of its dot.
   */
  readonly id: string;
  readonly points: readonly Point[];
  readonly label?: Box & { readonly text: string };
}

/** Coordinates are relative to the top left corner, in SVG user units. Plain JSON. */
export interface Layout {
  readonly width: number;
  readonly height: number;
  /** Keyed by the id of a state or of an initial-state dot. */
  readonly boxes: Readonly<Record<string, Box>>;
  readonly edges: readonly PlacedEdge[];
  /** Set if the layout engine timed out. The states are then shown as a list without arrows. */
  readonly isList?: true;
}

/** The corner radius. */
export const RADIUS = 5;

/** The inner box of a final state. */
export const inset = ({ x, y, width, height }: Box): Box => ({
  x: x + 3,
  y: y + 3,
  width: width - 6,
  height: height - 6,
});

/** Straight lines with rounded corners. */
export function pathOf(points: readonly Point[]): string {
  const [first, ...rest] = points;
  if (first === undefined) return '';
  const parts = [`M${at(first)}`];
  let before = first;
  for (const [index, corner] of rest.entries()) {
    const next = rest[index + 1];
    if (next === undefined) parts.push(`L${at(corner)}`);
    else
      parts.push(`L${at(towards(corner, before))}`, `Q${at(corner)} ${at(towards(corner, next))}`);
    before = corner;
  }
  return parts.join('');
}

/** The point between `corner` and `other` at which the curve begins. */
function towards(corner: Point, other: Point): Point {
  const length = Math.hypot(other.x - corner.x, other.y - corner.y);
  const share = length === 0 ? 0 : Math.min(RADIUS, length / 2) / length;
  return {
    x: corner.x + (other.x - corner.x) * share,
    y: corner.y + (other.y - corner.y) * share,
  };
}

const at = ({ x, y }: Point): string => `${fixed(x)} ${fixed(y)}`;

/**
 * Rounds to one decimal, which is precise enough for any screen and gives the same output on every
 * platform.
 */
export const fixed = (value: number): string => String(Math.round(value * 10) / 10);

/** A smooth curve from the first point to the last, guided by the points in between. */
export function curveOf(points: readonly Point[]): string {
  const parts = points.map((point, index) => {
    const next = points[index + 1];
    if (index === 0) return `M${at(point)}`;
    if (next === undefined) return `L${at(point)}`;
    return `Q${at(point)} ${at({ x: (point.x + next.x) / 2, y: (point.y + next.y) / 2 })}`;
  });
  return parts.join('');
}
