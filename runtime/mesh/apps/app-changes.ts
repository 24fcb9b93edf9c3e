import { instancePath, instancesPath } from '../../../actors/workload/paths.ts';
import type { Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { stateText } from '../../../supervisor/describe.ts';
import type { AppChanges } from '../../dashboard/views/mesh-source.types.ts';
import type { MeshParts } from '../compose.ts';

/**
 * Collects the apps whose plan, deployments or slots have changed on any server, and those with an
 * open request, or an unhealthy instance or a running job on this one.
 */
export function watchApps(parts: MeshParts): AppChanges {
  const { fabric, jobRuns } = parts;
  const watches = new Map<string, Unsubscribe>();
  let changed = new Set<string>();
  let isClosed = false;
  const watchOnly = (apps: ReadonlySet<string>): void => {
    for (const [app, unwatch] of watches) if (!apps.has(app) && watches.delete(app)) unwatch();
    for (const app of apps)
      if (!watches.has(app))
        watches.set(
          app,
          fabric.watchApp(app, () => changed.add(app)),
        );
  };
  return {
    async take() {
      const apps = await fabric.apps();
      if (!isClosed) watchOnly(new Set(apps));
      for (const { app } of jobRuns.rows()) changed.add(app);
      for (const app of await fabric.appsWithRequests()) changed.add(app);
      for (const app of unhealthyApps(parts)) changed.add(app);
      const taken = changed;
      changed = new Set();
      return { apps, changed: taken };
    },
    close() {
      isClosed = true;
      watchOnly(new Set());
    },
  };
}

/** An instance fails some health checks before its slot reports anything. This reads only memory. */
const unhealthyApps = ({ agents, tree }: MeshParts): string[] =>
  agents.flatMap((agent) =>
    tree.whichChildren(instancesPath(agent)).flatMap(({ id }) => {
      const snapshot = tree.snapshotOf(instancePath(agent, id));
      if (!snapshot || !('value' in snapshot) || !('context' in snapshot)) return [];
      const { record } = snapshot.context as { readonly record: InstanceRecord };
      return stateText(snapshot.value).endsWith('.healthy') ? [] : [record.app];
    }),
  );
