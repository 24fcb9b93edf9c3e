/** Generates the tests of a machine that has no separate system under test. */
import type { AnyStateMachine } from 'xstate';
import type { ChartTransition } from '../chart.ts';
import { failureOf } from './failure-text.ts';
import { ModelCoverage } from './model-coverage.ts';
import type { ModelTest, ModelTests } from './model.types.ts';
import type { AnyModel } from './model-paths.ts';
import type { ResumeOptions } from '../../../supervisor/index.ts';
import { restorablePaths, restoreAfterEachStep } from './restore-run.ts';
import { searchMachine, withOpenGuards } from './search/search-machine.ts';
import type { Visit } from './search/steps.ts';
import { deadTransitions, transitionsOf } from './uncovered.ts';

/** One case for the start, and one for each transition that is taken, fails or can never be taken. */
export function ownTests(
  given: AnyStateMachine,
  model: AnyModel,
  {
    durable,
    errors,
    file,
  }: {
    readonly durable: boolean;
    readonly errors: ResumeOptions['errors'];
    readonly file: string | undefined;
  },
): ModelTests {
  const machine = withOpenGuards(given);
  const [found, written] = [new ModelCoverage(machine), new ModelCoverage(machine)];
  const { passed, failures, isComplete } = searchMachine(machine, model, found);
  const [all, dead] = [transitionsOf(machine), deadTransitions(machine)];
  const whyUncovered = found.whyUncovered();
  const cases: ModelTest[] = [];
  const skipped: string[] = [];
  const add = (name: string, visits: readonly Visit[], failure?: Error): void => {
    const restored = durable && !failure ? restorablePaths(machine, visits, model.id) : [];
    if (durable && !failure && restored.length === 0) skipped.push(name);
    const run = async (): Promise<void> => {
      if (failure) throw failure;
      for (const path of restored) await restoreAfterEachStep(machine, path, errors, model.id);
      if (file === undefined) return;
      for (const { taken } of visits) written.record(taken);
      await written.write(file);
    };
    cases.push({ name, run });
  };
  const failureIn = (isOwn: (visit: Visit) => boolean): Error | undefined => {
    const visit = failures.find(isOwn);
    return visit && failureOf(visit, visit.fault?.error);
  };

  const isIdle =
    all.length > 0 && failures.length === 0 && passed.every(({ taken }) => taken.length === 0);
  const reasons = Object.entries(whyUncovered).map(([name, why]) => `\n  ${name}: ${why}`);
  add(
    'starts',
    passed.filter(({ before }) => !before),
    isIdle
      ? new Error(`${machine.id} took no transition, so nothing was tested.\n${reasons.join('')}`)
      : failureIn(({ before, taken }) => !before || taken.length === 0),
  );
  const counts = new Map<string, number>();
  for (const transition of all) {
    const { id } = transition;
    const title = titleOf(transition, machine.id);
    const count = counts.set(title, (counts.get(title) ?? 0) + 1).get(title);
    const visits = passed.filter(({ taken }) => taken.includes(id));
    const failure = dead.has(id)
      ? new Error(dead.get(id))
      : failureIn(({ before, taken }) => before !== undefined && taken[0] === id);
    if (failure || visits.length > 0)
      add(count === 1 ? title : `${title} (${count})`, visits, failure);
  }
  return { cases, uncovered: found.uncovered(), whyUncovered, skipped, isComplete };
}

/** Depends only on the definition. An inline guard has no name, so its position is shown. */
function titleOf({ id, source, label, targets }: ChartTransition, root: string): string {
  const trigger = label.replace(
    /\[(guard|inline)\]$/,
    `[guard ${Number(id.split('|').pop()) + 1}]`,
  );
  const to = targets.map((target) => target || root).join(' + ');
  return `${source || root}: ${trigger}${to && ` → ${to}`}`;
}
