/**
 * Drafts `apps.toml` from a compose file (https://compose-spec.io). Anything that cannot be
 * converted becomes a comment.
 */
import type { YAMLError } from 'yaml';
import { z } from 'zod';
import { pastedIn } from '../../machines/kernel/pasted.ts';
import { parseYaml } from '../system/yaml-text.ts';
import { variables } from '../workload/fabric/arguments.schema.ts';
import { APPS_MAX } from '../workload/fabric/limits.ts';
import { inCapitals } from '../workload/services.fs.ts';
import { checkLimit, projectError, type WrittenApp } from './apps-file.ts';

const COMPOSE_BYTES_MAX = 1024 * 1024;

/** Images that do not speak HTTP. */
const TCP_IMAGE =
  /(?:^|\/)(?:postgres|postgis|mysql|mariadb|redis|valkey|mongo|memcached|rabbitmq|eclipse-mosquitto|nats)(?:[:@]|$)/;
const SECRET_NAME = /PASS|PWD|SECRET|TOKEN|KEY|CREDENTIAL|SALT|DSN/i;
/** Matches a URL with a password, or a value that compose interpolates from its environment. */
const SECRET_VALUE = /^(?=(.*?:\/\/[^/:\n]*:))\1.*@|(?<!\$)\$[{\w]/m;
/** Compose keys for things the mesh does automatically. */
const NEEDLESS = ['restart', 'container_name', 'networks', 'init'];

/** A map, or a list of NAME=VALUE. */
const pairs = z
  .union([
    z.record(z.string(), z.string().nullable()).transform((map) => Object.entries(map)),
    z.array(
      z.string().transform((line): [string, string | null] => {
        const [name = '', ...rest] = line.split('=');
        return [name, rest.length > 0 ? rest.join('=') : null];
      }),
    ),
  ])
  .nullish();
const quoted = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
const line = z
  .union([z.string(), z.array(z.string()).transform((words) => words.map(quoted).join(' '))])
  .nullish();
const volume = z.union([
  z.string().transform((text) => {
    const [source = '', target = source, mode = ''] = text.split(':');
    // A volume without a source is private to its container.
    return {
      source: text.includes(':') ? source : undefined,
      target,
      read_only: String(mode.split(',').includes('ro')),
    };
  }),
  z.object({ source: z.string().optional(), target: z.string(), read_only: z.string().optional() }),
]);

const serviceSchema = z.looseObject({
  image: z.string().optional(),
  build: z
    .union([
      z.string(),
      z.object({ context: z.string().default('.') }).transform((one) => one.context),
    ])
    .optional(),
  entrypoint: line,
  command: line,
  environment: pairs,
  labels: pairs,
  depends_on: z
    .union([
      z.array(z.string()),
      z.record(z.string(), z.unknown()).transform((map) => Object.keys(map)),
    ])
    .nullish(),
  volumes: z.array(volume).nullish(),
  ports: z.unknown().optional(),
  expose: z.unknown().optional(),
  deploy: z.looseObject({ replicas: z.string().optional() }).nullish(),
  stop_signal: z.string().optional(),
});
type Service = z.output<typeof serviceSchema>;
const composeSchema = z.object({ services: z.record(z.string(), serviceSchema) });

const HOST_MOUNT = /^(?:\.\/?$|\/(?:var\/run|run|etc|dev|proc|sys)\b)/;

const appName = (service: string): string =>
  service
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, '-')
    .replaceAll(/^-|-$/g, '');

/** Converts a compose file to app tables. Throws MESH_ERR_CLI_PROJECT_INVALID. */
export function draftOf(text: string, file: string): readonly WrittenApp[] {
  const refusal = (...faults: string[]): Error =>
    projectError(`Reading ${file} as a compose file`, faults);
  checkLimit(file, Buffer.byteLength(text), COMPOSE_BYTES_MAX, 'bytes');
  let document: unknown;
  try {
    // Keep values as written, so that 1.10 does not become 1.1.
    document = parseYaml(text, {
      schema: 'failsafe',
      customTags: ['null'],
      merge: true,
    });
  } catch (error) {
    // Use only the first line of the message, because the rest quotes the file.
    const { message, linePos } = error as YAMLError;
    throw refusal(message.replace(/:?\n[^]*/, '') + pastedIn(text, linePos?.[0].line ?? 0));
  }
  const { data, error } = composeSchema.safeParse(document);
  if (error)
    throw refusal(
      ...error.issues.map(({ path, message }) => `${path.join('.') || 'the file'}: ${message}`),
    );
  const names = Object.keys(data.services);
  checkLimit(file, names.length, APPS_MAX, 'services');
  for (const [app, same] of Map.groupBy(names, appName))
    if (same.length > 1) throw refusal(`${same.join(' and ')} would both be called ${app}`);
  const shared = dataNames(data.services);
  return Object.entries(data.services).map(([name, one]) =>
    appOf(appName(name), one, names, shared.get(name)),
  );
}

