/** The `mesh cluster` commands that find, show and change keyed actors. */
import { hash } from 'node:crypto';
import { CodedError, codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { plainValue } from '../../../../machines/kernel/terminal-text.ts';
import { actorPathOf } from '../../../../supervisor/child-path.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { BATCH_MAX } from '../../../../supervisor/keyed/store.ts';
import type { CommandReport, Repair } from '../../../../supervisor/index.ts';
import { fileError } from '../../../system/file-errors.ts';
import { readTypedJson } from '../../../system/saved-text.ts';
import type { ClusterClient } from '../../storage/keyed/file-requests.ts';
import { applyTo, selectionOf, type BulkCommand } from '../../storage/keyed/selection.ts';
import { prepareToActAsOwner } from '../journal/act-as-owner.ts';
import type { Invocation, Run } from '../command.ts';
import { asCoded, commandError } from '../errors.ts';
import { count as countOption, text } from '../option-values.ts';
import { age, counted, duration } from '../output/format.ts';
import { table } from '../output/table.ts';
import { filterOf, whereOf } from './filters.ts';
import { DUMP_HINT, repairFromBackup, splitBackup } from './from-backup.ts';
import { locationOf, withCluster } from './open-journal.ts';
import { warnOfUnknownState } from './unknown-state.ts';
import { explainActor, formatEvent, formatExplanation } from './why.ts';

/** Short enough to type, and long enough that two selections never have the same code. */
const CODE_CHARS = 10;
const LIMIT_DEFAULT = 100;
const NOT_FOUND = 'MESH_ERR_CLUSTER_NOT_FOUND';

async function supervisorsOf(
  cluster: ClusterClient,
  { options }: Invocation,
  wanted: readonly string[] = [],
): Promise<string[]> {
  const selected = text(options['supervisor']);
  if (selected !== undefined) return [selected];

  const releases = wanted.length === 0 ? [] : await cluster.releases();
  let indexed = releases.filter(({ fields }) => wanted.every((name) => fields?.includes(name)));
  // The error for an unknown field then lists the known ones.
  if (indexed.length === 0) indexed = releases.filter(({ fields }) => fields?.length);
  const supervisors = indexed.length > 0 ? indexed : (await cluster.overview()).supervisors;
  // Their actors are listed in this order, which must be the order of the actors' paths.
  return supervisors.map(({ path }) => path).sort((a, b) => (`${a}/` < `${b}/` ? -1 : 1));
}

/** Returns a hint if `path` is a child or a supervisor of keyed actors. */
async function pathHint(cluster: ClusterClient, path: string): Promise<string | undefined> {
  const owner = actorPathOf(path);
  if (owner !== path)
    return `A child is stored with its actor. Specify ${shellWord(owner)} instead.`;

  // The error about the path matters more than a failure to improve its hint.
  const overview = await cluster.overview().catch(() => undefined);
  if (!overview?.supervisors.some((supervisor) => supervisor.path === path)) return undefined;
  return `This is a keyed supervisor. Specify one actor, as in ${shellWord(`${path}/KEY`)}. To pause, resume, retry, replay or delete several, add --state STATE or --suspended.`;
}

/** Like `withCluster`, for a command that takes an actor's path. */
const withActor: typeof withCluster = (invocation, use, access) => {
  const { target = '', path = target } = invocation.args;
  const useWithHint = async (cluster: ClusterClient): Promise<void> => {
    try {
      await warnOfUnknownState(cluster, invocation, path);
      await use(cluster);
    } catch (error) {
      const hint = codeOf(error) === NOT_FOUND && (await pathHint(cluster, path));
      if (!hint) throw error;
      const { message, details } = asCoded(error);
      throw clusterError(NOT_FOUND, message, { hint, ...(details && { details }) });
    }
  };
  return withCluster(invocation, useWithHint, access);
};

const limitOf = (invocation: Invocation): number =>
  countOption(invocation, 'limit', { min: 1, max: BATCH_MAX }) ?? LIMIT_DEFAULT;

function print<Row>(
  { out }: Invocation,
  rows: readonly Row[],
  none: string,
  head: readonly string[],
  cellsOf: (row: Row) => (string | number)[],
): void {
  if (rows.length === 0) out.note(none);
  if (rows.length > 0 || out.json) out.data(rows, () => table(head, plainValue(rows.map(cellsOf))));
}

export const count: Run = (invocation) => {
  const filter = filterOf(invocation) ?? {};
  return withCluster(invocation, async (cluster) => {
    await warnOfUnknownState(cluster, invocation);
    const rows = [];
    for (const supervisor of await supervisorsOf(cluster, invocation))
      for (const group of await cluster.count(supervisor, filter))
        rows.push({ supervisor, ...group });
    const head = ['supervisor', 'state', 'actors', 'suspended'];
    print(invocation, rows, 'No actor matches.', head, (group) => [
      group.supervisor,
      group.state,
      group.actors,
      group.suspended,
    ]);
  });
};

/** `mesh cluster ls` with a filter. */
export function listActors(invocation: Invocation): Promise<void> {
  const limit = limitOf(invocation);
  const { after, calls, failing } = invocation.options;
  const page = {
    ...filterOf(invocation),
    ...whereOf(invocation),
    after: text(after),
    ...(calls === true && { calls }),
    ...(failing === true && { failing }),
  };
  const fields = Object.keys(page.where ?? {});
  return withCluster(invocation, async (cluster) => {
    await warnOfUnknownState(cluster, invocation);
    const rows = [];
    for (const supervisor of await supervisorsOf(cluster, invocation, fields))
      if (rows.length < limit)
        rows.push(...(await cluster.list(supervisor, { ...page, limit: limit - rows.length })));
    print(
      invocation,
      rows,
      'No actor matches.',
      ['actor', 'state', 'for', page.failing ? 'failure' : 'suspended'],
      (actor) => [
        actor.path,
        actor.state,
        actor.sinceMs === null ? '-' : age(actor.sinceMs, Date.now()),
        actor.failure ?? actor.suspended?.reason ?? '-',
      ],
    );
    if (rows.length === limit)
      invocation.out.note(`For the next page, add --after ${shellWord(rows.at(-1)?.path ?? '')}`);
  });
}

export const deadLetters: Run = (invocation) => {
  const limit = limitOf(invocation);
  const after = countOption(invocation, 'after', { min: 0, max: 999_999_999 });
  const page = { ...filterOf(invocation), after, limit };
  return withActor(invocation, async (cluster) => {
    const rows = await cluster.deadLetters(invocation.args['path'] ?? '', page);
    const head = ['number', 'actor', 'event', 'age', 'reason'];
    print(invocation, rows, 'No dead letter matches.', head, (letter) => [
      letter.seq,
      letter.path,
      letter.event.type,
      duration(letter.ageMs),
      letter.reason,
    ]);
    if (rows.length === limit)
      invocation.out.note(`For the next page, add --after ${rows.at(-1)?.seq}`);
  });
};

export const show: Run = (invocation) =>
  withActor(invocation, async (cluster) => {
    const { path = '' } = invocation.args;
    if (invocation.options['why'] === true)
      return invocation.out.data(await explainActor(cluster, path), formatExplanation);

    const actor = await cluster.get(path);
    invocation.out.data(actor, () => JSON.stringify(actor, null, 2));
  });

export const history: Run = (invocation) => {
  const { log, newest, after, limit } = invocation.options;
  if (log === true) return listLog(invocation);
  if (newest === true) throw commandError('MESH_ERR_CLI_USAGE', '--newest also needs --log.');
  if ((after ?? limit) === undefined) return listSteps(invocation);
  throw commandError('MESH_ERR_CLI_USAGE', '--after and --limit also need --log.');
};

function listLog(invocation: Invocation): Promise<void> {
  const limit = limitOf(invocation);
  const after = countOption(invocation, 'after', { min: 0, max: Number.MAX_SAFE_INTEGER });
  return withActor(invocation, async (cluster) => {
    const order = invocation.options['newest'] === true && { newestFirst: true };
    const entries = await cluster.events(invocation.args['path'] ?? '', { after, limit, ...order });
    const none =
      'The log has no entries. Check the path, and that its keyed supervisor sets `log`.';
    print(invocation, entries, none, ['time', 'from', 'id', 'result', 'event'], (entry) => [
      new Date(entry.atMs).toISOString(),
      entry.to ? `${entry.from} to ${entry.to}` : entry.from,
      entry.id ?? '-',
      entry.unhandled ?? entry.state ?? '-',
      formatEvent(entry),
    ]);
    if (entries.length === limit)
      invocation.out.note(`For the next page, add --after ${entries.at(-1)?.seq}`);
  });
}

const listSteps: Run = (invocation) =>
  withActor(invocation, async (cluster) => {
    const steps = await cluster.history(invocation.args['path'] ?? '');
    const none =
      "The actor has no history. Set `resume: { from: 'snapshot', history: 20 }` in its spec to record it, or read its event log with --log.";
    print(invocation, steps, none, ['time', 'event', 'state'], (step) => [
      new Date(step.atMs).toISOString(),
      step.event,
      step.state,
    ]);
  });

function report({ out }: Invocation, result: CommandReport, done: string, noun: string): void {
  const { applied, skipped, queued } = result;
  out.data(result, () =>
    queued > 0
      ? `Queued the command for ${counted(queued, noun)}. It is applied when a process starts.`
      : `${done} ${counted(applied, noun)}${skipped > 0 ? `, and skipped ${skipped}` : ''}.`,
  );
}

const nounOf = ({ command }: BulkCommand): string =>
  command === 'replay' ? 'dead letter' : 'actor';

/** Without --yes, it only counts, unless --confirm has the code of what it has counted. */
async function applyIfConfirmed(
  cluster: ClusterClient,
  { options }: Invocation,
  bulk: BulkCommand,
) {
  const confirmed = text(options['confirm']);
  if (confirmed === undefined && options['yes'] === true) return cluster[bulk.command](bulk.target);

  const only = await selectionOf(cluster, bulk);
  const code = hash('sha256', JSON.stringify([bulk.command, only])).slice(0, CODE_CHARS);
  if (confirmed === code) return applyTo(cluster, bulk, { only });

  const lead = confirmed === undefined ? '' : 'The selection has changed since it was counted. ';
  throw commandError(
    'MESH_ERR_CLI_USAGE',
    `${lead}This would ${bulk.command} ${counted(only.length, nounOf(bulk))}. Nothing was changed.`,
    {
      hint: `To ${bulk.command} exactly these, use --confirm ${code}. To ${bulk.command} whatever matches by then, use --yes.`,
    },
  );
}

function runBulk(invocation: Invocation, bulk: BulkCommand, done: string): Promise<void> {
  const { yes, confirm } = invocation.options;
  const use = async (cluster: ClusterClient) =>
    report(invocation, await applyIfConfirmed(cluster, invocation, bulk), done, nounOf(bulk));
  return withActor(invocation, use, (yes ?? confirm) === undefined ? 'read' : 'write');
}

const commandOf =
  (command: Exclude<BulkCommand['command'], 'replay'>, done: string): Run =>
  (invocation) => {
    const { path = '' } = invocation.args;
    const where = whereOf(invocation);
    const filter = where ? { ...filterOf(invocation), ...where } : filterOf(invocation);
    if (filter && filter.state === undefined && !filter.suspended && !where)
      throw commandError('MESH_ERR_CLI_USAGE', '--older-than also needs --state or --suspended.');
    if (filter && command === 'resume') Object.assign(filter, { suspended: true });
    if (filter)
      return runBulk(invocation, { command, target: { ...filter, supervisor: path } }, done);

    const use = async (cluster: ClusterClient) =>
      report(invocation, await cluster[command](path), done, 'actor');
    return withActor(invocation, use, 'write');
  };

export const pause = commandOf('pause', 'Paused');
export const resume = commandOf('resume', 'Resumed');
export const retry = commandOf('retry', 'Retried');
export const remove = commandOf('delete', 'Deleted');

export const replay: Run = (invocation) => {
  const { target = '' } = invocation.args;
  const filter = filterOf(invocation);
  if (filter || invocation.options['all'] === true) {
    const group = { ...filter, supervisor: target };
    return runBulk(invocation, { command: 'replay', target: group }, 'Replayed');
  }

  const numberOrPath = /^\d+$/.test(target) ? Number(target) : target;
  const use = async (cluster: ClusterClient) =>
    report(invocation, await cluster.replay(numberOrPath), 'Replayed', 'dead letter');
  return withActor(invocation, use, 'write');
};

export const repair: Run = async (given) => {
  const { invocation, backup } = splitBackup(given);
  const { path = '', file = '' } = invocation.args;
  prepareToActAsOwner(locationOf(invocation));

  const fromBackup = backup === undefined ? undefined : await repairFromBackup(invocation, backup);
  let edited: Repair & { readonly path?: string };
  try {
    edited = fromBackup ?? { ...(readTypedJson(file) as Repair) };
    if ((edited.path ?? path) !== path) throw new Error(`it is the snapshot of ${edited.path}`);
  } catch (cause) {
    if (cause instanceof CodedError && cause.code === 'MESH_ERR_FILE_ENCODING')
      throw fileError(cause.code, cause.message, { hint: `${cause.hint} ${DUMP_HINT}` });
    if (cause instanceof CodedError) throw cause;
    throw commandError(
      'MESH_ERR_CLI_INPUT',
      `Cannot repair ${path} from ${file}: ${errorMessage(cause)}.`,
      {
        hint: `Create the file with \`mesh cluster show ${shellWord(path)}\`, and edit its \`snapshot\`. ${DUMP_HINT}`,
      },
    );
  }

  const { rev, snapshot } = edited;
  await withActor(
    invocation,
    async (cluster) =>
      report(
        invocation,
        await cluster.repair(path, fromBackup ?? { rev, snapshot }),
        'Repaired',
        'actor',
      ),
    'write',
  );
};
