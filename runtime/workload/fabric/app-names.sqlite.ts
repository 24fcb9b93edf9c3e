/** Reads the names of apps without the mesh, because `mesh logs` and `mesh data export` work while it is down. */
import { existsSync } from 'node:fs';
import { shortNameOf } from '../../../machines/workload/related-apps.ts';
import { sqlite } from '../../system/sqlite/driver.ts';
import { BUSY_TIMEOUT_MS } from './limits.ts';

/** The first schema version that records the origin of a deployment. */
const VERSION_MIN = 8;

const APPS = `SELECT app, (SELECT origin ->> 'project' FROM deployments
  WHERE app = plans.app ORDER BY generation DESC LIMIT 1) AS project FROM plans ORDER BY app`;

/**
 * Maps each short name, such as `db`, to the apps that have it, such as `blog-db`. It omits the exact
 * names of apps, and with `exceptVolumes` those of volumes. `path` is the fabric's file.
 */
export function readShortNames(path: string, exceptVolumes: boolean): Map<string, string[]> {
  const names = new Map<string, string[]>();
  if (!existsSync(path)) return names;

  const { DatabaseSync } = sqlite();
  using db = new DatabaseSync(path, { readOnly: true, timeout: BUSY_TIMEOUT_MS });
  if (Number(db.prepare('PRAGMA user_version').get()?.['user_version']) < VERSION_MIN) return names;

  const apps = db.prepare(APPS).all() as { app: string; project: string | null }[];
  for (const { app, project } of apps) {
    const name = shortNameOf(app, project ?? undefined);
    if (name !== undefined) names.set(name, [...(names.get(name) ?? []), app]);
  }

  const volumes = exceptVolumes ? db.prepare('SELECT app FROM homes').all() : [];
  for (const { app } of [...apps, ...volumes]) names.delete(String(app));
  return names;
}
