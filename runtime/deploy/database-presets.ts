/** How `mesh db add` runs the official image of each database, and how updates keep those settings. */
import { isDeepStrictEqual } from 'node:util';
import { hasPassword } from '../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../machines/workload/manifest.schema.ts';
import { deployError } from './errors.ts';
import type { ImageSettings } from './image-source.ts';

export interface Preset {
  /** The default image, whose tag a version replaces. */
  readonly image: `${string}:${string}`;
  /** The database's app is called APP-SUFFIX. */
  readonly suffix: string;
  /** The secret in which the app gets the URL. */
  readonly variable: string;
  /** Secrets that get random values. The first is the password in the URL. */
  readonly passwords: readonly [string, ...string[]];
  readonly env?: Readonly<Record<string, string>>;
  readonly settings: ImageSettings;
  readonly urlOf: (password: string, address: string) => string;
}

/** A database may need this long to write its buffers when it stops. */
const STOP_TIMEOUT_MS = 60_000;

/**
 * The check uses TCP, because the images initialize their data with a server that has no port. It
 * also identifies the databases that are already deployed, so its text must not change.
 */
const serving = (port: number, check: string) => ({
  type: 'tcp',
  port,
  stopTimeoutMs: STOP_TIMEOUT_MS,
  health: { command: ['sh', '-c', check] },
});

/** The configuration is read from stdin, so that the password is in no argument and no file. */
function keyValue(name: string, image: Preset['image']): Preset {
  const password = `${name.toUpperCase()}_PASSWORD`;
  const start = `exec docker-entrypoint.sh ${name}-server - <<END
appendonly yes
requirepass $${password}
END`;
  return {
    image,
    suffix: name,
    variable: 'REDIS_URL',
    passwords: [password],
    settings: {
      entrypoint: ['sh', '-c', start],
      volumes: ['/data'],
      manifest: serving(6379, `[ "$(REDISCLI_AUTH=$${password} ${name}-cli ping)" = PONG ]`),
    },
    urlOf: (secret, address) => `redis://default:${secret}@${address}`,
  };
}

export const PRESETS: ReadonlyMap<string, Preset> = new Map<string, Preset>([
  [
    'postgres',
    {
      image: 'docker.io/library/postgres:17',
      suffix: 'db',
      variable: 'DATABASE_URL',
      passwords: ['POSTGRES_PASSWORD'],
      env: { POSTGRES_USER: 'app', POSTGRES_DB: 'app' },
      // The image declares its volume, whose path differs from version 18 on.
      settings: { manifest: serving(5432, 'pg_isready -q -h 127.0.0.1 -U app') },
      urlOf: (secret, address) => `postgres://app:${secret}@${address}/app`,
    },
  ],
  [
    'mariadb',
    {
      image: 'docker.io/library/mariadb:11.8',
      suffix: 'db',
      variable: 'DATABASE_URL',
      // MARIADB_RANDOM_ROOT_PASSWORD would print the password to the log.
      passwords: ['MARIADB_PASSWORD', 'MARIADB_ROOT_PASSWORD'],
      env: { MARIADB_USER: 'app', MARIADB_DATABASE: 'app' },
      settings: {
        volumes: ['/var/lib/mysql'],
        manifest: serving(
          3306,
          'MYSQL_PWD=$MARIADB_PASSWORD mariadb -h 127.0.0.1 -u app -e "DO 1" app',
        ),
      },
      urlOf: (secret, address) => `mysql://app:${secret}@${address}/app`,
    },
  ],
  ['redis', keyValue('redis', 'docker.io/library/redis:8')],
  ['valkey', keyValue('valkey', 'docker.io/valkey/valkey:8')],
]);

/**
 * Names the settings that the next version must keep: a kind of database, or `command` if the app's
 * own command has a password.
 */
export function retainedSettingsOf(manifest: SporeManifest | undefined): string | undefined {
  if (manifest?.image === undefined) return undefined;
  const { command } = manifest.health;
  for (const [kind, { settings }] of PRESETS)
    if (isDeepStrictEqual(settings.manifest?.['health'], { command })) return kind;
  return hasPassword(manifest) ? 'command' : undefined;
}

/** Adds the settings that `retainedSettingsOf` has named to those of `mesh run`. Throws MESH_ERR_DEPLOY_DATABASE. */
export function withRetainedSettings(
  app: string,
  given: ImageSettings,
  retained = '',
): ImageSettings {
  if (retained === 'command' && (given.command ?? given.entrypoint) === undefined)
    throw deployError('MESH_ERR_DEPLOY_DATABASE', `${app} would lose the secret in its command.`, {
      hint: 'To update it, change its source in apps.toml and run: mesh apply --pull',
    });
  const { settings = {} } = PRESETS.get(retained) ?? {};
  return {
    ...settings,
    ...given,
    ...(settings.volumes && { volumes: [...settings.volumes, ...(given.volumes ?? [])] }),
    ...(settings.manifest && { manifest: { ...settings.manifest, ...given.manifest } }),
  };
}
