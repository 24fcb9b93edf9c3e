/** The dependencies between apps, which `mesh apply` records for the order of a shutdown. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { writeFileAtomic } from '../system/durable.ts';
import { fileError } from '../system/file-errors.ts';
import { withFileLock } from '../system/sqlite/file-lock.sqlite.ts';

const LOCK_TIMEOUT_MS = 10_000;

/** For each app, the apps that it depends on. */
export type Dependencies = ReadonlyMap<string, readonly string[]>;

const fileIn = (home: string): string => join(home, 'dependencies.json');

/** A missing or damaged file yields no dependencies, because it must not prevent a shutdown. */
export function readDependencies(home: string): Dependencies {
  try {
    const stored = JSON.parse(readFileSync(fileIn(home), 'utf8')) as Record<string, string[]>;
    return new Map(Object.entries(stored).filter(([, after]) => Array.isArray(after)));
  } catch {
    return new Map();
  }
}

/** Several commands and the runtime may change the file at the same time. */
async function rewrite(home: string, entries: () => Iterable<DependencyEntry>): Promise<void> {
  const file = fileIn(home);
  const written = await withFileLock(file, LOCK_TIMEOUT_MS, () =>
    writeFileAtomic(file, JSON.stringify(Object.fromEntries(entries()))),
  );
  if (written === undefined)
    throw fileError('MESH_ERR_FILE_WRITE', `Timed out waiting for ${file}.lock.`, {
      hint: 'Wait for the other `mesh apply` to finish, then try again.',
    });
}

/** Replaces the dependencies of the given apps. */
export async function recordDependencies(home: string, given: Dependencies): Promise<void> {
  const merged = (stored: Dependencies) =>
    new Map([...new Map([...stored, ...given])].filter(([, after]) => after.length > 0));

  const before = readDependencies(home);
  if (!isDeepStrictEqual(merged(before), before))
    await rewrite(home, () => merged(readDependencies(home)));
}

const entriesSchema = z.array(z.tuple([z.string(), z.array(z.string()).readonly()]));
export type DependencyEntry = z.output<typeof entriesSchema>[number];

/** The file as a list that all servers share. It is sorted, so that their hashes agree. */
export function sharedDependencies(home: string) {
  const sorted = (): DependencyEntry[] =>
    [...readDependencies(home)].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return {
    read: async () => sorted(),
    change: (to: (now: readonly DependencyEntry[]) => readonly DependencyEntry[]) =>
      rewrite(home, () => to(sorted())),
    parse: (value: unknown) => entriesSchema.parse(value),
    identify: { keyOf: ([app]: DependencyEntry) => app },
  };
}
