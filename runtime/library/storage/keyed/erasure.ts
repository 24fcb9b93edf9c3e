/** The SQL that deletes what outlives an actor, for both databases. */

const IS_UNUSED = `NOT EXISTS (SELECT 1 FROM @.mesh_actor WHERE path = $1)
  AND NOT EXISTS (SELECT 1 FROM @.mesh_mail WHERE path = $1)`;

/** The statements of `OperationsStore.erase`. Saved replies are deleted with their IDs. */
export const erasureSql = (hasLog: boolean): string[] =>
  ['mesh_dead_letter', 'mesh_id', ...(hasLog ? ['mesh_event'] : [])].map(
    (table) => `DELETE FROM @.${table} WHERE path = $1 AND ${IS_UNUSED} RETURNING 1`,
  );
