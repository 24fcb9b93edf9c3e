/** The dependencies between apps, which `mesh apply` records for the order of a shutdown. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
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
