/** Builds a small chart of only the states that an actor has been in recently. */
import type { LogRow } from '../../library/inspector/ui/wire.types.ts';

/** With more states, the chart would be too small to read. */
const STATES_MAX = 5;
export const RECENT_MS = 600_000;

export interface Move {
  readonly from: string;
  readonly to: string;
  /** The type of the event that most recently caused this transition. */
  readonly event: string;
}

export interface PresentStates {
  /** In order of first appearance, including the current state. */
  readonly states: readonly string[];
  readonly moves: readonly Move[];
}

/** Returns the top-level state: `ready.steady` becomes `ready`. */
export const outerState = (state: string): string => state.replace(/[.,].*/s, '');

/** `rows` are one actor's log rows, oldest first. `state` is its current state. */
export function presentStates(rows: readonly LogRow[], state: string): PresentStates {
  const steps = rows.flatMap((row) =>
    row.state === undefined ? [] : [{ state: outerState(row.state), event: row.text }],
  );
  const now = outerState(state);
  // Iterate from the newest, so that the oldest states are dropped.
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
