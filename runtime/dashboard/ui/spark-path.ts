/** Computes the SVG paths of a sparkline and the area below it. */
import type { Series } from './views.types.ts';

/** The time span of every live chart. */
export const CHART_MS = 30 * 60_000;

export interface SparkBox {
  /** The number of values that fill the width. A shorter series is right-aligned. */
  readonly points: number;
  readonly width: number;
  readonly height: number;
  /** The value at the top. Default: the largest value. */
  readonly max?: number;
}

export interface SparkPaths {
  readonly line: string;
  readonly area: string;
}

/** The padding above the largest value. */
const TOP = 3;

const rounded = (value: number): number => Math.round(value * 10) / 10;

/** Returns the top of a y axis: the smallest round number that is at least every value. */
export function axisMax(series: Series): number {
  const largest = Math.max(0, ...series.map((value) => value ?? 0));
  if (largest === 0) return 1;
  const unit = 10 ** Math.floor(Math.log10(largest));
  const steps = [1, 2, 4, 6, 8, 10].map((step) => Number((step * unit).toPrecision(1)));
  return steps.find((step) => step >= largest) ?? largest;
}

/** Null values leave a gap in the line. */
export function sparkPaths(series: Series, { points, width, height, max }: SparkBox): SparkPaths {
  const top = Math.max(max ?? 0, ...series.map((value) => value ?? 0), Number.MIN_VALUE);
  const shown = series.slice(-points);
  const step = width / (points - 1);
  const parts: string[][] = [[]];
  for (const [index, value] of shown.entries())
    if (value === null) parts.push([]);
    else {
      const x = rounded(width - (shown.length - 1 - index) * step);
      const y = rounded(height - (value / top) * (height - TOP));
      parts.at(-1)?.push(`${x} ${y}`);
    }
  const xOf = (point = ''): string => point.slice(0, point.indexOf(' '));
  // An isolated value is drawn as a segment one step wide.
  const drawn = parts
    .filter(({ length }) => length > 0)
    .map((part) => {
      const [first = ''] = part;
      const start = rounded(Math.max(0, Number(xOf(first)) - step));
      return part.length > 1 ? part : [`${start}${first.slice(first.indexOf(' '))}`, first];
    });
  return {
    line: drawn.map((part) => `M${part.join('L')}`).join(''),
    area: drawn
      .map((part) => `M${xOf(part[0])} ${height}L${part.join('L')}L${xOf(part.at(-1))} ${height}Z`)
      .join(''),
  };
}

/** Returns a time's horizontal position in percent, or null if it is before the chart starts. */
export function positionOf(atMs: number, nowMs: number): number | null {
  const share = 1 - (nowMs - atMs) / CHART_MS;
  return share < 0 ? null : rounded(Math.min(1, share) * 100);
}

/** Counts the timestamps in each minute of the chart. */
export function perMinute(timestamps: readonly number[], nowMs: number): readonly number[] {
  const minutes = Array.from({ length: CHART_MS / 60_000 }, () => 0);
  for (const atMs of timestamps) {
    const index = minutes.length - 1 - Math.floor(Math.max(0, nowMs - atMs) / 60_000);
    if (index >= 0) minutes[index] = (minutes[index] ?? 0) + 1;
  }
  return minutes;
}
