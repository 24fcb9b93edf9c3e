import { stateText, restoreState, type QuarantinedRecord } from '../../../../supervisor/index.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { withJournalFile } from '../../journal-file.ts';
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
    restoreState(journal, path, Date.now()),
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
