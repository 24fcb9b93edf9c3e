import { writeFile } from 'node:fs/promises';
import { extname } from 'node:path';
import type { AnyStateMachine } from 'xstate';
import { plainValue } from '../../../../machines/kernel/terminal-text.ts';
import { readSavedText } from '../../../system/saved-text.ts';
import { detailedChartOf } from '../../charts/action-text.ts';
import { chartOf, type Chart } from '../../charts/chart.ts';
import type { Acceptable, Finding, Migrate } from '../../testing/releases/check-release.ts';
import { chartError } from '../../charts/errors.ts';
import { placeholdersOf } from '../../charts/loading/created-machines.ts';
import { postgresJournal, storageType } from '../../storage/postgres/postgres-journal.ts';
import type { Run, Invocation } from '../command.ts';
import { commandError } from '../errors.ts';
import { text } from '../option-values.ts';
import { assertOutputFile } from '../output/output-file.ts';
import { table } from '../output/table.ts';
import { assertNoPlaceholders, loadMachine, looksLikePath, modelOf, moduleOf } from './modules.ts';

type Format = 'json' | 'mermaid' | 'svg';

const FORMAT_BY_EXTENSION: Readonly<Record<string, Format>> = {
  '.json': 'json',
  '.mmd': 'mermaid',
  '.svg': 'svg',
};

const FORMATS: Readonly<Record<Format, (chart: Chart) => Promise<string>>> = {
  json: async (chart) => `${JSON.stringify(chart, undefined, 2)}\n`,
  mermaid: async (chart) => (await import('../../charts/mermaid.ts')).mermaidOf(chart),
  svg: async (chart) => {
    const { pictureOf } = await import('../../charts/layout/layout.ts');
    const { svgOf } = await import('../../charts/svg.ts');
    return svgOf(chart, pictureOf(chart));
  },
};

/** Draws a statechart without a browser. */
export const graph: Run = async (invocation) => {
  const { args, options, out } = invocation;
  const path = text(options['out']);
  const format = formatOf(invocation, path);
  if (path !== undefined) assertOutputFile(path, format);

  const machine = await loadMachine(invocation, args['machine'] ?? '', true);
  const chart =
    format === 'json' ? await withRecords(machine, invocation) : detailedChartOf(machine);
  const picture = await FORMATS[format](chart);

  if (path === undefined) {
    out.text(picture);
    return;
  }
  await writeFile(path, picture).catch((cause: unknown) => {
    throw commandError('MESH_ERR_CLI_OUTPUT', `Cannot write the statechart to ${path}.`, { cause });
  });
  out.data({ machine: machine.id, format, path }, () => path);
  out.note(`Saved the statechart of ${machine.id} to ${path}.`);
};

/** For a user's machine, adds the sample records that `mesh machine check` needs. */
async function withRecords(
  machine: AnyStateMachine,
  { args, options }: Invocation,
): Promise<Chart> {
  const model = await modelIn(options);
  if (!model && !looksLikePath(args['machine'] ?? '')) return chartOf(machine);
  // Records that are made from placeholders would say nothing about stored actors.
  if (placeholdersOf.get(machine)?.size) return chartOf(machine);
  const { savedRelease } = await import('../../testing/releases/saved-records.ts');
  return savedRelease(machine, { model, version: text(options['resumeVersion']) });
}

async function modelIn(options: Invocation['options']) {
  const name = text(options['model']);
  return name === undefined ? undefined : modelOf(name);
}

/** Uses `--format`, or else the file extension. With `--json`, stdout is always JSON. */
function formatOf({ options, out }: Invocation, path: string | undefined): Format {
  const requested = text(options['format']) as Format | undefined;
  if (path === undefined) return out.json ? 'json' : (requested ?? 'mermaid');
  return requested ?? FORMAT_BY_EXTENSION[extname(path).toLowerCase()] ?? 'mermaid';
}

