/** Replaces `path.matchesGlob` and `fs.globSync`, which must not be given a user's patterns. */
import { lstatSync, readdirSync, statSync, type Dirent } from 'node:fs';
import { join, posix } from 'node:path';
import { expand } from 'brace-expansion';
import { PATTERN_LENGTH_MAX, type Matcher } from './linear-regexp.ts';
import { nameMatcher, patternError } from './name-glob.ts';

const EXPANSIONS_MAX = 1_000;
/** Limits a list of patterns after brace expansion. Several thousand workspaces fit. */
const LIST_LENGTH_MAX = 256 * 1024;

/** A literal name, `**`, or a name with wildcards. An empty name stands for a trailing slash. */
type Segment = string | Matcher;
/** One list of segments for each expansion of the pattern's braces. */
export type Glob = readonly (readonly Segment[])[];

/** Throws MESH_ERR_SPORE_UNREADABLE if a pattern or the list exceeds a limit. */
export function globsOf(patterns: readonly string[]): Glob[] {
  let length = 0;
  return patterns.map((pattern) => {
    const refusal = (fault: string): Error =>
      patternError(pattern, fault, 'Use fewer and shorter patterns, such as "packages/*".');
    if (pattern.length > PATTERN_LENGTH_MAX)
      throw refusal(`is longer than ${PATTERN_LENGTH_MAX} characters`);
    const all = expand(pattern.replaceAll('\\', '/'), {
      max: EXPANSIONS_MAX + 1,
      maxLength: Infinity,
    });
    if (all.length > EXPANSIONS_MAX)
      throw refusal(`expands to more than ${EXPANSIONS_MAX} patterns`);
    length += Math.max(pattern.length, all.join(' ').length);
    if (length > LIST_LENGTH_MAX)
      throw refusal(`makes the list of patterns longer than ${LIST_LENGTH_MAX} characters`);
    return all.map((one) => posix.normalize(one).split('/').map(segmentOf));
  });
}

const segmentOf = (name: string): Segment =>
  name !== '**' && /[*?[(]/.test(name) ? nameMatcher(name) : name;

/** Returns whether the glob matches a relative path, or a visible path inside such a match. */
export function covers(glob: Glob, path: string): boolean {
  const names = path.split('/');
  const lastHidden = names.findLastIndex((name) => name.startsWith('.'));
  return glob.some((segments) => {
    // `reached[n]` is true if the segments so far can match the first n names.
    let reached = [true, ...names.map(() => false)];
    for (const [index, segment] of segments.entries()) {
      if (segment === '') continue;
      const isDeep = segment === '**';
      // A final `**` needs at least one name.
      const next = [isDeep && index < segments.length - 1 && reached[0] === true];
      for (const [at, name] of names.entries())
        next.push(
          isDeep
            ? ((reached[at] === true || next[at] === true) && !name.startsWith('.')) ||
                (index < segments.length - 1 && reached[at + 1] === true)
            : reached[at] === true &&
                (typeof segment === 'string' ? segment === name : segment(name)),
        );
      reached = next;
    }
    return reached.includes(true, lastHidden + 1);
  });
}

/**
 * Returns the sorted paths in `folder` that match. Each folder is visited at most once per segment,
 * and wildcards do not descend into symbolic links.
 */
export function pathsMatching(glob: Glob, folder: string): string[] {
  const found = glob.flatMap((segments) => {
    let paths = new Set([segments[0] === '' ? '/' : '.']);
    const fullPathOf = (path: string): string => (path.startsWith('/') ? path : join(folder, path));
    for (const [index, segment] of segments.entries()) {
      const isLast = index === segments.length - 1;
      const next = new Set(segment === '**' ? paths : []);
      // A set's iterator also visits what is added meanwhile, which makes `**` recursive.
      for (const path of segment === '**' ? next : paths) {
        if (typeof segment === 'string' && segment !== '**') {
          const child = posix.join(path, segment);
          if (exists(fullPathOf(child), !isLast || segment === '')) next.add(child);
          continue;
        }
        for (const entry of entriesIn(fullPathOf(path)))
          if (
            (isLast || entry.isDirectory()) &&
            (segment === '**' ? !entry.name.startsWith('.') : segment(entry.name))
          )
            next.add(posix.join(path, entry.name));
      }
      paths = next;
    }
    return [...paths];
  });
  return [...new Set(found)].toSorted();
}

function exists(path: string, isFolder: boolean): boolean {
  try {
    return isFolder ? statSync(path).isDirectory() : Boolean(lstatSync(path));
  } catch {
    // A missing or unreadable path is not a match.
    return false;
  }
}

function entriesIn(folder: string): Dirent[] {
  try {
    return readdirSync(folder, { withFileTypes: true });
  } catch {
    // A file or an unreadable folder contains no matches.
    return [];
  }
}
