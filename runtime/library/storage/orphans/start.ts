/** Starts a tree that has a journal, after checking it against what the journal stores. */
import { codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import type { Journal, Logger, SupervisorSpec, Tree } from '../../../../supervisor/index.ts';
import type { ClusterStore } from '../../../../supervisor/keyed/store.ts';
import { afterTrial, reportedToMesh } from '../keyed/admission.ts';
import type { PostgresJournal } from '../postgres/postgres-journal.ts';
import type { Lineage } from '../keyed/release.ts';
import { dropInPostgres, logDropped } from './drop.ts';
import type { CheckOptions } from './report.ts';

/** Creates the tree. With keyed actors, it calls `check` before it writes to their store. */
export type Create = (
  logger: Logger | undefined,
  check?: (store: ClusterStore) => Promise<Lineage>,
) => Promise<Tree>;

const VERDICTS = new Set(['MESH_ERR_CLUSTER_RELEASE_REFUSED', 'MESH_ERR_SUPERVISOR_SPEC_INVALID']);

export async function startOnJournal(
  spec: SupervisorSpec,
  journal: Journal,
  options: CheckOptions,
  create: Create,
): Promise<Tree> {
  const { checkJournal } = await import('./journal.ts');
  const { tree, finish } = await reportedToMesh(options.logger, async (logger) => {
    const checked = await checkJournal(spec, journal, { ...options, logger }).catch(
      (error: unknown) => {
        if (VERDICTS.has(codeOf(error) ?? '')) throw error;
        // The tree's start decides what an unreadable journal means.
        const message = `The stored actors of ${spec.id} could not be checked: ${errorMessage(error)}`;
        logger?.({ level: 'warn', message, details: error });
      },
    );
    return { finish: checked, tree: await create(logger) };
  });

  await tree.start();
  await finish?.(tree);
  return tree;
}

export async function startOnPostgres(
  spec: SupervisorSpec,
  postgres: PostgresJournal,
  options: CheckOptions,
  create: Create,
): Promise<Tree> {
  let dropped: { readonly store: ClusterStore; readonly path: string }[] = [];
  const tree = await reportedToMesh(options.logger, (logger) =>
    create(logger, async (store) => {
      // A process that only sends may declare just the supervisors that it sends to.
      if (!postgres.owns && !options.drop) return {};
      // This loads during the wait for a killed predecessor.
      const { checkStore } = await import('./store.ts');
      const terms = { ...options, logger, reports: postgres.owns };
      const { drop, ...lineage } = await checkStore(spec, store, terms);
      dropped = drop.map((path) => ({ store, path }));
      return lineage;
    }),
  );
  await tree.start();

  for (const { store, path } of dropped) {
    const drop = async (): Promise<void> => {
      // A process whose lease has expired could otherwise still commit.
      await store.evict();
      await dropInPostgres(postgres, path);
      logDropped(options.logger, path);
    };
    const isUnused = async () =>
      !(await store.hosts()).some(({ versions }) => path in { ...versions });
    await afterTrial(tree, options, drop, isUnused);
  }
  return tree;
}
