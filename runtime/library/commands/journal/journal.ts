import { CodedError, codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { stateText, restoreState, type QuarantinedRecord } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { readTypedJson } from '../../../system/saved-text.ts';
import {
  deadLettersIn,
  journalClient,
  journalOperations,
  type EditedActor,
  type JournalOperations,
} from '../../storage/journal/operations.ts';
import { databaseOf } from '../../storage/journal/journal.sqlite.ts';
import { storedFormerPaths } from '../../storage/orphans/outline.ts';
import { actAsOwner, prepareToActAsOwner } from './act-as-owner.ts';
import type { Invocation, Run } from '../command.ts';
import { commandError } from '../errors.ts';
import { withJournalFile, type Access } from './journal-file.ts';
import { age } from '../output/format.ts';
import { table } from '../output/table.ts';

export const ls: Run = async ({ args, out }) => {
  const rows = await withJournalFile(args['file'] ?? '', 'read', (journal) => {
    for (const [path, { length }] of Map.groupBy(deadLettersIn(journal), ({ to }) => to))
      out.note(
        `Dead letters for ${path}: ${length}. List them with \`mesh journal show FILE PATH\`.`,
      );
    return journal.quarantined();
  });
  if (rows.length === 0) out.note('There are no quarantined snapshots.');
  if (rows.length === 0 && !out.json) return;
  out.data(rows, (rows) =>
    table(
      ['actor', 'state', 'quarantined', 'reason'],
      rows.map((row) => [row.path, stateOf(row), `${age(row.atMs, Date.now())} ago`, row.code]),
    ),
  );
};

function stateOf({ record }: QuarantinedRecord): string {
  try {
    const { snapshot } = JSON.parse(record) as { snapshot: { value?: unknown; status?: string } };
    return snapshot.value === undefined ? String(snapshot.status) : stateText(snapshot.value);
  } catch {
    // The record may have been quarantined because it is corrupt.
    return '?';
  }
}

/** Restores an actor's quarantined snapshot, once the program is able to resume from it. */
export const restore: Run = async ({ args, out }) => {
  const { file = '', path = '' } = args;
  const isRestored = await withJournalFile(file, 'write', (journal) =>
    restoreState(journal, storedFormerPaths(databaseOf(journal)).toStored(path), Date.now()),
  );
  if (!isRestored)
    throw commandError(
      'MESH_ERR_CLI_INPUT',
      `Cannot restore ${path}: ${file} has no quarantined snapshot of it.`,
      {
        hint: 'List the quarantined snapshots with `mesh journal ls FILE`.',
      },
    );
  out.data({ path }, () => path);
  out.note(
    'The actor resumes from the restored snapshot at its next start. Its previous snapshot is now quarantined.',
  );
};

/** Uses the file directly, unless a running program has locked it. */
async function operate<Result>(
  file: string,
  access: Access,
  use: (operations: JournalOperations) => Promise<Result>,
): Promise<Result> {
  try {
    return await withJournalFile(file, access, (journal) =>
      use(journalOperations(journal, systemClock)),
    );
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_JOURNAL_LOCKED') throw error;
    using owner = actAsOwner(file);
    return await use(journalClient(owner.path));
  }
}

/** Without `mayLock`, it only asks the running program, so that it cannot take the lock from it. */
export function callJournal(file: string, [name, ...args]: readonly unknown[], mayLock = true) {
  const method = String(name) as keyof JournalOperations;
  const use = async (operations: JournalOperations): Promise<unknown> => {
    if (Object.hasOwn(operations, method)) return Reflect.apply(operations[method], null, args);
    throw commandError('MESH_ERR_CLI_USAGE', `There is no method named ${method}.`);
  };
  const access = method === 'show' || method === 'retry' ? 'read' : 'write';
  return mayLock ? operate(file, access, use) : use(journalClient(file));
}

/** `names` are the operands after the file, which is optional with `--app`. */
function readTarget(invocation: Invocation, names = ['PATH']) {
  const { operands } = invocation;
  const file = operands.at(-names.length - 1);
  const [path = '', edited = ''] = operands.slice(-names.length);
  const callApp = invocation.appCaller?.(file);
  if (operands.length < names.length + (callApp ? 0 : 1))
    throw commandError('MESH_ERR_CLI_USAGE', `Specify FILE or --app NAME, and ${names.join(' ')}.`);
  if (!callApp) prepareToActAsOwner(file ?? '');

  const call = (...args: unknown[]) =>
    callApp ? callApp('journal', ...args) : callJournal(file ?? '', args);
  const get = (_: unknown, method: string) => call.bind(null, method);
  return { path, edited, operations: new Proxy({}, { get }) as JournalOperations };
}

export const show: Run = async (invocation) => {
  const { out } = invocation;
  const { path, operations } = readTarget(invocation);
  const actor = await operations.show(path);
  out.data(actor, () => JSON.stringify(actor, null, 2));
};

export const retry: Run = async (invocation) => {
  const { out } = invocation;
  const { path, operations } = readTarget(invocation);
  const result = await operations.retry(path);
  if (!result.isStarted && !result.replayed)
    throw commandError(
      'MESH_ERR_CLI_INPUT',
      `Cannot retry ${path}: it has finished, or no running program has it.`,
      {
        hint: 'A program retries its suspended actors when it starts.',
      },
    );
  out.data(result, () =>
    result.isStarted
      ? `Started ${path}.`
      : `Replayed the dead letters of ${path}: ${result.replayed}.`,
  );
};

export const repair: Run = async (invocation) => {
  const { out } = invocation;
  const { path, edited, operations } = readTarget(invocation, ['PATH', 'EDITED']);
  let actor: EditedActor;
  try {
    actor = { ...(readTypedJson(edited) as EditedActor) };
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    throw commandError(
      'MESH_ERR_CLI_INPUT',
      `Cannot repair ${path} from ${edited}: ${errorMessage(cause)}.`,
      {
        hint: 'Create the file with `mesh journal show FILE PATH`, and edit its `snapshot`.',
      },
    );
  }

  const result = await operations.repair(path, actor);
  out.data(result, () => `Repaired ${result.isStarted ? 'and started ' : ''}${path}.`);
  out.note('Its previous snapshot is now quarantined.');
};

export const discard: Run = async (invocation) => {
  const { out } = invocation;
  const { path, operations } = readTarget(invocation);
  const result = await operations.discard(path);
  out.data(result, () => `Discarded the state of ${path}.`);
  out.note('To undo this, stop the program and run `mesh journal restore FILE PATH`.');
};
