/** Stores a message with the application's own connection, so that it is part of the application's transaction. */
import { clusterError } from '../../../supervisor/keyed/errors.ts';
import type { PostedMessage } from '../../../supervisor/keyed/store.ts';
import type { SqlClient } from '../../../supervisor/durable/acknowledgements.ts';

/**
 * Returns whether the message's ID was already known. The statement does not notify the owner, because
 * PostgreSQL would then serialize the application's commits. The owner's next poll finds the message.
 * An error of the client is passed on unchanged, so that the application can retry its transaction.
 */
export async function postWith(
  client: SqlClient,
  { schema, database }: { readonly schema: string; readonly database: string },
  { slot, path, event, id }: PostedMessage,
): Promise<boolean> {
  // Every result is text, because the application may have replaced the type parsers of `pg`.
  const sql = `WITH here AS (SELECT WHERE current_database() = $5),
    fresh AS (INSERT INTO "${schema}".mesh_id (path, id, sender, batch)
      SELECT $2, $4, 0, 0 FROM here WHERE $4::text IS NOT NULL ON CONFLICT DO NOTHING RETURNING 1),
    stored AS (INSERT INTO "${schema}".mesh_mail (at, slot, path, event)
      SELECT clock_timestamp(), $1, $2, $3 FROM here WHERE $4 IS NULL OR EXISTS (TABLE fresh) RETURNING 1)
    SELECT current_database()::text AS database, (SELECT count(*) FROM stored)::text AS stored`;
  const { rows } = await client.query(sql, [slot, path, event, id ?? null, database]);
  const [found] = rows as { database: string; stored: string }[];
  if (found?.database !== database)
    throw clusterError(
      'MESH_ERR_CLUSTER_SETUP',
      `An event for ${path} was refused: the client is connected to database ${found?.database}, but the journal is in ${database}.`,
      { hint: 'Use a client that is connected to the database of the journal.', details: { path } },
    );
  return found.stored === '0';
}
