/**
 * Escapes the variables and secrets that 0.2.0 or 0.3.0 stored, once. `earlier-release.json` lists their hashes.
 * Releases 0.4.0 to 0.6.0 wrote that list and kept it equal on all servers. An escaped value is not in the list, so
 * a server of 0.6.0 reads it as this release does.
 */
import { hash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';
import type { Configuration, Ties } from '../../../machines/workload/plan.ts';
import { systemClock } from '../../system/clock.system.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import type { EtcdControlPlane } from '../../workload/fabric/control-plane.etcd.ts';
import { withDatabase, type Database } from '../../workload/fabric/database.ts';
import { hasRecordedKeys } from '../../workload/hidden-keys.fs.ts';
import { orNull } from '../../workload/process/proc.ts';
import { createSecrets, isSecretFile, type Secrets } from '../../workload/secrets.fs.ts';
import { escapeValue } from './escape-value.ts';

const listSchema = z.object({
  release: z.enum(['0.2.0', '0.3.0']),
  apps: z.record(z.string(), z.object({ values: z.array(z.string()) })),
  /**
   * The hashes of the rows with escaped values, stored before those rows. An escaped value can equal another
   * listed value, and must not be escaped again after a crash.
   */
  escapedRows: z.array(z.string()).optional(),
});
type List = z.output<typeof listSchema>;

interface Row {
  readonly app: string;
  readonly restart: number;
  readonly configuration: Configuration & { readonly ties?: Ties };
}

const PARTS = ['env', 'once', 'secrets'] as const;

export const listPath = ({ home }: HomePaths): string => join(home, 'earlier-release.json');

/** Undefined if the file is missing or damaged. Release 0.6.0 also treated a damaged list as empty. */
const readList = (paths: HomePaths): List | undefined =>
  listSchema.safeParse(jsonIn(orNull(() => readFileSync(listPath(paths), 'utf8')) ?? '')).data;

const writeList = (paths: HomePaths, list: List): Promise<void> =>
  writeFileAtomic(listPath(paths), `${JSON.stringify(list)}\n`, { mode: 0o600 });

const hashOf = (text: string): string => hash('sha256', text, 'base64url');
const valueHash = (name: string, stored: string): string => hashOf(`${name}=${stored}`);
const rowHash = (row: Row): string => hashOf(JSON.stringify(row));

const rowsIn = (db: Database): Row[] =>
  db
    .all<{ app: string; restart: number; configuration: string }>('SELECT * FROM configurations')
    .map((row) => ({ ...row, configuration: JSON.parse(row.configuration) as Configuration }));

const valuesIn = ({ configuration }: Row) =>
  PARTS.flatMap((part) =>
    Object.entries(configuration[part] ?? {}).map(([name, stored]) => ({ part, name, stored })),
  );

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : []);

/** Builds from before the release of 0.3.0 call themselves 0.2.0, so its files count too. */
const hasRun030 = ({ repo, services }: HomePaths): boolean =>
  existsSync(join(repo, '.swept-since')) ||
  namesIn(services).some((name) => name.startsWith('.proxied-'));

/**
 * Lists all values of a state that no release after 0.3.0 has used. `last` is the release that used it last, if
 * that is known. Call it before the fabric is replicated, and before the hidden keys are recorded.
 */
export async function listOldValues(paths: HomePaths, last: string | undefined): Promise<void> {
  const is020 = /^0\.[12]\./.test(last ?? '0.1.0') && !hasRun030(paths);
  const isListed = existsSync(listPath(paths)) || hasRecordedKeys(paths.home);
  // After a failed upgrade, 0.2.0 has run again, and may have stored more.
  const isOutdated = is020 && last !== undefined && readList(paths)?.escapedRows === undefined;
  if ((isListed && !isOutdated) || !existsSync(paths.fabric)) return;

  const rows = Map.groupBy(withDatabase(paths.fabric, systemClock, rowsIn), ({ app }) => app);
  const apps = [...rows].map(([app, own]) => {
    const values = own.flatMap(valuesIn).map(({ name, stored }) => valueHash(name, stored));
    return [app, { values: Array.from(new Set(values)) }] as const;
  });
  await writeList(paths, { release: is020 ? '0.2.0' : '0.3.0', apps: Object.fromEntries(apps) });
}

