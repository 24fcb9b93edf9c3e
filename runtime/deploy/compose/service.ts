/** Converts one compose service, as far as that does not depend on the others. */
import { z } from 'zod';
import { durationMs, sizeBytes } from '../../../machines/kernel/quantities.ts';
import { variables } from '../../workload/fabric/arguments.schema.ts';
import { shellLine, wordsAt } from './commands.ts';
import type { Keys } from './keys.ts';
import type { Compose } from './load.ts';
import { mountsOf, type Mounts } from './mounts.ts';
import { portIn, routesOf, type Routes } from './routes.ts';
import { looksSecret, type Reference } from './variables.ts';

export interface Service {
  readonly name: string;
  readonly app: string;
  readonly keys: Keys;
  /** Undefined if the service is built from a folder. */
  readonly image: string | undefined;
  /** The port inside the container, if the file or the image's name reveals it. */
  port: number | undefined;
  readonly routes: Routes;
  readonly mounts: Mounts;
  readonly env: Map<string, string>;
  /** A secret without a value must be set by the user. */
  readonly secrets: Map<string, string | undefined>;
  /** The entry point and the command together, with their secrets as variables. */
  readonly words: readonly string[];
  readonly fields: Record<string, unknown>;
  readonly notes: string[];
}

/** Images that do not speak HTTP, with their port and the program that gets their options. */
const TCP_IMAGES: readonly (readonly [RegExp, number, string?])[] = [
  [/^(?:postgres(?:ql)?|postgis|pgvector|pgvecto-rs|timescaledb(?:-ha)?)$/, 5432, 'postgres'],
  [/^mysql$/, 3306, 'mysqld'],
  [/^mariadb$/, 3306, 'mariadbd'],
  [/^redis(?:-stack-server)?$/, 6379, 'redis-server'],
  [/^valkey$/, 6379, 'valkey-server'],
  [/^mongo(?:db)?$/, 27_017, 'mongod'],
  [/^memcached$/, 11_211, 'memcached'],
  [/^rabbitmq$/, 5672],
  [/^eclipse-mosquitto$/, 1883],
  [/^nats$/, 4222],
  [/fpm/, 9000],
];
const STOP_SIGNAL = /^(?:SIG)?(TERM|INT|QUIT|USR1|USR2|WINCH)$/;
const HOUR_MS = 3_600_000;
/** Variables that only configure nginx-proxy and its companion. */
const OF_PROXY = /^(?:VIRTUAL_(?:HOST|PORT|PATH|DEST)|LETSENCRYPT_HOST)$/;

const text = z.string();
const countIn = (value: string) => (/^\d{1,9}$/.test(value) ? Number(value) : undefined);
const timeIn = (value: string): number | undefined =>
  [durationMs(value)].find((ms) => ms !== undefined && ms <= HOUR_MS);
/** Drops undefined fields. */
const defined = (fields: object): object =>
  Object.fromEntries(Object.entries(fields).filter(([, one]) => one !== undefined));

export const appName = (service: string): string =>
  service
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, '-')
    .replaceAll(/^-|-$/g, '');

/** `postgres` for `docker.io/library/postgres:17`. */
export const imageName = (image = ''): string =>
  image.split('@')[0]?.split('/').at(-1)?.split(':')[0] ?? '';