/** Reports how a new release of a machine affects the actors stored by the old release. */
export const check: Run = async (invocation) => {
  const { checkRelease } = await import('../../testing/releases/check-release.ts');
  const { readChart } = await import('../../testing/releases/read-chart.ts');
  const { args, options, out } = invocation;
  const file = args['old'] ?? '';
  const migrate = text(options['migrate']);
  const accept = acceptedIn(options);

  using cleanup = new DisposableStack();
  const journal = await journalToCheck(options, cleanup);
  const chart = readChart(file, read(file));
  const machine = await loadMachine(invocation, args['new'] ?? '');
  assertNoPlaceholders(machine, 'checked');

  const { isOk, findings, states, stored, needsNewVersion } = await checkRelease(chart, machine, {
    migrate: migrate === undefined ? undefined : await migrationOf(migrate),
    version: text(options['resumeVersion']),
    input: (await modelIn(options))?.input,
    accept,
    journal,
    path: text(options['path']),
  });

  if (!chart.saved)
    out.note(
      `${file} has no sample records, so only its state names were checked. Regenerate it with \`mesh machine graph\`.`,
    );
  if (journal !== undefined) out.note(`Stored actors of ${machine.id} checked: ${stored}.`);

  const lost = states.filter(({ canContinue }) => !canContinue);
  const details = { states: lost, findings, needsNewVersion };
  if (lost.length > 0)
    throw chartError(
      'MESH_ERR_CHART_STRANDED',
      `${machine.id} cannot continue from ${lost.length} of ${states.length} saved states:\n${formatFindings(findings)}`,
      { details },
    );

  if (needsNewVersion)
    out.note(
      "Increase the machine's version. Otherwise a process of the old release would undo these changes.",
    );
  else if (findings.length === 0 && chart.saved && migrate === undefined)
    out.note(
      'No timers or invocations change. Keep the version unless the meaning of the context has changed.',
    );
  if (!isOk)
    throw chartError(
      'MESH_ERR_CHART_WAITS_CHANGED',
      `${machine.id} changes the timers or invocations of saved actors:\n${formatFindings(findings)}`,
      { details },
    );

  const summary = `${machine.id} can continue from all ${states.length} saved states.`;
  out.data(states, () =>
    findings.length > 0 ? `${formatFindings(findings)}\n${summary}` : summary,
  );
};

/** Root checks a copy of a file that another user controls. The copy exists until `cleanup` runs. */
async function journalToCheck(options: Invocation['options'], cleanup: DisposableStack) {
  const journal = text(options['journal']);
  const schema = text(options['schema']);
  if (journal === '' || (journal === undefined && (schema ?? options['path']) !== undefined))
    throw commandError('MESH_ERR_CLI_USAGE', '--journal needs a SQLite file or a postgres:// URL.');

  if (journal === undefined) return undefined;
  if (schema !== undefined) return postgresJournal({ url: journal, schema });
  if (storageType(journal) === 'postgres') return journal;

  const { isControlledByOtherUser } = await import('../journal/act-as-owner.ts');
  const { copyJournal } = await import('../journal/journal-file.ts');
  return isControlledByOtherUser(journal) ? copyJournal(journal, cleanup) : journal;
}

type Accepted = Acceptable | 'misread' | 'stranded';

const ACCEPTABLE: Readonly<Record<Accepted, true>> = {
  ends: true,
  begins: true,
  shifts: true,
  misread: true,
  stranded: true,
};

function acceptedIn(options: Invocation['options']): Accepted[] {
  const accepted = text(options['accept'])?.split(',') ?? [];
  const wrong = accepted.find((type) => !Object.hasOwn(ACCEPTABLE, type));
  if (wrong !== undefined)
    throw commandError(
      'MESH_ERR_CLI_USAGE',
      `--accept must be ends, begins, shifts, misread or stranded, got ${wrong}.`,
    );
  return accepted as Accepted[];
}

const formatFindings = (findings: readonly Finding[]): string =>
  table(
    ['finding', 'reachable', 'stored', 'sample', 'what'],
    plainValue(findings).map(({ type, isAccepted, reachable, stored, sample, what }) => [
      isAccepted ? `${type} (accepted)` : type,
      reachable,
      stored,
      sample,
      what,
    ]),
  );

function read(path: string): string {
  try {
    return readSavedText(path);
  } catch (cause) {
    throw chartError('MESH_ERR_CHART_OLD', `Cannot read the statechart ${path}.`, { cause });
  }
}

async function migrationOf(name: string): Promise<Migrate> {
  const [path = '', wanted = 'migrate'] = name.split('#');
  const migration = (await moduleOf(name, path))[wanted];
  if (typeof migration === 'function') return migration as Migrate;
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `Cannot find the migration in ${name}: it exports no function named ${wanted}.`,
    { hint: 'Export the function as migrate, or name its export: --migrate MODULE#EXPORT.' },
  );
}
