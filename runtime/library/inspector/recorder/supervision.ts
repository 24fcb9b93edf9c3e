/** Collects the data for a supervisor's view: its flags, and why its children were restarted. */
import type { SupervisorReport } from '../../../../supervisor/index.ts';
import type { ChildExit, SupervisorDetails } from '../ui/wire.types.ts';
import { parentOf, type ActorTable } from './actor-table.ts';
import { reasonOf } from './error-text.ts';
import type { Trees } from './trees.ts';

/** The exits that are kept per supervisor. */
const EXITS_MAX = 50;
/** The children whose restart type is reported. The view draws no more than these. */
const CHILDREN_MAX = 50;

/** Adds a report to the history of the child's supervisor. */
export function recordExit(trees: Trees, table: ActorTable, report: SupervisorReport): void {
  const { type, path, atMs } = report;
  if (type === 'start' || type === 'shutdown') return;
  const supervisor = table.get((type === 'intensity' ? path : parentOf(path)) ?? '');
  if (supervisor === undefined) return;
  const add = (reason: string, outcome: ChildExit['outcome']): void => {
    const exits = (supervisor.exits ??= []);
    if (exits.push({ path, atMs, reason, outcome }) > EXITS_MAX) exits.shift();
  };
  const settle = (child: string, outcome: ChildExit['outcome']): boolean => {
    const waiting = (supervisor.exits ?? []).filter(
      (exit) => exit.path === child && exit.outcome === 'restarting',
    );
    for (const exit of waiting) exit.outcome = outcome;
    return waiting.length > 0;
  };
  if (type === 'crash' || (type === 'exit' && report.willRestart)) {
    const { cause, type: kind } = report.reason;
    const reason = cause ? reasonOf(cause) : `Exited with reason "${kind}".`;
    add(reason, report.willRestart ? 'restarting' : 'stopped');
  } else if (type === 'start_error') add(reasonOf(report.cause), 'start_failed');
  else if (type === 'intensity') settle(report.child, 'gave_up');
  else if (type === 'restart_limit') settle(path, 'stopped');
  else if (type === 'set_aside') settle(path, 'suspended');
  else if (type === 'restart' && !settle(path, 'restarted')) {
    const strategy = trees.supervisor(supervisor.path)?.info()?.strategy;
    if (strategy === 'one_for_all' || strategy === 'rest_for_one')
      add(`A sibling exited, and the strategy is ${strategy}.`, 'restarted');
  } else if (type !== 'restart') return;
  table.changed(supervisor);
}

/** Returns undefined unless a supervisor is running at `path`. */
export function supervisorDetails(
  trees: Trees,
  table: ActorTable,
  supervisor: string,
): SupervisorDetails | undefined {
  const info = trees.supervisor(supervisor)?.info();
  if (info === undefined) return undefined;
  const { strategy, intensity, periodMs, recentRestarts, spec } = info;
  const children = trees.whichChildren(supervisor);
  const recorded = table.get(supervisor)?.exits ?? [];
  const known = new Set(recorded.map((exit) => exit.path));
  // Of the restarts before the recorder started, the tree remembers each child's last error.
  const earlier = children.flatMap(({ id, restarts }): ChildExit[] => {
    const path = `${supervisor}/${id}`;
    const error = restarts > 0 && !known.has(path) ? table.get(path)?.lastError : undefined;
    return error ? [{ path, atMs: error.atMs, reason: reasonOf(error), outcome: 'restarted' }] : [];
  });
  return {
    strategy,
    intensity: Number.isFinite(intensity) ? intensity : null,
    periodMs,
    recentRestarts,
    autoShutdown: spec.autoShutdown ?? 'never',
    isKeyed: spec.keyed !== undefined,
    restartTypes: Object.fromEntries(
      children.slice(0, CHILDREN_MAX).map(({ id, restart }) => [id, restart]),
    ),
    exits: [...earlier, ...recorded]
      .toSorted((a, b) => a.atMs - b.atMs)
      .slice(-EXITS_MAX)
      .toReversed(),
  };
}
