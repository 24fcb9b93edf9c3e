/** Chooses the paths that the cases of `durable` run. They form a tree, so that cases share their common steps. */
import type { AnyStateMachine } from 'xstate';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { mapLeaves } from './in-place.ts';
import { ModelRun } from './model-run.ts';
import { blamesInvented, dataOf, isolated, unstorableIn } from './restore-data.ts';
import { restoreUpTo, type Leg, type RestoreOptions } from './restore-run.ts';
import { pathTo, type Visit } from './search/steps.ts';

/** A case runs its paths at these positions, or its last one. */
const PICKS = [0, 1, 7, 40];
/** The paths that are tried from each position, because timers may rule one out. */
const TRIES_MAX = 3;

/** `caseOf` takes the steps of a transition, shorter paths first. `skipped` lists the cases that have no path to run. */
export function durableCases(machine: AnyStateMachine, options: RestoreOptions) {
  const { id, errors } = options;
  const copy = isolated(machine);
  // All trees share the promises of the copy.
  const enqueue = serialize();
  const skipped: string[] = [];

  const invented = new Set<unknown>();
  const keeping = new Map<Visit, boolean>();
  /** Whether a record on the path would have to hold an invented value that cannot be stored. */
  const keepsInvented = (visit: Visit): boolean => {
    let keeps = keeping.get(visit);
    if (keeps !== undefined) return keeps;

    for (const value of unstorableIn(visit, errors)) invented.add(value);
    keeps = visit.before !== undefined && keepsInvented(visit.before);
    const data = !keeps && invented.size > 0 && dataOf(visit);
    keeps ||= mapLeaves(data, (leaf) => (invented.has(leaf) ? null : leaf)) !== data;
    keeping.set(visit, keeps);
    return keeps;
  };

  /** Undefined for a step that cannot run. */
  const legs = new Map<Visit, Leg | undefined>();
  const plan = (visit: Visit): Leg | undefined => {
    const before = visit.before && legs.get(visit.before);
    // No child runs, so none has a snapshot.
    const needsChild = visit.readsChild === true || visit.event.type.startsWith('xstate.snapshot.');
    if (needsChild || (visit.before && !before)) return undefined;

    const run = new ModelRun(machine, { id, checkTimers: true }, before?.run ?? visit);
    const waitMs = visit.moment.nowMs - (before?.visit ?? visit).moment.nowMs;
    try {
      const moves = before ? run.take(visit, waitMs) : run.follow([]);
      const isEndless = run.real.isOver && run.real.last?.state?.status === 'active';
      return moves && !isEndless ? { visit, before, run, moves } : undefined;
    } catch {
      // Other timers have led to an exception, which is for the search to report.
      return undefined;
    }
  };
  /** Timers, and messages that the machine sends to itself, may keep it from taking the step's transitions. */
  const canRun = (last: Visit): boolean => {
    for (const visit of pathTo(last)) if (!legs.has(visit)) legs.set(visit, plan(visit));
    const steps = legs.get(last)?.moves.flatMap((move) => move.steps);
    const takes = (one: string): boolean => !!steps?.some(({ taken }) => taken.includes(one));
    return steps?.length === 0 || (steps !== undefined && last.taken.every(takes));
  };

  const caseOf = (name: string, visits: readonly Visit[]) => {
    const storable = visits.values().filter((visit) => !keepsInvented(visit));
    const some = storable.take(Math.max(...PICKS) + TRIES_MAX).toArray();
    const starts = PICKS.map((at) => Math.min(at, some.length - 1));
    const picked = new Set(
      starts.flatMap((at) => some.slice(at, at + TRIES_MAX).find(canRun) ?? []),
    );
    if (picked.size === 0) skipped.push(name);

    return async (): Promise<void> => {
      let hasRun = false;
      for (const visit of picked)
        if (await enqueue(() => restoreUpTo(legs.get(visit) as Leg, copy, options))) hasRun = true;
      for (const visit of visits.slice(0, TRIES_MAX))
        if (keepsInvented(visit) && canRun(visit)) blamesInvented(visit, errors);
      if (!hasRun && !skipped.includes(name)) skipped.push(name);
    };
  };
  return { caseOf, skipped };
}
