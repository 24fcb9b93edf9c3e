/** Generates the tests of a machine that has no separate system under test. */
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { AnyStateMachine } from 'xstate';
import { conformed, schemaOf } from '../../../supervisor/durable/releases/context-schema.ts';
import { StorageWarnings } from '../../../supervisor/durable/storage-warnings.ts';
import { assertCanSupervise } from '../../../supervisor/xstate/shape.ts';
import { processLogger } from '../../system/process-logger.ts';
import type { ChartTransition } from '../charts/chart.ts';
import { chartError } from '../charts/errors.ts';
import { checkFile, snapshotMode } from './behaviour/check-file.ts';
import { changeByAction } from './changing-actions.ts';
import { failureOf } from './failure-text.ts';
import { ModelCoverage } from './model-coverage.ts';
import type { ModelTest, ModelTests, SnapshotOptions } from './model.types.ts';
import type { AnyModel } from './model-paths.ts';
import type { ResumeOptions } from '../../../supervisor/index.ts';
import { warn } from './printable.ts';
import { unhandledRejections } from './rejections.ts';
import { durableCases } from './restore-paths.ts';
import { searchMachine, withOpenGuards, type Findings } from './search/search-machine.ts';
import { hasDoubtfulData, pathTo, type Visit } from './search/steps.ts';
import { deadTransitions, transitionsOf } from './uncovered.ts';

/** A schema that is stricter than the machine's own actions would stop its next release. */
function schemaFailure(machine: AnyStateMachine, visits: readonly Visit[], findings: Findings) {
  const problemOf = ({ state }: Visit): string | undefined => {
    const result = conformed(machine, state?.context as object);
    return result.type === 'invalid' ? result.problem : undefined;
  };
  // Invented data proves nothing. An invented input counts as real if the schema accepts its context.
  const isInvented = (step: Visit): boolean =>
    (step.parts?.length ?? 0) > 1 && (step.before !== undefined || problemOf(step) !== undefined);
  const isFirst = (visit: Visit): boolean =>
    problemOf(visit) !== undefined &&
    pathTo(visit).every((step) => !isInvented(step) && (step === visit || !problemOf(step)));

  const visit = schemaOf(machine) && visits.find((one) => isFirst(one) && findings.isPossible(one));
  const advice = 'A release is refused if a stored context fails the schema.';
  return visit && failureOf(visit, new Error(`In ${machine.id}, ${problemOf(visit)}. ${advice}`));
}

