/** The statements for `mesh_presence`, which are the same in both databases. */
import type { PresenceRow, PresenceStore } from '../../../../supervisor/keyed/presence-store.ts';
import { BATCH_MAX } from '../../../../supervisor/keyed/store.ts';

const ROW = 'supervisor = $1 AND id = $2';
const UNCHANGED = `${ROW} AND holders = $3 AND visit = $4`;
const INSERT = 'INSERT INTO @.mesh_presence VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING';
const UPDATE = `UPDATE @.mesh_presence SET holders = $5, visit = $6 WHERE ${UNCHANGED}`;
const DELETE = `DELETE FROM @.mesh_presence WHERE ${UNCHANGED}`;
const READ = `SELECT holders, visit FROM @.mesh_presence WHERE ${ROW}`;
const HOLDERS = 'SELECT DISTINCT holders AS value FROM @.mesh_presence WHERE supervisor = $1';
const HELD_BY = `SELECT id AS value FROM @.mesh_presence WHERE supervisor = $1 AND holders = $2 LIMIT ${BATCH_MAX}`;

export function presenceStore(
  query: <Row>(sql: string, ...values: string[]) => Promise<Row[]>,
): PresenceStore {
  const column = async <Value>(sql: string, ...values: string[]): Promise<Value[]> =>
    (await query<{ value: Value }>(sql, ...values)).map(({ value }) => value);

  return {
    read: async (supervisor, id) => (await query<PresenceRow>(READ, supervisor, id))[0],
    replace(supervisor, id, from, to) {
      const values = [from, to].flatMap((row) => (row ? [row.holders, row.visit] : []));
      return query(from && to ? UPDATE : to ? INSERT : DELETE, supervisor, id, ...values);
    },
    holders: (supervisor) => column(HOLDERS, supervisor),
    heldBy: (supervisor, holders) => column(HELD_BY, supervisor, holders),
    processes: () => column('SELECT node AS value FROM @.mesh_node'),
  };
}
