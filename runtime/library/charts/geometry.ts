/** The geometry of a chart's boxes and arrows, shared by SVG export and the inspector. */
import type { ChartState, ChartTransition } from './chart.ts';

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Size {
  readonly width: number;
  readonly height: number;
}

export interface Box extends Point, Size {}

/** A line of text, with the id of the transition that it describes, if any. */
export interface Line {
  readonly text: string;
  readonly transition?: string;
  readonly kind?: 'description' | 'actions';
}

/** The position is that of the baseline's start, relative to the corner of the line's box. */
export interface PlacedLine extends Line, Point {}

export interface PlacedState extends Box {
  readonly state: ChartState;
  readonly title: string;
  readonly lines: readonly PlacedLine[];
  readonly isInitial?: boolean;
  /** In the focus view: a state at the other end of an arrow, whose own transitions are left out. */
  readonly isNeighbour?: boolean;
}

/** One arrow for all transitions from one state to another. */
export interface PlacedEdge {
  /** The id of the target. The focus view leaves it out. */
  readonly to?: string;
  readonly transitions: readonly ChartTransition[];
  readonly points: readonly Point[];
  readonly label: Box & { readonly lines: readonly PlacedLine[] };
}

/** Coordinates are relative to the top left corner, in SVG user units. Parents precede their children. */
export interface Layout extends Size {
  readonly states: readonly PlacedState[];
  readonly edges: readonly PlacedEdge[];
  readonly isFocus?: true;
  /** Whether actions, invocations and tags are left out. */
  readonly isBrief?: boolean;
}

/** The scale at which event names are 9 px high. */
export const READABLE = 0.9;

export const scaleIn = (room: Size, { width, height }: Size): number =>
  Math.min(room.width / width, room.height / height);

/** Leaves room for the outer frame's stroke. */
export const viewBoxOf = ({ width, height }: Size): string =>
  `-1 -1 ${fixed(width + 2)} ${fixed(height + 2)}`;

/** The corner radius. */
export const RADIUS = 5;

/** The circle around the `H` that begins the title of a history state. It is also the round end of its box. */
export const historyMarkOf = ({ x, y }: Point) => ({ cx: fixed(x + 12), cy: fixed(y + 12), r: 12 });

/** The inner box of a final state. */
export const inset = ({ x, y, width, height }: Box): Box => ({
  x: x + 3,
  y: y + 3,
  width: width - 6,
  height: height - 6,
});

/** The dot and the short arrow that mark an initial state, and the space that they take. */
export const initialMarkOf = ({ x, y }: Point) => ({
  dot: { cx: fixed(x - 8), cy: fixed(y + 1), r: 3 },
  d: `M${at({ x: x - 8, y: y + 1 })}Q${at({ x: x - 9, y: y + 12 })} ${at({ x, y: y + 12 })}`,
  box: { x: x - 11, y: y - 2, width: 10, height: 18 },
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

/** Replaces the characters that XML cannot represent, not even as entities. */
export const xmlText = (text: string): string =>
  text.toWellFormed().replace(/[^\t\n\r -\ufffd]/g, '\ufffd');