/** One case for the start, and one for each transition that is taken, fails or can never be taken. */
export function ownTests(
  original: AnyStateMachine,
  model: AnyModel,
  {
    durable,
    errors,
    file,
    snapshot,
  }: {
    readonly durable: boolean;
    readonly errors: ResumeOptions['errors'];
    readonly file: string | undefined;
    readonly snapshot: SnapshotOptions | undefined;
  },
): ModelTests {
  if (durable) assertCanSupervise('`durable`');

  const machine = withOpenGuards(original);
  const searchCoverage = new ModelCoverage(machine);
  const runCoverage = new ModelCoverage(machine);

  const findings = searchMachine(machine, model, searchCoverage);
  const { passed, isComplete } = findings;
  for (const warning of findings.warnings) warn(warning);
  // Forced steps check neither invariants nor restores, so they cannot make up for a search that got nowhere.
  const needsRealSteps = !snapshot || durable || model.always !== undefined;
  // A behaviour file can start the machine with a stand-in, if only invented input keeps it from starting.
  const failures = findings.failures.filter(({ real }) => real !== undefined || needsRealSteps);
  const transitions = transitionsOf(machine);
  const dead = deadTransitions(machine);
  const whyUncovered = searchCoverage.whyUncovered();

  const warnings = new StorageWarnings(processLogger);
  const cases: ModelTest[] = [];
  const restores = durable ? durableCases(machine, { id: model.id, errors, warnings }) : undefined;
  const testOf = (name: string, visits: readonly Visit[], failure?: Error): ModelTest => {
    const plausible = restores ? visits.filter((visit) => !hasDoubtfulData(visit)) : [];
    const restore = failure
      ? undefined
      : restores?.caseOf(name, plausible.length > 0 ? plausible : visits);
    const run = async (): Promise<void> => {
      if (failure) throw failure;
      const [late] = await findings.lateFailures(visits);
      if (late) throw failureOf(late, late.fault?.error);
      const misfit = schemaFailure(original, visits, findings);
      if (misfit) throw misfit;
      await restore?.();
      if (file === undefined) return;
      for (const { taken } of visits) runCoverage.record(taken);
      await runCoverage.write(file);
    };
    return { name, run };
  };
  const failureIn = (isOwn: (visit: Visit) => boolean): Error | undefined => {
    const visit = failures.find(isOwn);
    return visit && failureOf(visit, visit.fault?.error);
  };

  const isIdle =
    needsRealSteps &&
    transitions.length > 0 &&
    failures.length === 0 &&
    passed.every(({ taken }) => taken.length === 0);
  const reasons = Object.entries(whyUncovered).map(([name, why]) => `\n  ${name}: ${why}`);
  const start = testOf(
    'starts',
    passed.filter(({ before }) => !before),
    isIdle
      ? new Error(`${machine.id} took no transition, so nothing was tested.\n${reasons.join('')}`)
      : (failureIn(({ before, taken }) => !before || taken.length === 0) ??
          (durable ? changeByAction(original) : undefined)),
  );
  cases.push(start);

  const counts = new Map<string, number>();
  for (const transition of transitions) {
    const { id } = transition;
    const title = titleOf(transition, machine.id);
    const count = (counts.get(title) ?? 0) + 1;
    counts.set(title, count);

    const visits = passed.filter(({ taken }) => taken.includes(id));
    const failure = dead.has(id)
      ? new Error(dead.get(id))
      : failureIn(({ before, taken }) => before !== undefined && taken[0] === id);
    const name = count === 1 ? title : `${title} (${count})`;
    if (failure || visits.length > 0) cases.push(testOf(name, visits, failure));
  }

  if (snapshot) {
    cases.push(behaviourTest(machine, model, findings, snapshot));
    for (const [name, why] of Object.entries(whyUncovered))
      if (![...dead.values()].includes(why))
        whyUncovered[name] =
          `${why} A forced step in the behaviour file does not count, because it checks no invariant.`;
  }

  return {
    cases,
    uncovered: searchCoverage.uncovered(),
    whyUncovered,
    unhandledRejections: unhandledRejections(machine, findings.visits),
    skipped: restores?.skipped ?? [],
    isComplete,
  };
}

function behaviourTest(
  machine: AnyStateMachine,
  model: AnyModel,
  findings: Findings,
  { file, omit = [] }: SnapshotOptions,
): ModelTest {
  if (!file || !Array.isArray(omit))
    throw chartError(
      'MESH_ERR_CHART_MODEL',
      `Cannot generate tests for ${machine.id}: \`snapshot\` must be { file, omit?: [names] }.`,
      { hint: "Set snapshot: { file: 'NAME.behaviour' }." },
    );
  // With a DOM, Vite rewrites `new URL(…, import.meta.url)` into an address on its server.
  if (/^(https?|data):/.test(String(file)))
    throw chartError(
      'MESH_ERR_CHART_MODEL',
      `Cannot generate tests for ${machine.id}: \`snapshot.file\` is not a file URL. Pass a path instead.`,
      { hint: 'Build the path from `import.meta.dirname`.' },
    );

  const path = String(file).startsWith('file:') ? fileURLToPath(String(file)) : String(file);
  const run = async (): Promise<void> => {
    const { warning } = checkFile({ machine, model, omit }, () => [findings], path, snapshotMode());
    if (warning) process.emitWarning(warning);
  };
  return { name: `behaves as ${basename(path)} says`, run };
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
