/** Turns the `where` of a query into indexed values, once the index can give a complete answer. */
import { clusterError } from '../errors.ts';
import type { Kind } from '../kind.ts';
import { SLOTS, type ClusterStore, type FieldValue } from '../store.ts';
import { failureName, fieldMarksOf, storedField } from './fields.ts';
import { invalid } from './operations-input.ts';

interface FieldScope {
  readonly store: ClusterStore;
  readonly pool: Pick<Kind, 'path' | 'firstSlot'>;
  /** The same supervisor in the caller's own tree. */
  readonly kind: Kind | undefined;
  /** Repeats the check for as long as a rebuild may take. */
  waitUntil(isDone: () => Promise<boolean>): Promise<boolean>;
}

/** Rejects with MESH_ERR_CLUSTER_ARGUMENT_INVALID or MESH_ERR_CLUSTER_INDEX_INCOMPLETE. */
export async function selectedValues(scope: FieldScope, where: object = {}): Promise<FieldValue[]> {
  for (const name of Object.keys(where)) await assertComplete(scope, name);
  return Object.entries(where).map(([name, value]) => storedField(scope.pool, name, value));
}

async function assertComplete(scope: FieldScope, name: string): Promise<void> {
  const { store, pool, kind } = scope;
  const own = new Map(Object.entries(kind ? fieldMarksOf(kind) : {}));
  const marks = [own.get(name) ?? []].flat();
  const read = () => store.fieldIndex(pool.firstSlot, failureName(pool, name), marks);

  let index = marks.length > 0 ? await read() : undefined;
  if (index?.scanned !== SLOTS) {
    const newest = (await store.releases()).find(({ path }) => path === pool.path);
    const declared = new Set([...own.keys(), ...[newest?.fields ?? []].flat()]);
    // An empty list would hide the mistake.
    if (!declared.has(name)) {
      const names = [...declared].join(', ') || 'it has none';
      throw invalid(`\`${name}\``, `one of the \`fields\` of ${pool.path} (${names})`);
    }

    // In a rolling release, the newest function is right too. 0.6.0 stores no marks.
    marks.push(...[newest?.fieldMarks?.[name] ?? []].flat());
    if (marks.length === 0 || (await store.paths(pool.path, '')).length === 0) return;
    if (!(await scope.waitUntil(async () => (index = await read()).scanned === SLOTS)))
      throw incomplete(pool.path, name, 'its index is still being built', {
        hint: 'Keep a process of the newest release running, and try again.',
      });
  }

  if (index?.path)
    throw incomplete(
      pool.path,
      name,
      `it could not be computed for ${index.path}: ${index.error}`,
      {
        hint: `Correct the function \`fields.${name}\`, which rebuilds its index, or repair that actor.`,
      },
    );
}

const incomplete = (path: string, name: string, why: string, options: { hint: string }) =>
  clusterError(
    'MESH_ERR_CLUSTER_INDEX_INCOMPLETE',
    `Cannot select actors of ${path} by ${name}, because ${why.replace(/\.$/, '')}.`,
    { ...options, details: { path, field: name } },
  );