export function serviceOf(
  compose: Compose,
  name: string,
  keys: Keys,
  allLabels: ReadonlyMap<string, string>,
): Service {
  const app = appName(name);
  const notes: string[] = [];
  const build = keys.take('build.context', text);
  const tag = keys.take('image', text);
  const image = build === undefined ? tag : undefined;
  const kind = /:[^/]*fpm/.test(image ?? '') ? 'fpm' : imageName(image);
  const [, usualPort, program] = TCP_IMAGES.find(([one]) => one.test(kind)) ?? [];
  const all = variablesOf(keys, compose);
  const plain = new Map([...all].map(([key, { value }]) => [key, value ?? null]));
  const { invalid, ...routes } = routesOf(keys, plain, allLabels);
  if (invalid.length > 0) notes.push(`These hosts cannot be routed: ${invalid.join(', ')}.`);
  const ports = portsOf(keys, notes);
  const test = JSON.stringify(keys.peek('healthcheck.test', z.unknown()) ?? '');
  const checked = /http:\/\/(?:localhost|127\.0\.0\.1):(\d+)/.exec(test)?.[1];
  const port =
    routes.port ??
    ports.find((one) => one === (usualPort ?? 80)) ??
    ports.find((one) => one !== 22 && one !== 443) ??
    ports[0] ??
    usualPort ??
    portIn(plain.get('PORT') ?? checked);
  const others = ports.filter((one) => one !== port);
  if (others.length > 0) notes.push(`Only port ${port} is served, not ${others.join(', ')}.`);
  const [env, secrets] = [new Map<string, string>(), new Map<string, string | undefined>()];
  for (const [key, { value, isSecret }] of all)
    if (OF_PROXY.test(key) || (key === 'PORT' && image !== undefined && value === String(port)))
      continue;
    else if (!variables.safeParse({ [key]: value ?? '' }).success)
      notes.push(`The variable ${key} cannot be set here.`);
    else if (isSecret || value === undefined) secrets.set(key, value);
    else env.set(key, value);

  const variableOf = (reference: Reference): string => {
    const value = reference.value && compose.hidden.revealed(reference.value);
    const isFree = (key: string): boolean =>
      variables.safeParse({ [key]: '' }).success &&
      !env.has(key) &&
      (!secrets.has(key) || secrets.get(key) === value);
    let key = reference.name.slice(0, 100);
    for (let nth = 1; !isFree(key); nth++) key = `COMPOSE_${nth}`;
    secrets.set(key, value);
    return key;
  };
  const lineOf = (words: readonly string[]): string =>
    shellLine(
      words.map((word) => compose.hidden.partsOf(word)),
      variableOf,
    );
  const hasSecrets = (words: readonly string[]) => words.some((word) => word.includes('\0'));
  const withShell = (words: readonly string[]): readonly string[] =>
    hasSecrets(words) ? ['sh', '-c', `exec ${lineOf(words)}`] : words;

  const entrypoint = wordsAt(keys, 'entrypoint', notes);
  const command = wordsAt(keys, 'command', notes);
  const whole = [...(entrypoint ?? []), ...(command ?? [])];
  const isOptions = whole[0]?.startsWith('-') === true;
  const start = (): object => {
    if (image === undefined) {
      if (!isOptions) return { command: lineOf(whole) || undefined };
      notes.push(`Set command: the Dockerfile's ENTRYPOINT, followed by ${lineOf(whole)}`);
      return {};
    }
    if (isOptions && !(hasSecrets(whole) && program))
      notes.push("The command holds only options. They are passed to the image's entry point.");
    if (!hasSecrets(whole))
      return {
        entrypoint: entrypoint && lineOf(entrypoint),
        command: command?.length ? lineOf(command) : undefined,
      };
    notes.push(
      `The command reads secrets, so it runs through sh. Check that the image has sh${entrypoint ? '' : ' and that its entry point accepts a program'}.`,
    );
    const words = withShell(isOptions && program ? [program, ...whole] : whole);
    return { [entrypoint ? 'entrypoint' : 'command']: lineOf(words) };
  };
  const fields: Record<string, unknown> = {
    source: image === undefined ? (build ?? `./${app}`) : `docker://${image}`,
    ...start(),
    type: usualPort === undefined ? undefined : 'tcp',
    ...(image !== undefined && { user: keys.take('user', text) }),
    stopSignal: keys.convert('stop_signal', (one) =>
      STOP_SIGNAL.exec(one)?.[1]?.replace(/^/, 'SIG'),
    ),
    stopTimeoutMs: keys.convert('stop_grace_period', timeIn),
    instances: keys.convert('deploy.replicas', countIn) ?? keys.convert('scale', countIn),
    health: image === undefined ? undefined : healthOf(keys, withShell),
    nutrients: limitsOf(keys),
  };
  keys.convert('restart', (policy) => /^(?:always|unless-stopped)$/.exec(policy) ?? undefined);
  const mounts = mountsOf(keys, compose, image === undefined ? (build ?? '.') : undefined, notes);
  const words = whole.length === 0 || (isOptions && image === undefined) ? [] : withShell(whole);
  return { name, app, keys, image, port, routes, mounts, env, secrets, words, fields, notes };
}

