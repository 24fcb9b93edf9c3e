import type { Cell } from '../delivery/cell.ts';
import type { Supervisor } from '../supervisor.ts';
import { cellOf, internals, srcOf } from '../xstate/shape.ts';
import { timersOf } from './inspection.ts';
import type { InspectedActor } from './inspection.types.ts';

/** Lists every running actor below a supervisor, including those that machines spawned or invoked. */
export function cellsOf(supervisor: Supervisor, into: Cell[] = []): Cell[] {
  const collect = (cell: Cell): void => {
    if (!cell.actor) return;
    into.push(cell);
    for (const own of cell.owned ?? []) collect(cellOf(cell.host, internals(own)));
  };
  for (const { nested, cell } of supervisor.children.values())
    if (nested) cellsOf(nested, into);
    else if (cell) collect(cell);
  return into;
}

export const actorsOf = (root: Supervisor): InspectedActor[] =>
  cellsOf(root).flatMap((cell) => {
    const { actor, path, incarnation } = cell;
    if (!actor) return [];
    const snapshot = internals(actor)._snapshot;
    const seen = { path, incarnation, snapshot, timers: () => timersOf(cell) };
    const src = srcOf(internals(actor));
    return src === undefined ? seen : { ...seen, src };
  });
