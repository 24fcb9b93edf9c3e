/**
 * Decides which keys a sandbox hides from a program that runs as the mesh's own user. The inputs are in
 * `hidden-keys.json`, because a `git push` is built by a process that does not know the configuration.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import type { Clock } from '../../machines/kernel/clock.ts';
import { jsonIn } from '../../machines/kernel/json.ts';
import { writeFileAtomic } from '../system/durable.ts';
import type { HomePaths } from '../system/home.ts';
import { keyFolders, realPathsOutside, sshFolder } from './data/app-permissions.ts';
import { storedVersions } from './fabric/stored-versions.ts';
import { orNull } from './process/proc.ts';

const recordSchema = z.object({
  /** `APP DIGEST` of each version that 0.4.0 or an older release deployed. The list is made once. */
  earlierVersions: z.array(z.string()),
  tlsKeys: z.array(z.string()),
});

const fileIn = (home: string): string => join(home, 'hidden-keys.json');
/** A damaged file exempts no version, and the next start replaces it. */
const read = (home: string): z.output<typeof recordSchema> =>
  recordSchema.safeParse(jsonIn(orNull(() => readFileSync(fileIn(home), 'utf8')) ?? '')).data ?? {
    earlierVersions: [],
    tlsKeys: [],
  };

/** False until a release that hides keys has used the state directory. */
export const hasRecordedKeys = (home: string): boolean => existsSync(fileIn(home));

/** Call this before the mesh opens its fabric. */
export async function recordHiddenKeys(
  { home, fabric }: HomePaths,
  tlsKeys: readonly string[],
  clock: Clock,
): Promise<void> {
  const last = hasRecordedKeys(home) ? read(home) : undefined;
  const stored = last === undefined && existsSync(fabric) ? storedVersions(fabric, clock) : [];
  const versions = stored.flatMap(({ app, digests }) => digests.map((one) => `${app} ${one}`));

  const record = {
    earlierVersions: last?.earlierVersions ?? versions,
    tlsKeys: tlsKeys.map((path) => resolve(path)),
  };
  if (!isDeepStrictEqual(record, last))
    await writeFileAtomic(fileIn(home), `${JSON.stringify(record)}\n`, { mode: 0o600 });
}

/**
 * Lists the keys to hide, unless they are inside `except`. An earlier release's version keeps the SSH
 * and TLS keys, which it may use. A build keeps the SSH keys, to fetch private dependencies.
 */
export function hiddenKeys(
  home: string,
  from: { readonly app: string; readonly digest: string } | 'build',
  except: readonly string[],
): { folders: string[]; files: string[] } {
  const { earlierVersions, tlsKeys } = read(home);
  const isEarlier = from !== 'build' && earlierVersions.includes(`${from.app} ${from.digest}`);
  const keepsSsh = isEarlier || from === 'build';
  return {
    folders: keyFolders(keepsSsh ? [...except, sshFolder()] : except),
    files: isEarlier ? [] : realPathsOutside(tlsKeys, except),
  };
}
