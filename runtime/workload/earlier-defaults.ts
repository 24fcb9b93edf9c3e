/**
 * A new default applies only to new deployments. This file restores the defaults of the releases that
 * did not record a deployment's `changes`, for as long as an app runs a package that they deployed.
 */
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import type { SporeFiles } from '../../actors/workload/ports/instance.ts';
import type { Repo } from '../../actors/workload/ports/spore.ts';
import { SITE_PLACEHOLDER } from '../../machines/workload/manifest.schema.ts';

interface Parts {
  readonly fabric: Pick<Fabric, 'history'>;
  readonly repo: Pick<Repo, 'manifest'>;
  /** Those releases issued certificates only if the user had set up a Coordinator. */
  readonly isCoordinatorBuiltIn: boolean;
}

export const withEarlierDefaults = <Files extends SporeFiles>(
  files: Files,
  { fabric, repo, isCoordinatorBuiltIn }: Parts,
): Files => ({
  ...files,
  async prepare(record, signal) {
    const prepared = await files.prepare(record, signal);
    const history = await fabric.history(record.app);
    if (!history.some(({ digest, changes }) => digest === record.digest && changes === undefined))
      return prepared;
    const { identity, runtime } = await repo.manifest(record.digest);
    return {
      ...prepared,
      ...(runtime.args.includes(SITE_PLACEHOLDER) && {
        args: [...prepared.args, '--index-fallback'],
      }),
      ...(isCoordinatorBuiltIn &&
        identity === undefined && { settings: { ...prepared.settings, identity: 'none' } }),
    };
  },
});
