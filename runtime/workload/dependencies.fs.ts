/** The dependencies between apps, which `mesh apply` records for the order of a shutdown. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { writeFileAtomic } from '../system/durable.ts';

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

/** Replaces the dependencies of the given apps. */
export async function recordDependencies(home: string, given: Dependencies): Promise<void> {
  const before = readDependencies(home);
  const all = new Map([...new Map([...before, ...given])].filter(([, after]) => after.length > 0));
  if (!isDeepStrictEqual(all, before))
    await writeFileAtomic(fileIn(home), JSON.stringify(Object.fromEntries(all)));
}

const entriesSchema = z.array(z.tuple([z.string(), z.array(z.string()).readonly()]));
export type DependencyEntry = z.output<typeof entriesSchema>[number];

/** The file as a list that all servers share. It is sorted, so that their hashes agree. */
export function sharedDependencies(home: string) {
  const read = async (): Promise<DependencyEntry[]> =>
    [...readDependencies(home)].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return {
    read,
    change: async (to: (now: readonly DependencyEntry[]) => readonly DependencyEntry[]) =>
      writeFileAtomic(fileIn(home), JSON.stringify(Object.fromEntries(to(await read())))),
    parse: (value: unknown) => entriesSchema.parse(value),
    identify: { keyOf: ([app]: DependencyEntry) => app },
  };
}