/** A Procfile process has copies of its app's values. */
const isListed = ({ apps }: List, { app, configuration }: Row, hashed: string): boolean =>
  [app, configuration.ties?.partOf ?? app].some(
    (name) => Object.hasOwn(apps, name) && apps[name]?.values.includes(hashed),
  );

/** A secret whose key is lost reaches no app, so it has nothing to escape. */
function textOf(secrets: Secrets, sealed: string): string {
  try {
    return secrets.open(sealed);
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_FABRIC_SECRET') return '';
    throw error;
  }
}

/** Maps the hash of each listed value that has to change to what is stored instead. */
async function replacementsFor(paths: HomePaths, list: List, rows: readonly Row[]) {
  const secrets = createSecrets(paths.secrets);
  const origin = { release: list.release, services: namesIn(paths.services) };
  const replacements = new Map<string, string>();
  for (const row of rows)
    for (const { part, name, stored } of valuesIn(row)) {
      const hashed = valueHash(name, stored);
      if (!isListed(list, row, hashed)) continue;

      const isSecret = part === 'secrets';
      const isFile = isSecret && isSecretFile(stored);
      const text = isSecret ? textOf(secrets, stored) : stored;
      const escaped = escapeValue(text, isFile, origin);
      if (escaped !== text)
        replacements.set(hashed, isSecret ? await secrets.seal(escaped, isFile) : escaped);
    }
  return replacements;
}

/** Returns the rows that change, in their new form. */
function escapedRows(list: List, rows: readonly Row[], replacements: Map<string, string>): Row[] {
  return rows.flatMap((row) => {
    if (list.escapedRows?.includes(rowHash(row))) return [];
    let { configuration } = row;
    for (const { part, name, stored } of valuesIn(row)) {
      const hashed = valueHash(name, stored);
      if (replacements.has(hashed) && isListed(list, row, hashed)) {
        const values = { ...configuration[part], [name]: replacements.get(hashed) };
        configuration = { ...configuration, [part]: values };
      }
    }
    return configuration === row.configuration ? [] : { ...row, configuration };
  });
}

export interface Escaping {
  /** The apps whose values have the wrong meaning until `run` has succeeded. */
  readonly apps: ReadonlySet<string>;
  /** Needs a quorum if there are several servers. It may be repeated. */
  run(): Promise<void>;
}

/** Resolves to undefined if no stored value has to change. */
export async function findOldValues(
  paths: HomePaths,
  controlPlane: Pick<EtcdControlPlane, 'decideOnce'> | undefined,
): Promise<Escaping | undefined> {
  const list = readList(paths);
  if (list === undefined) return undefined;

  const rows = withDatabase(paths.fabric, systemClock, rowsIn);
  const replacements = await replacementsFor(paths, list, rows);
  const changed = escapedRows(list, rows, replacements);
  if (changed.length === 0) return undefined;

  const begun = { ...list, escapedRows: [...(list.escapedRows ?? []), ...changed.map(rowHash)] };
  const apps = new Set(changed.map(({ app }) => app));
  const escape = (db: Database, app: string): void => {
    const own = rowsIn(db).filter((row) => row.app === app);
    for (const row of escapedRows(begun, own, replacements)) db.put('configurations', row);
  };
  return {
    apps,
    async run() {
      await writeList(paths, begun);
      // An external etcd allows 128 rows in a transaction, which is enough for one app.
      for (const app of apps)
        if (controlPlane) await controlPlane.decideOnce(`escape/${app}`, (db) => escape(db, app));
        else withDatabase(paths.fabric, systemClock, (db) => db.write(() => escape(db, app)));
    },
  };
}
