/** The Actors tab of an app. It is built from the journal alone, without any of the app's code. */
import type { Tree } from '../../../supervisor/index.ts';
import type { ClusterClient } from '../../system/keyed-store/file-requests.ts';
import { shown } from '../recorder/redact.ts';
import type { ClusterQuestion } from '../server/link.types.ts';
import { previewOf, runCommand, storedActorView } from './cluster-commands.ts';
import { activeIn, clusterView } from './cluster-view.ts';

export async function answerAppActors(cluster: ClusterClient, question: ClusterQuestion) {
  const tree = { cluster } as unknown as Tree;
  switch (question.what) {
    case 'cluster': {
      const view = clusterView(tree, question.find, question.page);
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
      const { context } = ((await cluster.get(question.path)).snapshot ?? {}) as {
        context?: unknown;
      };
      return { ...(await storedActorView(tree, question.path)), context: shown(context) };
    }
    case 'preview':
      return previewOf(tree, question.order);
    case 'command':
      // The mesh writes the audit log.
      return runCommand(tree, question.order, () => undefined);
  }
}
