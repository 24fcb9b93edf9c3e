import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join, relative, resolve } from 'node:path';
import type { AnyStateMachine } from 'xstate';
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import { chartOf } from '../../charts/chart.ts';
import { writeCoverage, writeText } from '../../charts/coverage.ts';
import { chartError } from '../../charts/errors.ts';
import { lcovOf } from '../../charts/lcov.ts';
import { checkFile, snapshotMode } from '../../testing/behaviour/check-file.ts';
import { checkModel } from '../../testing/check-names.ts';
import type { AnyModel } from '../../testing/model-paths.ts';
import type { SnapshotOptions } from '../../testing/model.types.ts';
import { withOpenGuards, type Findings } from '../../testing/search/search-machine.ts';
import { testModels, type MachineTest } from '../../testing/test-machine.ts';
import { coverageDir } from '../../../system/coverage-dir.ts';
import type { Invocation, Run } from '../command.ts';
import { commandError } from '../errors.ts';
import { count, text } from '../option-values.ts';
import { assertOutputFile } from '../output/output-file.ts';
import { assertNoPlaceholders, loadMachine, looksLikePath, modelOf } from './modules.ts';

/** Explores a machine's whole state graph without running its effects. */
export const run: Run = async (invocation) => {
  const { args, out } = invocation;
  assertUpdatable(invocation);
  const { facts, tested } = await testOne(invocation, args['machine'] ?? '');
  out.data(facts, () => formatSummary(tested, facts.covered, facts.file ?? undefined));
};

export function assertUpdatable({ options }: Invocation): void {
  if (options['update'] === true && !options['snapshot'])
    throw commandError('MESH_ERR_CLI_USAGE', '--update needs --snapshot FILE.');
}

/** Tests a machine and saves its coverage. Throws if a step fails or the coverage is too low. */
export async function testOne(invocation: Invocation, name: string) {
  const min = count(invocation, 'min', { min: 0, max: 100 }) ?? 0;
  assertOutputFiles(invocation);
  const machine = await loadMachine(invocation, name);
  const modelName = text(invocation.options['model']);
  const models = await (modelName === undefined
    ? invocation.catalog?.builtInModels(name)
    : modelOf(modelName));

  // The command is meant for a model that a project also passes to `modelTests`, but also takes `samples`.
  const shared = [models ?? []].flat().map((model) => ({ ...model, samples: undefined }));
  checkModel('modelTests', shared, [machine]);

  using _console = limitConsole(invocation);
  const behaviourFile = text(invocation.options['snapshot']);
  const { tested, searches, lateFailures } = testModels(
    machine,
    behaviourFile === undefined && invocation.options['guess'] !== true
      ? models
      : // A behaviour file needs the same search as in `modelTests`.
        [models ?? {}].flat().map((model: AnyModel) => ({
          ...model,
          guess: invocation.options['guess'] === true || model.guess !== false,
          onlySamples: false,
        })),
  );

  const file = coverageFile(invocation, name, tested.machine);
  if (file?.endsWith('.info')) await writeText(file, await tracefileOf(name, machine, tested));
  else if (file !== undefined) await writeCoverage(file, tested.coverage, machine);

  const failures = [...tested.failures, ...(await lateFailures())];
  const [failure] = failures;
  if (failure !== undefined) assertNoPlaceholders(machine, 'tested', new Error(failure.message));
  if (failure !== undefined)
    throw chartError(
      'MESH_ERR_CHART_TEST_FAILED',
      `${tested.machine}, ${failure.state}: ${failure.event} threw: ${failure.message}\n\n` +
        `${failure.mermaid}\nFailed steps: ${failures.length}.`,
      { details: { failures } },
    );
  const snapshot =
    behaviourFile === undefined
      ? undefined
      : checkBehaviour(invocation, machine, searches, behaviourFile);

  const { transitions } = tested.coverage;
  const covered = transitions.filter(({ count }) => count > 0).length;
  assertMinCoverage(min, covered, transitions.length, tested);
  const { coverage: _, failures: __, ...facts } = tested;
  return {
    tested,
    facts: {
      ...facts,
      covered,
      total: transitions.length,
      file: file ?? null,
      ...(snapshot && { snapshot }),
    },
  };
}

