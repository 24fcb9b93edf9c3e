/**
 * A volume is named after its app, unless several apps share it under a common name. Directories,
 * data homes and backups are keyed by the volume name.
 */
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { DataHome } from '../../../machines/workload/plan.ts';
import { dataNameOf } from '../../../machines/workload/related-apps.ts';

/** Returns the name of an app's volume. A name that is not an app is returned unchanged. */
export const dataNameIn = async (fabric: Fabric, app: string): Promise<string> =>
  dataNameOf((await fabric.plan(app)) ?? { app });

/** Returns where an app's volume is stored, or undefined if the app has none. */
export async function dataHomeOf(fabric: Fabric, app: string): Promise<DataHome | undefined> {
  const name = await dataNameIn(fabric, app);
  return (await fabric.dataHomes()).find((home) => home.app === name);
}

/** Lists the apps that may have the named volume open. */
export async function usersOf(fabric: Fabric, name: string): Promise<readonly string[]> {
  const users = [];
  for (const app of await fabric.apps())
    if ((await dataNameIn(fabric, app)) === name) users.push(app);
  return users;
}
