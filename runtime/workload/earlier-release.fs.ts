/**
 * `earlier-release.json` lists the packages and values that 0.2.0 or 0.3.0 stored, so that they keep
 * their meaning. Neither release marked its records, so the list is made once, before a later release
 * changes anything. It is a separate file because those releases reject unknown fields in the fabric,
 * which they still use during the upgrade of several servers and after a downgrade.
 */
import { hash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import type { Clock } from '../../machines/kernel/clock.ts';
import { writeFileAtomic } from '../system/durable.ts';
import type { HomePaths } from '../system/home.ts';
import { storedVersions } from './fabric/stored-versions.ts';
import { PROXIED_MARK, type Expansion } from './services.fs.ts';

const strings = z.array(z.string());
const recordSchema = z.object({
  /** `0.2.0` also stands for the releases before it. */
  release: z.enum(['0.2.0', '0.3.0']),
  apps: z.record(
    z.string(),
    z.object({
      /** The hashes of variables and of encrypted secrets. */
      values: strings,
      /** The digests that 0.2.0 deployed. */
      packages: strings,
      /** The directories in the app's PATH variable under 0.2.0. */
      path: strings,
    }),
  ),
});
type Stored = z.output<typeof recordSchema>;

const NOTHING: Stored = { release: '0.3.0', apps: {} };
const MAY_EXPAND = /MESH_SERVICE_|\{address:/;

const fileIn = (home: string): string => join(home, 'earlier-release.json');
const write = (home: string, record: Stored): Promise<void> =>
  writeFileAtomic(fileIn(home), `${JSON.stringify(record)}\n`, { mode: 0o600 });
const read = (home: string): Stored =>
  existsSync(fileIn(home))
    ? recordSchema.parse(JSON.parse(readFileSync(fileIn(home), 'utf8')))
    : NOTHING;
const hashOf = (name: string, stored: string): string =>
  hash('sha256', `${name}=${stored}`, 'base64url');

/** Whether a version, or a release as in `0.2.0 (495ea170)`, is older than 0.3.0. */
export const isBefore030 = (release: string): boolean => /^0\.[12]\./.test(release);

/** Builds from before the release of 0.3.0 call themselves 0.2.0, and a downgrade leaves these files too. */
const hasRun030 = ({ repo, services }: HomePaths): boolean =>
  existsSync(join(repo, '.swept-since')) ||
  (existsSync(services) && readdirSync(services).some((name) => name.startsWith(PROXIED_MARK)));

/**
 * Makes the list, unless it exists. `last` is the release that last used the state directory, if it is
 * known. Call it before the fabric is replicated, so that a joining server lists nothing.
 */
export async function recordEarlierRelease(
  paths: HomePaths,
  last: string | undefined,
  clock: Clock,
): Promise<void> {
  const is020 = isBefore030(last ?? '0.1.0') && !hasRun030(paths);
  // After a failed upgrade, 0.2.0 may have stored more.
  if (existsSync(fileIn(paths.home)) && !(is020 && last !== undefined)) return;
  const stored = existsSync(paths.fabric) ? storedVersions(paths.fabric, clock) : [];
  const apps = stored.map(({ app, digests, configurations }) => {
    const variables = configurations.flatMap(({ env, once = {} }) =>
      [env, once].flatMap((one) => Object.entries(one)),
    );
    const values = [
      ...variables.filter(([, value]) => MAY_EXPAND.test(value)),
      ...configurations.flatMap(({ secrets }) => Object.entries(secrets)),
    ].map(([name, value]) => hashOf(name, value));
    const path = variables.flatMap(([name, value]) => (name === 'PATH' ? value.split(':') : []));
    const of020 = is020 ? { packages: digests, path: [...new Set(path)] } : {};
    return [app, { values: [...new Set(values)], packages: [], path: [], ...of020 }];
  });
  await write(paths.home, { release: is020 ? '0.2.0' : '0.3.0', apps: Object.fromEntries(apps) });
}

export interface EarlierRelease {
  /** Whether 0.2.0 or an older release deployed this package for the app. */
  isFrom020(this: void, version: { readonly app: string; readonly digest: string }): boolean;
  /** The directories that the app had in its PATH variable under 0.2.0. */
  pathOf(this: void, app: string): readonly string[];
  /** How a variable or an encrypted secret is expanded. `apps` are the app and its parent app, if any. */
  expansionOf(this: void, apps: readonly string[], name: string, stored: string): Expansion;
}

/** Follows changes of the file. A damaged file is reported and lists nothing, so that apps still start. */
export function earlierRelease(
  home: string,
  warn: (subject: string, error: unknown) => void,
): EarlierRelease {
  let [record, readAt] = [NOTHING, ''];
  const ofApp = (app: string): Stored['apps'][string] | undefined => {
    const stat = statSync(fileIn(home), { throwIfNoEntry: false });
    const stamp = `${stat?.ino} ${stat?.ctimeMs}`;
    try {
      if (stamp !== readAt) record = read(home);
    } catch (error) {
      warn(`reading ${fileIn(home)}`, error);
    }
    readAt = stamp;
    return Object.hasOwn(record.apps, app) ? record.apps[app] : undefined;
  };
  return {
    isFrom020: ({ app, digest }) => ofApp(app)?.packages.includes(digest) ?? false,
    pathOf: (app) => ofApp(app)?.path ?? [],
    expansionOf(apps, name, stored) {
      if (!apps.some((app) => ofApp(app)?.values.includes(hashOf(name, stored)))) return 'full';
      return record.release === '0.2.0' ? 'none' : 'withoutEscapes';
    },
  };
}

/**
 * The file as a list of at most one item, which all servers share. The first upgraded server wins,
 * because the next one could not tell the old values from those stored in the meantime.
 */
export function sharedEarlierRelease(home: string) {
  const list = async (): Promise<Stored[]> =>
    [read(home)].filter(({ apps }) => Object.keys(apps).length > 0);
  return {
    read: list,
    change: async (to: (now: readonly Stored[]) => readonly Stored[]) =>
      write(home, to(await list())[0] ?? NOTHING),
    parse: (value: unknown) => z.array(recordSchema).parse(value),
    identify: { keyOf: () => '' },
  };
}
