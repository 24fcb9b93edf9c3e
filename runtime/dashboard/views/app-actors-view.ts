/** The Actors tab of an app. It is built from the journal alone, without any of the app's code. */
import type { Tree } from '../../../supervisor/index.ts';
import { kindAt } from '../../../supervisor/keyed/kind.ts';
import type { ClusterClient } from '../../library/storage/keyed/file-requests.ts';
import { shown } from '../../library/inspector/recorder/redact.ts';
import type { ClusterRequest } from '../../library/inspector/server/link.types.ts';
import {
  previewOf,
  runCommand,
  storedActorView,
} from '../../library/inspector/views/cluster-commands.ts';
import {
  activeIn,
  clusterView,
  storedSnapshot,
} from '../../library/inspector/views/cluster-view.ts';

export async function handleAppActors(cluster: ClusterClient, request: ClusterRequest) {
  const tree = { cluster } as unknown as Tree;
  switch (request.what) {
    case 'cluster': {
      const view = clusterView(tree, request.find, request.page);
      const [known, stored] = await Promise.all([view, cluster.releases()]);
      const states = known.available ? known.states : [];
      const charts = stored
        .filter(({ chart }) => chart)
        .map(({ path, chart }) => {
          const counts = new Map<string, number>();
          for (const { state, actors } of states.filter(({ supervisor }) => supervisor === path))
            for (const one of activeIn(state)) counts.set(one, (counts.get(one) ?? 0) + actors);
          return { path, chart, counts: Object.fromEntries(counts) };
        });
      return { ...known, charts };
    }
    case 'stored': {
      const snapshot = await storedSnapshot(cluster, request.path);
      const actor = await storedActorView(tree, request.path, request.before);
      const release = actor.log && kindAt(await cluster.releases(), request.path);
      return { ...actor, chart: release?.chart, context: shown(snapshot?.context) };
    }
    case 'preview':
      return previewOf(tree, request.order);
    case 'command':
      // The mesh writes the audit log.
      return runCommand(tree, request.order, () => undefined);
  }
}
