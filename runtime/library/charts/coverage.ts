/**
 * Reads and writes coverage files, which record how often each transition of a chart was taken:
 *
 *     {"machine": "door", "hash": "…", "transitions": [{"source": "closed", "event": "open", "index": 0, "count": 3}]}
 *
 * `hash` identifies the tested transitions, and `definition` the whole machine. Files of 0.6.0 and
 * earlier have no `definition`. Every transition has a row, even if it was never taken.
 * A test run replaces its file, and the counts of all files in a folder are summed.
 */
import { hash } from 'node:crypto';
import { mkdir, readdir, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { AnyStateMachine } from 'xstate';
import { z } from 'zod';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { readSavedText } from '../../system/saved-text.ts';
import { detailedChartOf } from './action-text.ts';
import { guardOf, statesOf, type Chart, type ChartTransition } from './chart.ts';
import { chartError } from './errors.ts';

const schema = z.object({
  machine: z.string().max(256),
  hash: z.string().max(128),
  definition: z.string().max(128).optional(),
  transitions: z
    .array(
      z.object({
        source: z.string(),
        event: z.string(),
        index: z.int().min(0),
        count: z.int().min(0),
      }),
    )
    .max(100_000),
});

export interface Coverage {
  readonly machine: string;
  readonly hash: string;
  readonly transitions: readonly {
    readonly source: string;
    readonly event: string;
    readonly index: number;
    readonly count: number;
  }[];
}

type SavedCoverage = Coverage & { readonly definition?: string | undefined };

/** Maximum files read from a folder. A project has one per machine. */
const FILES_MAX = 500;
/** Maximum file size. A thousand transitions take about 80 kB. */
const FILE_BYTES_MAX = 8 * 1024 * 1024;

const transitionsOf = (chart: Chart): readonly ChartTransition[] =>
  [...statesOf(chart.root)].flatMap(({ transitions }) => transitions);

/** The hash depends on the transitions, not on the machine's descriptions. */
export function chartHash(chart: Chart): string {
  const facts = transitionsOf(chart).map(({ id, targets, guard }) => [id, targets, guard ?? null]);
  return hash('sha256', JSON.stringify(facts));
}

/** Identifies a chart for display. It leaves out code and the arguments of actions, whose text differs between compilers. */
function definitionOf({ root }: Chart): string {
  const facts = JSON.stringify(root, (key, value) => {
    if (/^(?:entry|exit|invokes|actions|initialActions)$/.test(key))
      return value.map((text: string) => text.replace(/^inline\b.*|[({ ].*/s, ''));
    if (!value?.guard) return /^(?:description|label|output)$/.test(key) ? undefined : value;
    const guard = /\b(?:inline|guard)\b/.test(value.guard)
      ? 'inline'
      : guardOf(value)?.split('{')[0];
    return [value.id, value.targets, value.reenter, guard, { actions: value.actions }];
  });
  return hash('sha256', facts);
}

/** `counts` is keyed by transition id. */
export function coverageOf(chart: Chart, counts: ReadonlyMap<string, number>): Coverage {
  const transitions = transitionsOf(chart).map(({ id, source, event }) => ({
    source,
    event,
    index: Number(id.slice(id.lastIndexOf('|') + 1)),
    count: counts.get(id) ?? 0,
  }));
  return { machine: chart.name, hash: chartHash(chart), transitions };
}

/** Creates missing folders. Throws MESH_ERR_CHART_COVERAGE. */
export function writeCoverage(
  path: string,
  coverage: Coverage,
  machine: AnyStateMachine,
): Promise<void> {
  const definition = definitionOf(detailedChartOf(machine));
  return writeText(path, `${JSON.stringify({ definition, ...coverage }, undefined, 1)}\n`);
}

/** Writes coverage in any format and creates missing folders. Throws MESH_ERR_CHART_COVERAGE. */
export async function writeText(path: string, text: string): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, text);
  } catch (cause) {
    throw chartError('MESH_ERR_CHART_COVERAGE', `Writing the coverage to ${path} failed.`, {
      cause,
    });
  }
}

/** Throws MESH_ERR_CHART_COVERAGE if the file is unreadable or is not a coverage file. */
export async function readCoverage(path: string): Promise<SavedCoverage> {
  try {
    const { size } = await stat(path);
    if (size > FILE_BYTES_MAX) throw new Error(`the file is too large (${size} bytes)`);
    return schema.parse(JSON.parse(readSavedText(path)));
  } catch (cause) {
    throw chartError('MESH_ERR_CHART_COVERAGE', `Reading the coverage file ${path} failed.`, {
      cause,
    });
  }
}

/** Reads a machine's coverage from all files in a folder. Invalid files are skipped. */
export async function coverageIn(folder: string, machine: string): Promise<SavedCoverage[]> {
  const names = await readdir(folder).catch((error: unknown) => {
    if (codeOf(error) === 'ENOENT') return [];
    throw chartError('MESH_ERR_CHART_COVERAGE', `Reading the folder ${folder} failed.`, {
      cause: error,
    });
  });
  const files = names.filter((name) => name.endsWith('.json')).slice(0, FILES_MAX);
  const read = await Promise.allSettled(files.map((name) => readCoverage(join(folder, name))));
  return read.flatMap((one) =>
    one.status === 'fulfilled' && one.value.machine === machine ? [one.value] : [],
  );
}

/** Sums the counts of a chart for display by transition id. Undefined if all files are of other definitions. */
export function countsOf(chart: Chart, files: readonly SavedCoverage[]) {
  const [definition, wanted] = [definitionOf(chart), chartHash(chart)];
  const exact = files.filter((one) => one.definition === definition);
  const own =
    exact.length > 0 ? exact : files.filter((one) => !one.definition && one.hash === wanted);
  if (own.length === 0) return undefined;

  const counts = new Map(transitionsOf(chart).map(({ id }) => [id, 0]));
  for (const { source, event, index, count } of own.flatMap(({ transitions }) => transitions)) {
    const id = `${source}|${event}|${index}`;
    if (counts.has(id)) counts.set(id, (counts.get(id) ?? 0) + count);
  }
  return counts;
}
