/** Finds a step's transitions again after an edit. An id is no proof, because it contains the transition's position. */
import { guardOf, triggerOf, type ChartTransition } from '../../../charts/chart.ts';
import type { WalkStep } from './wire.types.ts';

/** Timers and invocations of a state count as rivals, because their events change with a delay or a position. */
const eventKindOf = ({ kind, event }: ChartTransition): string =>
  kind === 'event' ? `on ${event}` : kind;

const rivalsOf = (one: ChartTransition, all: readonly ChartTransition[]): ChartTransition[] =>
  all.filter((other) => other.source === one.source && eventKindOf(other) === eventKindOf(one));

/** What a step must remember of the chart: the transitions that it names, and their rivals. */
export function knownTo(
  { transition, forced = {} }: WalkStep,
  all: readonly ChartTransition[],
): ChartTransition[] {
  const named = all.filter(({ id }) => id === transition || id in forced);
  return [...new Set(named.flatMap((one) => rivalsOf(one, all)))];
}

/** What two versions of a transition may have in common, from the most to the least convincing. */
const LIKENESSES: readonly ((one: ChartTransition) => unknown)[] = [
  (one) => ({ ...one, id: '', source: '', order: undefined }),
  (one) => [triggerOf(one), guardOf(one), one.targets],
  (one) => [triggerOf(one), guardOf(one)],
  (one) => [triggerOf(one), one.targets, one.actions],
  (one) => [triggerOf(one), one.targets],
  (one) => [guardOf(one), one.targets],
];

/** Pairs the old rivals with the new ones, so that a deleted transition is not mistaken for its neighbour. */
function successorsOf(
  old: ChartTransition,
  before: readonly ChartTransition[],
  after: readonly ChartTransition[],
): readonly ChartTransition[] {
  for (const likeness of LIKENESSES) {
    const like = (one: ChartTransition, list: readonly ChartTransition[]) =>
      list.filter((other) => JSON.stringify(likeness(other)) === JSON.stringify(likeness(one)));
    const [twins, found] = [like(old, before), like(old, after)];
    const isUnchanged = likeness === LIKENESSES[0] && twins.length === found.length;
    if (isUnchanged) return found.filter((_, at) => twins[at] === old);
    if (found.length > 0) return twins.length > 1 ? [...found, ...twins] : found;

    [before, after] = [
      before.filter((one) => like(one, after).length === 0),
      after.filter((one) => like(one, before).length === 0),
    ];
  }
  return [];
}

/**
 * Gives a step the ids of the current chart, or returns why that is impossible. `sourcesOf` returns the states
 * that an old state can be now.
 */
export function relocate(
  step: WalkStep,
  all: readonly ChartTransition[],
  sourcesOf: (state: string) => readonly string[],
): WalkStep | string {
  const { known = [] } = step;
  let problem: string | undefined;
  const find = (id: string, subject?: string): string[] => {
    const old = known.find((one) => one.id === id);
    if (!old) return [id];
    const found = sourcesOf(old.source).flatMap((source) =>
      successorsOf(old, rivalsOf(old, known), rivalsOf({ ...old, source }, all)),
    );
    if (found.length === 1) return found.map((one) => one.id);

    const fate = found.length > 0 ? 'matches several transitions' : 'no longer exists';
    if (subject) problem ??= `${subject} ${fate}.`;
    return [];
  };

  const [transition = ''] = find(step.transition, 'This transition');
  // A transition that was barred is not missed.
  const forced = Object.entries(step.forced ?? {}).flatMap(([id, result]) =>
    find(id, result ? 'A transition that this step forces' : undefined).map(
      (now) => [now, result] as const,
    ),
  );
  return problem ?? { ...step, transition, forced: Object.fromEntries(forced) };
}
