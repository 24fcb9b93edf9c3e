/** Formats an app's deployment history as a table. */
import { formatDeployer, formatChanges, formatCommit } from '../../../machines/workload/changes.ts';
import { type Deployment } from '../../../machines/workload/plan.ts';
import { age } from '../../library/commands/output/format.ts';
import { table } from '../../library/commands/output/table.ts';

const WIDTH_MAX = 100;
const VERSION_MAX = 14;
const BY_MAX = 24;
const GAP = 2;
const INDENT = '    ';

const HEAD = ['gen', 'version', 'change', 'by', 'outcome', 'age'] as const;
const CHANGE = HEAD.indexOf('change');

const truncate = (text: string, width: number): string => {
  const characters = Array.from(text.replace(/\s+/g, ' '));
  return characters.length <= width
    ? characters.join('')
    : `${characters.slice(0, width - 1).join('')}…`;
};

const changesCode = ({ changes = [] }: Deployment): boolean =>
  changes.some(({ kind }) => kind === 'version' || kind === 'rollback');

/** Describes the change. For a code change, adds the commit; the author has a separate column. */
function formatChange(deployment: Deployment): string {
  const what = formatChanges(deployment.changes) ?? '-';
  const commit = changesCode(deployment) ? formatCommit(deployment.origin) : undefined;
  return commit === undefined ? what : `${what}: ${commit}`;
}

/**
 * Prints one row per deployment, with any failure reason below it. Lines are at most 100 characters
 * long.
 */
export function formatHistory(history: readonly Deployment[], nowMs: number): string {
  const rows = history.map((row) => [
    String(row.generation),
    truncate(row.version, VERSION_MAX),
    formatChange(row),
    truncate(formatDeployer(row.origin) ?? '-', BY_MAX),
    row.outcome,
    age(row.startedAtMs, nowMs),
  ]);
  const others = HEAD.map((title, column) =>
    column === CHANGE
      ? 0
      : Math.max(title.length, ...rows.map((row) => Array.from(row[column] ?? '').length)),
  );
  const available = WIDTH_MAX - others.reduce((sum, width) => sum + width + GAP, -GAP);
  const fitted = rows.map((row) => row.with(CHANGE, truncate(row[CHANGE] ?? '', available)));
  const [head = '', ...lines] = table(HEAD, fitted).split('\n');
  const reasons = history.map(({ reason }) => (reason === null ? [] : wrap(reason.message)));
  return [head, ...lines.flatMap((line, index) => [line, ...(reasons[index] ?? [])])].join('\n');
}

/**
 * Describes who deployed the serving code, and the latest change. Stored deployments without
 * `changes` are left out.
 */
export function formatServing(deployments: readonly Deployment[], nowMs: number): string[] {
  const succeeded = deployments.filter(({ outcome }) => outcome === 'succeeded');
  const shown = new Set([succeeded.find(changesCode), succeeded[0]]);
  return [...shown].flatMap((one) => {
    if (one?.changes === undefined) return [];
    const by = formatDeployer(one.origin);
    const when = `${by === undefined ? '' : `, by ${truncate(by, BY_MAX)}`}, ${age(one.startedAtMs, nowMs)} ago`;
    return [truncate(formatChange(one), WIDTH_MAX - when.length) + when];
  });
}

function wrap(text: string): string[] {
  const lines: string[] = [];
  for (const word of text.split(/\s+/)) {
    const last = lines.at(-1);
    if (last !== undefined && last.length + 1 + word.length <= WIDTH_MAX)
      lines[lines.length - 1] = `${last} ${word}`;
    else lines.push(INDENT + word);
  }
  return lines;
}
