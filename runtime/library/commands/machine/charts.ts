import { writeFile, readFile } from 'node:fs/promises';
import { extname } from 'node:path';
import type { AnyStateMachine } from 'xstate';
import {
  MACHINES,
  findMachine,
  looksLikePath,
  modelOf,
  moduleOf,
} from '../../../built-in-machines/catalog.ts';
import { chartOf, statesOf, type Chart } from '../../charts/chart.ts';
import type { Acceptable, Finding, Migrate } from '../../testing/releases/check-release.ts';
import { chartError } from '../../charts/errors.ts';
import { postgresJournal } from '../../storage/postgres/postgres-journal.ts';
import type { Run, Invocation } from '../../../cli/command.ts';
import { cliError } from '../../../cli/errors.ts';
import { text } from '../option-values.ts';
import { table } from '../output/table.ts';

/** Lists the state machines that are built into this package. */
export const ls: Run = async ({ out }) => {
  const rows = await Promise.all(
    Object.entries(MACHINES).map(async ([name, { summary, load }]) => {
      const states = [...statesOf(chartOf(await load()).root)];
      const transitions = states.flatMap((state) => state.transitions).length;
      return { name, states: states.length - 1, transitions, summary };
    }),
  );
  out.data(rows, (rows) =>
    table(
      ['name', 'states', 'transitions', 'purpose'],
      rows.map((row) => [row.name, row.states, row.transitions, row.summary]),
    ),
  );
};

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
  const machine = await findMachine(args['machine'] ?? '');
  const path = text(options['out']);
  const format = formatOf(invocation, path);
  const chart = format === 'json' ? await withRecords(machine, invocation) : chartOf(machine);
  const picture = await FORMATS[format](chart);
  if (path === undefined) {
    out.text(picture);
    return;
  }
  await writeFile(path, picture).catch((cause: unknown) => {
    throw cliError('MESH_ERR_CLI_OUTPUT', `Cannot write the statechart to ${path}.`, { cause });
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
  return requested ?? FORMAT_BY_EXTENSION[extname(path)] ?? 'mermaid';
}

/** Reports how a new release of a machine affects the actors stored by the old release. */
export const check: Run = async ({ args, options, out }) => {
  const { checkRelease } = await import('../../testing/releases/check-release.ts');
  const { readChart } = await import('../../testing/releases/read-chart.ts');
  const { isControlledByOtherUser } = await import('../journal/act-as-owner.ts');
  const { copyJournal } = await import('../journal/journal-file.ts');
  const file = args['old'] ?? '';
  const [migrate, journal, schema] = ['migrate', 'journal', 'schema'].map((name) =>
    text(options[name]),
  );
  const accept = acceptedIn(options);
  if (journal === '' || (journal === undefined && (schema ?? options['path']) !== undefined))
    throw cliError('MESH_ERR_CLI_USAGE', '--journal needs a SQLite file or a postgres:// URL.');
  using cleanup = new DisposableStack();
  const isAppJournal =
    journal !== undefined && !journal.includes('://') && isControlledByOtherUser(journal);
  const location = isAppJournal ? copyJournal(journal, cleanup) : journal;
  const chart = readChart(file, await read(file));
  const machine = await findMachine(args['new'] ?? '');
  const { isOk, findings, warnings, states, stored, needsNewVersion } = await checkRelease(
    chart,
    machine,
    {
      migrate: migrate === undefined ? undefined : await migrationOf(migrate),
      version: text(options['resumeVersion']),
      input: (await modelIn(options))?.input,
      accept,
      journal: schema === undefined ? location : postgresJournal({ url: journal ?? '', schema }),
      path: text(options['path']),
    },
  );
  const lost = states.filter(({ canContinue }) => !canContinue);
  const details = { states: lost, findings, needsNewVersion };
  if (!chart.saved)
    out.note(
      `${file} has no sample records, so only its state names were checked. Regenerate it with \`mesh machine graph\`.`,
    );
  if (journal !== undefined) out.note(`Stored actors of ${machine.id} checked: ${stored}.`);
  for (const warning of warnings)
    out.note(`Warning: ${warning.what} (${warning.stored} stored, such as ${warning.sample}).`);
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

function acceptedIn(options: Invocation['options']): (Acceptable | 'stranded')[] {
  const given = text(options['accept'])?.split(',') ?? [];
  const wrong = given.find((type) => !['ends', 'begins', 'shifts', 'stranded'].includes(type));
  if (wrong !== undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--accept must be ends, begins, shifts or stranded, got ${wrong}.`,
    );
  return given as Acceptable[];
}

const formatFindings = (findings: readonly Finding[]): string =>
  table(
    ['finding', 'reachable', 'stored', 'sample', 'what'],
    findings.map(({ type, isAccepted, reachable, stored, sample, what }) => [
      isAccepted ? `${type} (accepted)` : type,
      reachable,
      stored,
      sample,
      what,
    ]),
  );

const read = (path: string): Promise<string> =>
  readFile(path, 'utf8').catch((cause: unknown) => {
    throw chartError('MESH_ERR_CHART_OLD', `Cannot read the statechart ${path}.`, { cause });
  });

async function migrationOf(name: string): Promise<Migrate> {
  const [path = '', wanted = 'migrate'] = name.split('#');
  const found = (await moduleOf(name, path))[wanted];
  if (typeof found === 'function') return found as Migrate;
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `Cannot find the migration in ${name}: it exports no function named ${wanted}.`,
    { hint: 'Export the function as migrate, or name its export: --migrate MODULE#EXPORT.' },
  );
}
