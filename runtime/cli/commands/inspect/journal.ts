import { readFile } from 'node:fs/promises';
import { codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { stateText, restoreState, type QuarantinedRecord } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';
import {
  journalClient,
  journalOperations,
  type EditedActor,
  type JournalOperations,
} from '../../../system/journal/operations.ts';
import { databaseOf } from '../../../system/journal/journal.sqlite.ts';
import { storedFormerPaths } from '../../../system/orphans/outline.ts';
import { actAsOwner, prepareToActAsOwner } from '../../act-as-owner.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { withJournalFile, type Access } from '../../journal-file.ts';
import { age } from '../../output/format.ts';
import { table } from '../../output/table.ts';

export const ls: Run = async ({ args, out }) => {
  const rows = await withJournalFile(args['file'] ?? '', 'read', (journal) =>
    journal.quarantined(),
  );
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
    throw cliError(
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

export const show: Run = async ({ args: { file = '', path = '' }, out }) => {
  const actor = await operate(file, 'read', (operations) => operations.show(path));
  out.data(actor, () => JSON.stringify(actor, null, 2));
};

export const retry: Run = async ({ args: { file = '', path = '' }, out }) => {
  const result = await operate(file, 'read', (operations) => operations.retry(path));
  if (!result.isStarted)
    throw cliError(
      'MESH_ERR_CLI_INPUT',
      `Cannot retry ${path}: it has finished, or no running program has it.`,
      {
        hint: 'A program retries its suspended actors when it starts.',
      },
    );
  out.data(result, () => `Started ${path}.`);
};

export const repair: Run = async ({ args: { file = '', path = '', edited = '' }, out }) => {
  prepareToActAsOwner(file);
  let actor: EditedActor;
  try {
    actor = { ...JSON.parse(await readFile(edited, 'utf8')) };
  } catch (cause) {
    throw cliError(
      'MESH_ERR_CLI_INPUT',
      `Cannot repair ${path} from ${edited}: ${errorMessage(cause)}.`,
      {
        hint: 'Create the file with `mesh journal show`, and edit its `snapshot`.',
      },
    );
  }

  const result = await operate(file, 'write', (operations) => operations.repair(path, actor));
  out.data(result, () => `Repaired ${result.isStarted ? 'and started ' : ''}${path}.`);
  out.note('Its previous snapshot is now quarantined.');
};

export const discard: Run = async ({ args: { file = '', path = '' }, out }) => {
  const result = await operate(file, 'write', (operations) => operations.discard(path));
  out.data(result, () => `Discarded the state of ${path}.`);
  out.note('To undo this, stop the program and run `mesh journal restore`.');
};
