/** What an actor did lately, as a small chart of only the states that it was in. */
import type { LogRow } from './wire.types.ts';

/** More would be too small to read. */
const STATES_MAX = 5;
export const LATELY_MS = 600_000;

export interface Move {
  readonly from: string;
  readonly to: string;
  /** Type of the event that led there last. */
  readonly event: string;
}

export interface PresentStates {
  /** In the order of their first time, with the present one. */
  readonly states: readonly string[];
  readonly moves: readonly Move[];
}

/** `ready` of `ready.steady`. */
export const outerState = (state: string): string => state.replace(/[.,].*/s, '');

/** `rows` are the lines of one actor, oldest first; `state` is the one that it is in. */
export function presentStates(rows: readonly LogRow[], state: string): PresentStates {
  const steps = rows.flatMap((row) =>
    row.state === undefined ? [] : [{ state: outerState(row.state), event: row.text }],
  );
  const now = outerState(state);
  // From the newest back: what does not fit is the oldest.
  const kept = new Set([now]);
  for (const step of steps.toReversed()) if (kept.size < STATES_MAX) kept.add(step.state);
  const moves = new Map<string, Move>();
  for (const [index, { state: to, event }] of steps.entries()) {
    const from = steps[index - 1]?.state;
    if (from !== undefined && from !== to && kept.has(from) && kept.has(to))
      moves.set(`${from} ${to}`, { from, to, event });
  }
  const states = [...new Set([...steps.map((step) => step.state), now])];
  return { states: states.filter((one) => kept.has(one)), moves: [...moves.values()] };
}
