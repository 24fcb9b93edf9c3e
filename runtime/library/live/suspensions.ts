/** Tells audiences whether their actors are suspended. A suspension changes no revision, so subscriptions miss it. */
import { BATCH_MAX } from '../../../supervisor/keyed/store.ts';
import type { TreeParts } from '../storage/keyed/tree-parts.ts';
import type { Audience } from './audience.ts';

const CHECK_MS = 2000;

/** Returns a function that checks a new audience. All are then checked regularly, until none is left. */
export function watchSuspensions(
  { store, toStored }: TreeParts,
  audiences: ReadonlyMap<string, Audience>,
): (path: string) => Promise<void> {
  let timer: NodeJS.Timeout | undefined;

  async function check(paths: readonly string[]): Promise<void> {
    const byStoredPath = new Map(paths.map((path) => [toStored(path), audiences.get(path)]));
    // The tree reports an outage, and clients keep their last state during it.
    const actors = await store.health([...byStoredPath.keys()]).catch(() => []);
    for (const { path, code } of actors) byStoredPath.get(path)?.setSuspended(code !== null);
  }

  async function checkAll(): Promise<void> {
    const paths = [...audiences.keys()];
    while (paths.length > 0 && audiences.size > 0) await check(paths.splice(0, BATCH_MAX));

    timer = undefined;
    if (audiences.size > 0) schedule();
  }

  function schedule(): void {
    timer ??= setTimeout(() => void checkAll(), CHECK_MS).unref();
  }

  return (path) => {
    schedule();
    return check([path]);
  };
}