function variablesOf(keys: Keys, { hidden }: Compose) {
  const written = keys.take('environment', z.record(text, text.nullable())) ?? {};
  return new Map(
    Object.entries(written).map(([name, one]) => {
      const value = one === null ? undefined : hidden.revealed(one);
      return [name, { value, isSecret: value !== one || looksSecret(name, value ?? '') }];
    }),
  );
}

/** Returns the TCP ports inside the container. */
function portsOf(keys: Keys, notes: string[]): number[] {
  const long = z
    .object({ target: text, published: text.optional(), protocol: text.default('tcp') })
    .transform(({ published, target, protocol }) =>
      [published, `${target}/${protocol}`].filter(Boolean).join(':'),
    );
  const published = keys.take('ports', z.array(z.union([text, long]))) ?? [];
  if (published.length > 0)
    notes.push(
      `These ports are not published on the server: ${published.join(', ')}. HTTP apps are served under their hosts.`,
    );
  const all = [...published, ...(keys.take('expose', z.array(text)) ?? [])];
  const inner = all.map((one) =>
    portIn(
      one
        .split(':')
        .at(-1)
        ?.replace(/\/tcp$/, ''),
    ),
  );
  const left = all.filter((_, at) => at >= published.length && inner[at] === undefined);
  if (left.length > 0) notes.push(`These exposed ports are left out: ${left.join(', ')}.`);
  return [...new Set(inner.filter((one) => one !== undefined))];
}

function healthOf(keys: Keys, withShell: (words: readonly string[]) => readonly string[]): object {
  keys.convert('healthcheck.disable', (one) => (one === 'false' ? one : undefined));
  if (keys.peek('healthcheck.disable', text) === 'true') return {};
  const schema = z.union([text.transform((line) => ['CMD-SHELL', line]), z.array(text)]);
  const [kind, ...words] = keys.peek('healthcheck.test', schema) ?? [];
  if (kind !== 'CMD' && kind !== 'CMD-SHELL') return {};
  keys.take('healthcheck.test', schema);
  const intervalMs = keys.convert('healthcheck.interval', (one) => timeIn(one) || undefined);
  const failuresMax = keys.convert('healthcheck.retries', (one) => countIn(one) || undefined);
  const startMs = keys.convert('healthcheck.start_period', timeIn) ?? 0;
  return defined({
    command: withShell(kind === 'CMD' ? words : ['sh', '-c', words.join(' ')]),
    intervalMs,
    failuresMax,
    // Compose gives up after this time. Its defaults are 30 seconds and 3 retries.
    startTimeoutMs: Math.min(HOUR_MS, startMs + (intervalMs ?? 30_000) * (failuresMax ?? 3)),
  });
}

function limitsOf(keys: Keys): object {
  const limit = (short: string, long: string, read: (value: string) => number | undefined) => {
    const positive = (value: string) => [Math.ceil(read(value) ?? 0)].find((one) => one > 0);
    return (
      keys.convert(`deploy.resources.limits.${long}`, positive) ?? keys.convert(short, positive)
    );
  };
  return defined({
    cpu_milli: limit('cpus', 'cpus', (one) => Math.round(Number(one) * 1_000)),
    memory_mb: limit('mem_limit', 'memory', (one) => (sizeBytes(one) ?? 0) / 1024 ** 2),
    processes: limit('pids_limit', 'pids', countIn),
  });
}
