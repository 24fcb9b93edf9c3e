/**
 * Remembers in a SQLite journal which tree last ran it, so that a check can tell what a release
 * changes.
 */
import { FormerPaths, type Move } from '../../../../supervisor/former-paths.ts';
import { parsed } from '../../../../supervisor/keyed/records.ts';
import type { StoredRelease } from '../../../../supervisor/keyed/store.ts';
import type { Database } from '../../../system/sqlite/database.ts';

/** The release of a machine that is not keyed, and the names of the specs that use it. */
export interface SharedRelease extends StoredRelease {
  readonly places: readonly string[];
}

export interface Outline {
  readonly root: string;
  /** The stored names of all its specs. */
  readonly names: readonly string[];
  readonly moves: readonly Move[];
  readonly orphans: readonly string[];
  /** See `displacedIn`. */
  readonly displaced?: readonly string[];
  readonly releases: readonly SharedRelease[];
}

export const hasTable = (db: Database, name: string): boolean =>
  db.use(() => db.statement('SELECT 1 FROM sqlite_schema WHERE name = ?').get(name)) !== undefined;

/** A corrupt row counts as missing. */
export function readOutlines(db: Database): Outline[] {
  if (!hasTable(db, 'mesh_outline')) return [];
  return db
    .use(() => db.statement('SELECT outline FROM mesh_outline').all())
    .map((row) => parsed(String(row['outline'])) as Outline)
    .filter(({ names, moves, orphans, releases, displaced = [] }) =>
      [names, moves, orphans, releases, displaced].every(Array.isArray),
    );
}

/** The former paths that the trees declared when they last ran. */
export const storedFormerPaths = (db: Database | undefined): FormerPaths =>
  new FormerPaths(db && readOutlines(db).flatMap(({ moves }) => moves));

export function saveOutline(db: Database, outline: Outline, replaced: readonly Outline[]): void {
  if (JSON.stringify([outline]) === JSON.stringify(replaced)) return;
  db.transaction(() => {
    db.exec('CREATE TABLE IF NOT EXISTS mesh_outline (root TEXT PRIMARY KEY, outline TEXT)');
    for (const { root } of replaced)
      db.statement('DELETE FROM mesh_outline WHERE root = ?').run(root);
    db.statement('INSERT OR REPLACE INTO mesh_outline VALUES (?, ?)').run(
      outline.root,
      JSON.stringify(outline),
    );
  });
}
