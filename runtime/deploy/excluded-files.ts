/** Describes the files of a folder that are not in its package. */
import { basename, dirname, extname, join } from 'node:path';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import type { Listing } from '../workload/spore/list-folder.ts';

/** At least this many similar paths are written as one pattern. */
const SIMILAR_MIN = 5;

const nameOf = (path: string): string => basename(path) + (path.endsWith('/') ? '/' : '');

/** Replaces each large group of paths with its pattern and size. */
const groupPaths = (paths: readonly string[], patternOf: (path: string) => string): string[] =>
  [...Map.groupBy(paths, patternOf)].flatMap(([pattern, same]) =>
    same.length < SIMILAR_MIN ? same : [`${pattern} (${same.length})`],
  );

/** Lists every path, with folders and shallow paths first. */
export function formatPaths(paths: readonly string[]): string {
  const rank = (path: string): number =>
    (path.endsWith('/') ? 0 : 1_000) + (path.startsWith('.') ? 2_000 : 0) + path.split('/').length;
  const sorted = paths.toSorted((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1));
  const byExtension = groupPaths(sorted, (path) =>
    path.endsWith('/') || extname(path) === '' ? path : join(dirname(path), `*${extname(path)}`),
  );
  return plainText(groupPaths(byExtension, (path) => `**/${nameOf(path)}`).join(', '));
}

/** One sentence for each reason, each with a leading space. `only` is as in `ListOptions`. */
export function formatExcluded(listing: Listing, only = ''): string {
  const reasons = {
    'by .gitignore': listing.byGitignore,
    'by .meshignore': listing.byMeshignore,
    'as private': listing.privateFiles,
    'as empty': listing.emptyFolders,
    'by default': listing.byDefault,
  };
  return Object.entries(reasons)
    .map(([why, paths]) => (paths.length === 0 ? '' : ` Left out ${why}: ${formatPaths(paths)}.`))
    .concat(only === '' ? [] : ` Left out: everything outside ${plainText(only)}/.`)
    .join('');
}
