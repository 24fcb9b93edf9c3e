/** Reads the control plane's database directly, before a mesh has opened it. */
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Configuration } from '../../../machines/workload/plan.ts';
import { withDatabase } from './database.ts';

interface StoredVersions {
  readonly app: string;
  readonly digests: readonly string[];
  readonly configurations: readonly Configuration[];
}

/** Everything that each app runs or can roll back to. An app that was never deployed can have settings. */
export const storedVersions = (path: string, clock: Clock): readonly StoredVersions[] =>
  withDatabase(path, clock, (db) =>
    db
      .all<{ app: string }>('SELECT app FROM plans UNION SELECT app FROM configurations')
      .map(({ app }) => ({
        app,
        digests: db
          .all<{ digest: string }>(
            `SELECT digest FROM plans WHERE app = :app
             UNION SELECT digest FROM deployments WHERE app = :app AND outcome = 'succeeded'`,
            { app },
          )
          .map(({ digest }) => digest),
        configurations: db
          .all<{ configuration: string }>(
            'SELECT configuration FROM configurations WHERE app = :app',
            { app },
          )
          .map(({ configuration }) => JSON.parse(configuration) as Configuration),
      })),
  );
