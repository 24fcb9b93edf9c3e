/** Keeps the roles that run keyed actors able to use every table, including those that a migration adds. */
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import type { Query } from './connections.postgres.ts';

const TABLES = `SELECT c.oid, relname, relowner, relacl FROM pg_class AS c
  JOIN pg_namespace AS n ON n.oid = relnamespace
  WHERE nspname = $1 AND relkind = 'r' AND relname = ANY ($2::text[])`;

/** A privilege is copied only if the role has it on all of these, so a role that may read one table gains nothing. */
const MODELS = ['mesh_actor', 'mesh_mail', 'mesh_node'];

const ALL = ['SELECT', 'INSERT', 'UPDATE', 'DELETE'];
/** The tables on which a process that runs actors needs less than ALL. */
const NEEDED: Readonly<Record<string, readonly string[]>> = {
  mesh_schema: ['SELECT'],
  mesh_supervisor: ['SELECT', 'INSERT'],
  mesh_slot: ['SELECT', 'INSERT', 'UPDATE'],
  mesh_survey: ['SELECT', 'INSERT', 'UPDATE'],
  mesh_indexed: ['SELECT', 'INSERT', 'UPDATE'],
};

/**
 * Gives tables the grants of the first schema version's tables. It changes the `created` tables. It
 * changes the other `added` tables only if nothing was ever granted or revoked on them, which is how
 * 0.3.0 left them. It skips tables that the current role does not own.
 */
export async function copyGrants(
  query: Query,
  schema: string,
  { added, created }: { readonly added: readonly string[]; readonly created: readonly string[] },
): Promise<void> {
  const grants = await query<{ sql: string }>(
    `WITH tables AS (${TABLES}),
    granted AS (SELECT grantee, privilege_type, bool_and(is_grantable) AS is_grantable
      FROM tables, aclexplode(coalesce(relacl, acldefault('r', relowner))) WHERE relname = ANY ($3::text[])
      GROUP BY 1, 2 HAVING count(DISTINCT relname) = ${MODELS.length})
    SELECT format('GRANT %s ON %I.%I TO %s %s', privilege_type, $1::text, relname,
        CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
        CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END) AS sql
      FROM tables, granted WHERE relname <> ALL ($3) AND grantee <> relowner AND pg_has_role(relowner, 'USAGE')
        AND (relacl IS NULL OR relname = ANY ($4::text[]))`,
    schema,
    [...MODELS, ...added],
    MODELS,
    created,
  );
  if (grants.length > 0) await query(grants.map(({ sql }) => sql).join(';'));
}

/**
 * Rejects with MESH_ERR_CLUSTER_SETUP unless the current role can run actors. A process that joined
 * without these privileges would be assigned slots that it can never serve.
 */
export async function assertPrivileges(
  query: Query,
  schema: string,
  tables: readonly string[],
): Promise<void> {
  const lacking = await query<{ name: string; privilege: string; role: string }>(
    `SELECT relname AS name, privilege, quote_ident(current_user) AS role
      FROM (${TABLES}) AS t, unnest($3::text[]) AS privilege WHERE NOT has_table_privilege(oid, privilege) ORDER BY 1`,
    schema,
    tables,
    ALL,
  );
  const missing = lacking.filter(({ name, privilege }) =>
    (NEEDED[name] ?? ALL).includes(privilege),
  );
  if (!missing[0]) return;
  const { role } = missing[0];
  const names = [...new Set(missing.map(({ name }) => name))];
  throw clusterError(
    'MESH_ERR_CLUSTER_SETUP',
    `The role ${role} cannot run keyed actors, because it lacks privileges on these tables in schema ${schema}: ${names.join(', ')}.`,
    {
      hint: `As the owner of the tables, run: GRANT ${ALL.join(', ')} ON ALL TABLES IN SCHEMA "${schema}" TO ${role};`,
      details: { tables: names },
    },
  );
}
