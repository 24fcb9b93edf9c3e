/** Every table of a journal, and how deleting an actor removes what the table holds about it. */

export const TABLES = {
  /** Keyed deletions remove these rows by their `path`. */
  byPath: [
    'mesh_mail',
    'mesh_id',
    'mesh_dead_letter',
    'mesh_quarantine',
    'mesh_hold',
    'mesh_failure',
    'mesh_attempt',
    'mesh_event',
    'mesh_state',
    'mesh_actor',
  ],
  /** A foreign key deletes these rows with those above. */
  cascading: ['mesh_outcome', 'mesh_older_state', 'mesh_call', 'mesh_field', 'mesh_part'],
  /** Operators still wait for the results in these rows, so only the rest is cleared. */
  cleared: ['mesh_command'],
  /** The SQLite tables of actors that are not keyed. See `erase` in `journal.sqlite.ts`. */
  notKeyed: ['journal', 'quarantine', 'part'],
  /** These describe the program, its processes and their open connections. */
  withoutActors: [
    'mesh_schema',
    'mesh_supervisor',
    'mesh_release',
    'mesh_outline',
    'mesh_node',
    'mesh_sender',
    'mesh_slot',
    'mesh_survey',
    'mesh_indexed',
    'mesh_presence',
  ],
} as const;

/** Only a journal that has had the option `log` has its table. */
export const tablesByPath = (hasLog: boolean): string[] =>
  TABLES.byPath.filter((table) => hasLog || table !== 'mesh_event');

/** Keeps the commands whose actor was deleted out of the index on `path`. */
export const HAS_PATH = `path <> ''`;
/** The assignments for a finished command of a deleted actor. A refusal may quote its data. */
export const CLEARED = `path = '', command = '{}', result = CASE result WHEN 'applied' THEN result ELSE 'skipped' END`;
