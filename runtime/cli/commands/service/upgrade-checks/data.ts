import {
  databasesIn,
  howToPersist,
  writtenDatabases,
} from '../../../../mesh/data/stray-databases.ts';
import { homePaths, instanceFolder } from '../../../../system/home.ts';
import type { Check, Deployed } from './check.ts';

/** Each server finds the databases of its own instances. */
async function strayDatabases({ app, instances, mesh, manifest }: Deployed): Promise<string[]> {
  if (manifest.data === false) return [];
  const home = { paths: homePaths(mesh.home) };
  const steps = new Set<string>();
  for (const { instance } of instances) {
    const files = { app, instance, process: null, folder: instanceFolder(home.paths, instance) };
    for (const { root, isInHome, paths: likely } of await databasesIn(home, files)) {
      const paths = await writtenDatabases(home, root, likely);
      if (paths.length === 0) continue;
      steps.add(
        `The next new version will be refused, because the database ${paths.join(', ')} is outside a volume. ${howToPersist(paths, isInHome, manifest.keep)}`,
      );
    }
  }
  return [...steps];
}

export const DATA_CHECKS: readonly Check[] = [strayDatabases];