function assertOutputFiles({ options }: Invocation): void {
  const [coverage, behaviour] = [text(options['coverage']), text(options['snapshot'])];
  if (coverage) assertOutputFile(coverage, coverage.endsWith('.info') ? 'lcov' : 'coverage');
  // An existing behaviour file is parsed before it is updated.
  if (behaviour && !existsSync(behaviour)) assertOutputFile(behaviour, 'behaviour');
}

/** Guards and `assign` run thousands of times, so their logging would bury the result. */
const CONSOLE_CALLS_MAX = 20;

function limitConsole({ out }: Invocation): Disposable {
  const target = globalThis.console;
  const original = { ...target };
  let calls = 0;
  for (const level of ['debug', 'log', 'info', 'warn', 'error'] as const)
    target[level] = (...values: unknown[]) => {
      if (calls < CONSOLE_CALLS_MAX) original[level](...values);
      if (calls++ === CONSOLE_CALLS_MAX) out.note('Further console output is not shown.');
    };
  return { [Symbol.dispose]: () => void Object.assign(target, original) };
}

/** A model that is shared with `modelTests` may have `snapshot.omit`. */
function checkBehaviour(
  { options, out }: Invocation,
  machine: AnyStateMachine,
  searches: ReadonlyMap<AnyModel & { readonly snapshot?: SnapshotOptions }, Findings>,
  file: string,
) {
  const model = [...searches.keys()];
  const omit = model.flatMap(({ snapshot }) => snapshot?.omit ?? []);
  const subject = { machine: withOpenGuards(machine), model, omit };

  const { status, warning } = checkFile(
    subject,
    () => [...searches.values()],
    file,
    snapshotMode(options['update'] === true),
  );
  out.note(`Behaviour file ${status}: ${file}`);
  if (warning) out.note(warning);
  return { file, status };
}

/** Throws MESH_ERR_CHART_COVERAGE_LOW if coverage is below `min` percent. */
function assertMinCoverage(
  min: number,
  covered: number,
  total: number,
  { machine, uncovered }: MachineTest,
): void {
  if (covered * 100 >= min * total) return;
  throw chartError(
    'MESH_ERR_CHART_COVERAGE_LOW',
    `The test covered ${covered} of ${total} transitions of ${machine}, but at least ${min} % are required. ` +
      `Not taken: ${uncovered.join(', ')}`,
    { details: { covered, total, min } },
  );
}

function formatSummary(
  { machine, states, steps, coverage, whyUncovered, unhandledRejections, isComplete }: MachineTest,
  covered: number,
  file: string | undefined,
): string {
  const { length } = coverage.transitions;
  const lines = [
    `${machine}: ${states} states, ${steps} steps, ${covered} of ${length} transitions taken`,
    ...(isComplete ? [] : ['  stopped    more states exist, but exploring them found nothing new']),
    ...Object.entries(whyUncovered).map(
      ([name, why]) => `  not taken  ${name}\n             ${why}`,
    ),
    ...unhandledRejections.map((name) => `  unhandled  ${name} crashes the machine`),
    ...(file === undefined ? [] : [`  coverage   ${file}`]),
  ];
  return plainText(lines.join('\n'));
}

/** Formats the coverage as lcov. Throws MESH_ERR_CHART_COVERAGE. */
async function tracefileOf(
  name: string,
  machine: AnyStateMachine,
  { coverage }: MachineTest,
): Promise<string> {
  if (!looksLikePath(name))
    throw chartError(
      'MESH_ERR_CHART_COVERAGE',
      `Cannot write the coverage of ${name} as lcov: that requires the path of a module.`,
    );
  const [file = '', variable] = name.split('#');
  return lcovOf(chartOf(machine), coverage, resolve(file), await readFile(file, 'utf8'), variable);
}

/**
 * Returns the requested coverage file, or a default one in the state directory. Undefined without
 * `--coverage`.
 */
function coverageFile({ options, home }: Invocation, name: string, id: string): string | undefined {
  const requested = options['coverage'];
  if (requested === undefined) return undefined;
  // Machines can share an id, so the name also depends on where the machine is defined.
  const folder = coverageDir(home);
  const place = looksLikePath(name) ? `-${hash('sha256', relative(folder, name)).slice(0, 8)}` : '';
  return text(requested) ?? join(folder, `${id.replace(/[^\w.-]/g, '_')}${place}.json`);
}
