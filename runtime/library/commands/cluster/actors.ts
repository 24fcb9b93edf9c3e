/** The `mesh cluster` commands that find, show and change keyed actors. */
import { CodedError, codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { plainValue } from '../../../../machines/kernel/terminal-text.ts';
import { actorPathOf } from '../../../../supervisor/child-path.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { BATCH_MAX } from '../../../../supervisor/keyed/store.ts';
import { isInState } from '../../../../supervisor/durable/state-label.ts';
import type {
  ActorFilter,
  ActorQuery,
  CommandReport,
  Repair,
} from '../../../../supervisor/index.ts';
import { fileError } from '../../../system/file-errors.ts';
import { readTypedJson } from '../../../system/saved-text.ts';
import type { ClusterClient } from '../../storage/keyed/file-requests.ts';
import { prepareToActAsOwner } from '../journal/act-as-owner.ts';
import type { Invocation, Run } from '../command.ts';
import { asCoded, commandError } from '../errors.ts';
import { count as countOption, milliseconds, text } from '../option-values.ts';
import { age, counted, duration } from '../output/format.ts';
import { table } from '../output/table.ts';
import { DUMP_HINT, repairFromBackup, splitBackup } from './from-backup.ts';
import { locationOf, withCluster } from './open-journal.ts';
import { warnOfUnknownState } from './unknown-state.ts';
import { explainActor, formatEvent, formatExplanation } from './why.ts';

const AGE_MS_MAX = 100 * 365 * 24 * 3_600_000;
const LIMIT_DEFAULT = 100;
const NOT_FOUND = 'MESH_ERR_CLUSTER_NOT_FOUND';

/** Returns undefined if no filter option is given. */
export function filterOf(invocation: Invocation): ActorFilter | undefined {
  const { state, suspended } = invocation.options;
  const filter = {
    state: text(state),
    suspended: suspended === true || undefined,
    olderThanMs: milliseconds(invocation, 'olderThan', AGE_MS_MAX),
  };
  return Object.values(filter).some((value) => value !== undefined) ? filter : undefined;
}

function whereOf({ options }: Invocation): Pick<ActorQuery, 'where'> | undefined {
  if (options['where'] === undefined) return undefined;
  const [, field, value = ''] = /^([^=]+)=(.*)$/s.exec(text(options['where']) ?? '') ?? [];
  if (field) return { where: { [field]: value } };
  throw commandError('MESH_ERR_CLI_USAGE', '--where must be FIELD=VALUE, such as customer=ann.');
}

async function supervisorsOf(
  cluster: ClusterClient,
  { options }: Invocation,
  field?: string,
): Promise<string[]> {
  const selected = text(options['supervisor']);
  if (selected !== undefined) return [selected];

  const releases = field === undefined ? [] : await cluster.releases();
  let indexed = releases.filter(({ fields }) => fields?.includes(field ?? ''));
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
  const [field] = Object.keys(page.where ?? {});
  return withCluster(invocation, async (cluster) => {
    await warnOfUnknownState(cluster, invocation);
    const rows = [];
    for (const supervisor of await supervisorsOf(cluster, invocation, field))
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
      'The actor has no history. Set `resume.history` in its child spec to record it, or read its event log with --log.';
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

function assertConfirmed({ options }: Invocation, verb: string, total: number, noun: string): void {
  if (options['yes'] === true) return;
  throw commandError(
    'MESH_ERR_CLI_USAGE',
    `This would ${verb} ${counted(total, noun)}. Nothing was changed.`,
    {
      hint: 'Add --yes to confirm.',
    },
  );
}

/** Without --yes, a command with a filter only counts. */
const accessOf = ({ options }: Invocation) => (options['yes'] === true ? 'write' : 'read');

type Verb = 'pause' | 'resume' | 'retry' | 'delete';

async function countSelected(cluster: ClusterClient, verb: Verb, path: string, filter: ActorQuery) {
  if (filter.where) {
    let total = 0;
    for (let after = ''; ;) {
      const page = await cluster.list(path, { ...filter, after, limit: BATCH_MAX });
      total += page.length;
      if (page.length < BATCH_MAX) return total;
      after = page.at(-1)?.path ?? '';
    }
  }

  // Without a state, the age counts from the last change of any state, as it does for `delete`.
  const { state } = filter;
  const isAnyChange = verb === 'delete' && filter.olderThanMs !== undefined;
  const groups = await cluster.count(path, isAnyChange ? { ...filter, state: undefined } : filter);
  return groups
    .filter((group) => state === undefined || isInState(group.state, state))
    .reduce((sum, group) => sum + group.actors, 0);
}

const commandOf =
  (verb: Verb, done: string): Run =>
  (invocation) => {
    const { path = '' } = invocation.args;
    const where = whereOf(invocation);
    const filter = where ? { ...filterOf(invocation), ...where } : filterOf(invocation);
    if (filter && filter.state === undefined && !filter.suspended && !where)
      throw commandError('MESH_ERR_CLI_USAGE', '--older-than also needs --state or --suspended.');
    if (filter && verb === 'resume') Object.assign(filter, { suspended: true });

    return withActor(
      invocation,
      async (cluster) => {
        if (filter)
          assertConfirmed(
            invocation,
            verb,
            await countSelected(cluster, verb, path, filter),
            'actor',
          );
        const result = await cluster[verb](filter ? { ...filter, supervisor: path } : path);
        report(invocation, result, done, 'actor');
      },
      filter ? accessOf(invocation) : 'write',
    );
  };

export const pause = commandOf('pause', 'Paused');
export const resume = commandOf('resume', 'Resumed');
export const retry = commandOf('retry', 'Retried');
export const remove = commandOf('delete', 'Deleted');

async function countDeadLetters(cluster: ClusterClient, path: string, filter: ActorFilter) {
  let total = 0;
  let after = 0;
  for (;;) {
    const page = await cluster.deadLetters(path, { ...filter, after, limit: BATCH_MAX });
    total += page.length;
    if (page.length < BATCH_MAX) return total;
    after = page.at(-1)?.seq ?? 0;
  }
}

export const replay: Run = (invocation) => {
  const { target = '' } = invocation.args;
  const filter = filterOf(invocation) ?? (invocation.options['all'] === true ? {} : undefined);
  return withActor(
    invocation,
    async (cluster) => {
      if (filter && invocation.options['yes'] !== true) {
        const total = await countDeadLetters(cluster, target, filter);
        assertConfirmed(invocation, 'replay', total, 'dead letter');
      }

      const numberOrPath = /^\d+$/.test(target) ? Number(target) : target;
      const result = await cluster.replay(
        filter ? { ...filter, supervisor: target } : numberOrPath,
      );
      report(invocation, result, 'Replayed', 'dead letter');
    },
    filter ? accessOf(invocation) : 'write',
  );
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
