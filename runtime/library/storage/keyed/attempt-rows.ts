/**
 * Maps attempts to `mesh_attempt`, which has one integer per path. The other fields go into a second
 * row, whose path ends with a slash. No actor has such a path.
 */
import type { Attempt } from '../../../../supervisor/keyed/admin/operations-store.ts';

export type AttemptRow = Pick<Attempt, 'path' | 'slot' | 'attempts'>;

/** A row with 0 must be deleted. */
export const rowsOf = (all: ReadonlyMap<string, Attempt>): AttemptRow[] =>
  [...all.values()].flatMap(({ path, slot, attempts, trialMs, isWaiting }) => [
    { path, slot, attempts },
    {
      path: `${path}/`,
      slot,
      attempts: attempts && 2 * Math.ceil(trialMs / 1000) + Number(isWaiting),
    },
  ]);

export function attemptsIn(rows: readonly AttemptRow[]): Attempt[] {
  const numbers = new Map(rows.map(({ path, attempts }) => [path, attempts]));
  return rows
    .filter(({ path, attempts }) => !path.endsWith('/') && attempts > 0)
    .map((row) => {
      const fields = numbers.get(`${row.path}/`) ?? 0;
      return { ...row, trialMs: 1000 * Math.floor(fields / 2), isWaiting: fields % 2 === 1 };
    });
}