/**
 * Maps services to data names. Services connected by a writable volume, even indirectly, share the
 * first service's data.
 */
function dataNames(services: Readonly<Record<string, Service>>): ReadonlyMap<string, string> {
  const mounts = Object.entries(services).flatMap(([name, { volumes }]) =>
    (volumes ?? []).map((one) => ({ ...one, name })),
  );
  const names = new Map<string, string>();
  for (const [source, same] of Map.groupBy(mounts, (one) => one.source)) {
    const users = [...new Set(same.map(({ name }) => name))];
    // Mounts of the source code, a socket or the host's time zone are not app data.
    if (source === undefined || HOST_MOUNT.test(source) || users.length < 2) continue;
    if (same.every((one) => one.read_only === 'true')) continue;
    const joined = new Set(users.map((user) => names.get(user) ?? appName(user)));
    const [first = ''] = joined;
    for (const [user, name] of names) if (joined.has(name)) users.push(user);
    for (const user of users) names.set(user, first);
  }
  return names;
}

function appOf(
  app: string,
  service: Service,
  services: readonly string[],
  dataName: string | undefined,
): WrittenApp {
  const { env, secrets, notes } = settingsOf(app, service, services);
  const command = [service.entrypoint, service.command].filter(Boolean).join(' ').trim();
  const replicas = Number(service.deploy?.replicas);
  const fields = {
    source: service.build ?? `./${app}`,
    command: command.replaceAll('$$', '$') || undefined,
    type: typeOf(service),
    data:
      dataName !== undefined ||
      service.volumes?.some((one) => one.read_only !== 'true') ||
      undefined,
    dataName,
    stopSignal: service.stop_signal,
    after: service.depends_on?.map(appName),
    hosts: hostsOf(service),
    instances: Number.isInteger(replicas) ? replicas : undefined,
    secrets,
    env,
  };
  return { app, fields, comments: [...notesOn(app, service), ...notes] };
}

function typeOf(service: Service): string | undefined {
  if (TCP_IMAGE.test(service.image ?? '')) return 'tcp';
  return (service.ports ?? service.expose ?? hostsOf(service)[0]) ? undefined : 'worker';
}

/** Reads hosts from Traefik labels and nginx-proxy's VIRTUAL_HOST. */
function hostsOf({ labels, environment }: Service): readonly string[] {
  const rules = (labels ?? []).flatMap(([, rule]) => rule?.match(/(?<=Host\(`)[^`]+/g) ?? []);
  const listed =
    new Map(environment)
      .get('VIRTUAL_HOST')
      ?.split(',')
      .map((one) => one.trim()) ?? [];
  return [...new Set([...rules, ...listed])];
}

function settingsOf(app: string, { environment }: Service, services: readonly string[]) {
  const env: Record<string, string> = {};
  const secrets: string[] = [];
  const notes: string[] = [];
  for (const [name, value] of environment ?? []) {
    if (!variables.safeParse({ [name]: '' }).success)
      notes.push(`The variable ${name} cannot be set here.`);
    else if (value === null || SECRET_NAME.test(name) || SECRET_VALUE.test(value))
      secrets.push(name);
    else env[name] = value.replaceAll('$$', '$');
    const host = /^(?:[\w+]+:\/\/(?:.*@)?)?([\w.-]+)(?:[:/]|$)/.exec(value ?? '')?.[1] ?? '';
    if (/HOST|UR[LI]|ADDR|SERVER|DSN/i.test(name) && services.includes(host))
      notes.push(
        `${name} refers to ${host}, which is not a host name in the mesh: use $MESH_SERVICE_${inCapitals(appName(host))} in the command.`,
      );
  }
  notes.push(...secrets.map((name) => `Set the secret: mesh secret set ${app} ${name}`));
  return { env, secrets, notes };
}

function* notesOn(app: string, service: Service): Generator<string> {
  yield service.build === undefined
    ? `The mesh does not run images: install the program from ${service.image ?? app}, and put its start command in ./${app}.`
    : `The mesh does not run Dockerfiles: install and build in ${service.build} first.`;
  yield typeOf(service) === 'worker'
    ? 'This service had no port. If it serves HTTP, remove its type.'
    : 'The app must listen on $PORT, or declare its port with port = NUMBER.';
  for (const { target, read_only } of service.volumes ?? [])
    yield `Move the contents of ${target} to ${read_only === 'true' ? 'the source' : '$MESH_DATA_DIR'}.`;
  const left = [
    ...Object.keys(service).filter(
      (key) => !(key in serviceSchema.shape) && !NEEDLESS.includes(key),
    ),
    ...Object.keys(service.deploy ?? {}).flatMap((key) =>
      key === 'replicas' ? [] : `deploy.${key}`,
    ),
  ];
  if (left.length > 0) yield `Not converted: ${left.join(', ')}.`;
}
