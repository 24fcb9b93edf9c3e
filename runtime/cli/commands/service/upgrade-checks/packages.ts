/** Applies the rules for packing to the files that an app runs, which 0.6.0 packed. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../../../machines/kernel/coded-error.ts';
import { formatPaths } from '../../../../deploy/excluded-files.ts';
import { assertFetched, assertNothingExposed } from '../../../../deploy/package-checks.ts';
import { homePaths } from '../../../../system/home.ts';
import { scanFolder } from '../../../../workload/spore/list-folder.ts';
import { APP_FOLDER, unpackedIn, unpackedName } from '../../../../workload/spore/unpacked.fs.ts';
import { findStart, unrunRelease } from '../../../../workload/start-command.ts';
import type { Check, Deployed } from './check.ts';

function packedFiles({ app, plan, mesh, manifest }: Deployed): string[] {
  const unpacked = unpackedIn(homePaths(mesh.home).instances);
  const folder = join(unpacked, unpackedName(plan.digest, app), APP_FOLDER);
  if (manifest.image || plan.ties?.partOf !== undefined || !existsSync(folder)) return [];

  const listing = scanFolder(folder, { committed: [] });
  const { privateFiles, byGitignore } = listing;
  const steps: string[] = [];
  if (privateFiles.length > 0)
    steps.push(
      `The package contains keys or state of a mesh, which the next deployment leaves out: ${formatPaths(privateFiles)}. If visitors could download them, replace those keys.`,
    );
  if (byGitignore.length > 0 && existsSync(join(folder, '.meshignore')))
    steps.push(
      `.gitignore now applies in addition to .meshignore, and matches ${formatPaths(byGitignore)}. Unless Git tracks such a file, add !PATH to .meshignore to keep it, or PATH to drop it.`,
    );

  const checks = [
    () => assertFetched({ folder, listing }),
    () => assertNothingExposed({ folder, listing }, manifest),
    () => {
      // A job or a worker leaves the release command to the web app.
      const isWeb = (manifest.type ?? 'web') === 'web' && manifest.schedule === undefined;
      const error = unrunRelease(folder, [manifest.release]);
      if (error && isWeb) throw error;
    },
    // 0.6.0 left NODE_ENV unset only for a development server.
    () => {
      const { PATH, NODE_ENV } = manifest.runtime.env;
      const isOfScript = PATH?.includes('node_modules') && existsSync(join(folder, 'package.json'));
      if (isOfScript && NODE_ENV === undefined) findStart(folder, app);
    },
  ];
  for (const check of checks)
    try {
      check();
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      const reason = error.message.replaceAll(`${folder}/`, '').replaceAll(folder, app);
      steps.push(`The next deployment will be refused, with instructions. ${reason}`);
    }
  return steps;
}

export const PACKAGES_CHECKS: readonly Check[] = [packedFiles];
