/**
 * A new default applies only to new deployments. This file restores the defaults of earlier releases
 * for as long as an app runs a package that they deployed.
 */
import { dirname } from 'node:path';
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import type { SporeFiles } from '../../actors/workload/ports/instance.ts';
import type { Repo } from '../../actors/workload/ports/spore.ts';
import type { PreparedFiles } from '../../machines/workload/instance-rules.ts';
import { SITE_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
import type { EarlierRelease } from './earlier-release.fs.ts';

interface Parts {
  readonly fabric: Pick<Fabric, 'history'>;
  readonly repo: Pick<Repo, 'manifest'>;
  readonly earlier: Pick<EarlierRelease, 'isFrom020' | 'pathOf'>;
  /** The releases that did not record a deployment's `changes` issued certificates only if the user had set up a Coordinator. */
  readonly isCoordinatorBuiltIn: boolean;
}

/**
 * 0.2.0 showed an app the installations of its command and on its PATH. They are taken from the signed
 * package and from the variables of that time, so a later `mesh env set` or `mesh exec` adds none.
 */
function withOwnPrograms(prepared: PreparedFiles, path: readonly string[]): PreparedFiles {
  const { command, env, confinement } = prepared;
  const programs = [dirname(command), ...(env['PATH']?.split(':') ?? []), ...path];
  return confinement ? { ...prepared, confinement: { ...confinement, programs } } : prepared;
}

export const withEarlierDefaults = <Files extends SporeFiles>(
  files: Files,
  { fabric, repo, earlier, isCoordinatorBuiltIn }: Parts,
): Files => ({
  ...files,
  async prepare(record, signal) {
    const own = await files.prepare(record, signal);
    const prepared = earlier.isFrom020(record)
      ? withOwnPrograms(own, earlier.pathOf(record.app))
      : own;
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
