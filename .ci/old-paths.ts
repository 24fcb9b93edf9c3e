// A process that keeps running while its package is upgraded still loads some files by their old paths. The build
// writes forwarding files there, so that the sources need no folders for them.
import { cpSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';

/** The current module for each old one, below runtime/ and without an extension. */
type Moves = Readonly<Record<string, string>>;

/** Release 0.4.0 loads this at each restart of an actor in a thread, so both packages have it. */
export const MOVED_ACTOR_THREAD: Moves = {
  'system/threads/actor-thread.worker': 'library/threads/actor-thread.worker',
};

export const MOVED_WORKERS: Moves = {
  // Releases 0.2.0 and 0.3.0.
  'mesh/page/page.worker': 'mesh/login/dashboard.worker',
  'mesh/team-page/page.worker': 'mesh/login/dashboard.worker',
  // Release 0.4.0.
  'mesh/dashboard/dashboard.worker': 'mesh/login/dashboard.worker',
  'inspector/server/inspector.worker': 'dashboard/server/local.worker',
  'inspector/stepper/machine-file.worker': 'library/inspector/stepper/machine-file.worker',
  ...MOVED_ACTOR_THREAD,
};

/**
 * What release 0.4.0 imports on first use. A bundled release has these in its chunks instead. The keyed stores are not
 * listed: they load when a tree starts, and do not work with the supervisor of another release.
 */
export const MOVED_IMPORTS: Moves = {
  'charts/layout/layout': 'library/charts/layout/layout',
  'inspector/feed/feed': 'dashboard/feed/feed',
  'inspector/feed/feed-server': 'dashboard/feed/feed-server',
  'inspector/inspector': 'library/inspector/inspector',
  'inspector/server/sessions': 'library/inspector/server/sessions',
  'inspector/stepper/stepper': 'library/inspector/stepper/stepper',
};

export const builtPath = (module: string): string => `runtime/${module}.js`;

/** Writes a forwarding file for each move into the package at `root`. */
export function writeForwarders(root: string, moves: Moves): void {
  for (const [old, current] of Object.entries(moves)) {
    const file = join(root, builtPath(old));
    const target = join(root, builtPath(current));
    if (!existsSync(target)) throw new Error(`${target} has moved. Update .ci/old-paths.ts.`);

    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `export * from '${relative(dirname(file), target)}';\n`);
  }
}

export function writeOldPaths(root: string): void {
  writeForwarders(root, { ...MOVED_WORKERS, ...MOVED_IMPORTS });
  // npm does not pack symbolic links.
  cpSync(join(root, 'runtime/dashboard/dist'), join(root, 'runtime/inspector/dist'), {
    recursive: true,
  });
}
