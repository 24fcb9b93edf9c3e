/** Computes the ticks of a time axis, in the browser's time zone. */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const STEPS_MS = [10 * MINUTE_MS, 6 * HOUR_MS, 2 * DAY_MS, 10 * DAY_MS];
const TICKS_MAX = 4;
/** Labels within this percentage of either end would be clipped. */
const MARGIN = 7;

export interface Tick {
  /** The position, as a percentage of the width. */
  readonly percent: number;
  readonly text: string;
}

export function ticksOf(fromMs: number, toMs: number): readonly Tick[] {
  const spanMs = toMs - fromMs;
  const stepMs = STEPS_MS.find((one) => spanMs / one < TICKS_MAX + 0.5) ?? spanMs;
  const isOfDays = stepMs >= DAY_MS;
  const ticks: Tick[] = [];
  const at = new Date(fromMs);
  at.setHours(0, 0, 0, 0);
  for (; at.getTime() < toMs; at.setMinutes(at.getMinutes() + stepMs / MINUTE_MS)) {
    const percent = Math.round(((at.getTime() - fromMs) / spanMs) * 1_000) / 10;
    if (percent < MARGIN || percent > 100 - MARGIN) continue;
    ticks.push({ percent, text: (isOfDays ? DAYS : TIMES).format(at) });
  }
  return ticks;
}

const DAYS = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const TIMES = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
