/** Reads any number of rows in pages of bounded size. */
import { BATCH_MAX, type ActorRow, type LoadedRow } from './store.ts';

type Revisions = readonly Pick<ActorRow, 'path' | 'rev' | 'split'>[];

export interface Page {
  /** The paths that were looked up, including those without a row. */
  readonly paths: readonly string[];
  readonly rows: ReadonlyMap<string, LoadedRow>;
}

/** Selects these actors' rows at any revision, even if they have only a suspension. */
export const anyRevision = (paths: Iterable<string>): Revisions =>
  Array.from(paths, (path) => ({ path, rev: -1 }));

/** Describes the result of `ClusterStore.load(revisions)`. */
export function pageOf(revisions: Revisions, rows: readonly LoadedRow[]): Page {
  const paths = revisions.map(({ path }) => path);
  const last = rows.at(-1);
  if (last?.endsPage) paths.length = paths.indexOf(last.path) + 1;
  return { paths, rows: new Map(rows.map((row) => [row.path, row])) };
}

/** Calls `load` until all paths are looked up. They must be distinct. */
export async function* pagesOf(
  revisions: Revisions,
  load: (some: Revisions) => Promise<readonly LoadedRow[]>,
): AsyncGenerator<Page> {
  for (let rest = revisions; rest.length > 0;) {
    const page = pageOf(rest, await load(rest));
    rest = rest.slice(page.paths.length);
    yield page;
  }
}

/** Returns the path after which a scan continues, given its last `paths` and the rows loaded for them. */
export function nextAfter(
  paths: readonly string[],
  rows: readonly LoadedRow[],
): string | undefined {
  const last = rows.at(-1);
  return last?.endsPage ? last.path : paths[BATCH_MAX - 1];
}
