import { fieldsIn } from '../../../../supervisor/durable/record.ts';
import type { Invocation } from '../command.ts';
import { commandError } from '../errors.ts';
import { isSqliteFile } from '../journal/journal-file.ts';
import { withStore } from './open-journal.ts';

/** If `file` is a journal, returns the repair that creates the actor from its record in that file. */
export async function repairFromBackup({ args: { path = '', file = '' }, ...rest }: Invocation) {
  if (!isSqliteFile(file)) return undefined;
  let record = '';
  await withStore(
    { ...rest, appCaller: () => undefined, args: { journal: file } },
    'read',
    async (store) => {
      const [row] = await store.load([{ path, rev: -1 }]);
      if (!row?.record || row.isIntact === false)
        throw commandError('MESH_ERR_CLI_INPUT', `${file} has no intact snapshot of ${path}.`, {
          hint: 'Check the path with `mesh cluster show PATH BACKUP`, or use an older backup.',
        });
      record = row.record;
    },
  );
  return { rev: 0, snapshot: fieldsIn(record).snapshot as object, record };
}
