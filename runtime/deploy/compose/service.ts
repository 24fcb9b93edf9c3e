/** Converts one compose service, as far as that does not depend on the others. */
import { z } from 'zod';
import { durationMs, sizeBytes } from '../../../machines/kernel/quantities.ts';
import { variables } from '../../workload/fabric/arguments.schema.ts';
import { checkedPort, mainPort } from '../image-ports.ts';
import { START_TIMEOUT_MS } from '../image-source.ts';
import { shellLine, wordsAt } from './commands.ts';
import { isTrue, listOf, type Keys } from './keys.ts';
import type { Compose } from './load.ts';
import { mountsOf, type Mounts } from './mounts.ts';
import { parsePort, routesOf, type Routes } from './routes.ts';
import type { Report } from './unconverted.ts';
import { looksSecret, type Reference } from './variables.ts';

export interface Service extends Report {
  readonly name: string;
  readonly app: string;
  readonly keys: Keys;
  /** Undefined if the service is built from a folder. */
  readonly image: string | undefined;
  /** The main port inside the container, if the file or the image's name reveals it. */
  port: number | undefined;
  /** All TCP ports that the file declares. */
  readonly ports: readonly number[];
  /** The entries of `ports`, in their short form. */
  readonly published: readonly string[];
  /** Whether the file declares a port for UDP, and not for TCP. */
  readonly isUdp: (port: number | undefined) => boolean;
  readonly routes: Routes;
  readonly mounts: Mounts;
  readonly env: Map<string, string>;
  /** A secret without a value must be set by the user. */
  readonly secrets: Map<string, string | undefined>;
  /** The entry point and the command together, with references in place of secrets. */
  readonly words: readonly string[];
  /** The same words with their values. It must not be written anywhere. */
  readonly commandLine: string;
  readonly fields: Record<string, unknown>;
}

/** Images that do not speak HTTP, with their port. */
const TCP_IMAGES: readonly (readonly [RegExp, number])[] = [
  [/^(?:postgres(?:ql)?|postgis|pgvector|pgvecto-rs|timescaledb(?:-ha)?)$/, 5432],
  [/^(?:mysql|mariadb)$/, 3306],
  [/^(?:redis(?:-stack-server)?|valkey)$/, 6379],
  [/^mongo(?:db)?$/, 27_017],
  [/^memcached$/, 11_211],
  [/^rabbitmq$/, 5672],
  [/^eclipse-mosquitto$/, 1883],
  [/^nats$/, 4222],
  [/^(?!.*nginx).*fpm/, 9000],
];
const STOP_SIGNAL = /^(?:SIG)?(TERM|INT|QUIT|USR1|USR2|WINCH)$/;
const HOUR_MS = 3_600_000;
/** The folders that stay writable in a read-only container. */
const TEMPORARY = /^\/(?:run|tmp|var\/run|var\/tmp)\/?(?::|$)/;
/** Variables that only configure nginx-proxy and its companion. */
const PROXY_VARIABLES = /^(?:VIRTUAL_(?:HOST|PORT|PATH|DEST)|LETSENCRYPT_HOST)$/;

const text = z.string();
const parseCount = (value: string) => (/^\d{1,9}$/.test(value) ? Number(value) : undefined);
const parseDuration = (value: string): number | undefined =>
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
  app: string,
  keys: Keys,
  allLabels: ReadonlyMap<string, string>,
): Service {
  const report: Report = { notes: [], unconverted: [] };
  const { notes, unconverted } = report;
  const { hidden } = compose;
  const build = keys.take('build.context', text);
  const tag = keys.take('image', text);
  const image = build === undefined ? tag : undefined;
  const kind = /:[^/]*fpm/.test(image ?? '') ? 'fpm' : imageName(image);
  const [, usualPort] = TCP_IMAGES.find(([one]) => one.test(kind)) ?? [];
  const all = variablesOf(keys, compose);
  const plain = new Map([...all].map(([key, { value }]) => [key, value ?? null]));
  if (plain.get('VIRTUAL_PATH'))
    plain.set('VIRTUAL_PATH', all.get('VIRTUAL_PATH')?.written ?? null);
  const { invalid, ...routes } = routesOf(keys, plain, allLabels);
  if (invalid.length > 0)
    unconverted.push(
      `These hosts are left out: ${invalid.map((one) => hidden.describe(one)).join(', ')}.`,
    );
  const { ports, published, isUdp } = portsOf(keys, report);
  if (!['', '/'].includes(plain.get('VIRTUAL_DEST') ?? ''))
    unconverted.push('VIRTUAL_DEST is not converted: the mesh can only keep or strip a path.');
  const revealed = (words: readonly string[]): string =>
    words.map((word) => hidden.reveal(word) ?? hidden.describe(word)).join(' ');
  const test = revealed(keys.peek('healthcheck.test', listOf(text)) ?? []);
  // RabbitMQ's management port is often the only one that is published.
  const declared = ports.includes(usualPort ?? 0) ? [] : ports.filter((one) => one !== 15_672);
  const checked = usualPort ? undefined : (parsePort(plain.get('PORT') ?? '') ?? checkedPort(test));
  const port = routes.port ?? mainPort(declared, isUdp(checked) ? undefined : checked) ?? usualPort;
  const [env, secrets] = [new Map<string, string>(), new Map<string, string | undefined>()];
  for (const [key, { value, isSecret }] of all)
    if (
      PROXY_VARIABLES.test(key) ||
      (key === 'PORT' && image !== undefined && value === String(port))
    )
      continue;
    else if (!variables.safeParse({ [key]: value ?? '' }).success || (!image && /\W/.test(key)))
      (key === 'PORT' ? notes : unconverted).push(`The variable ${key} cannot be set here.`);
    else if (isSecret || value === undefined) secrets.set(key, value);
    else env.set(key, value);

  const variableOf = (reference: Reference): string => {
    const value = reference.value && hidden.reveal(reference.value);
    const isFree = (key: string): boolean =>
      variables.safeParse({ [key]: '' }).success &&
      !env.has(key) &&
      (!secrets.has(key) || secrets.get(key) === value);
    // The service did not have this variable, and a name such as HOME or DEBUG would affect it.
    const name = reference.name.slice(0, 100);
    const isHarmless = value === undefined || secrets.has(name) || looksSecret(name, value);
    let key = isHarmless ? name : `COMPOSE_${name}`;
    for (let nth = 1; !isFree(key); nth++) key = `COMPOSE_${nth}`;
    secrets.set(key, value);
    return key;
  };
  const lineOf = (words: readonly string[]): string =>
    shellLine(
      words.map((word) => hidden.partsOf(word)),
      variableOf,
    );
  const withSecrets = (words: readonly string[]): string[] =>
    words.map((word) =>
      hidden
        .partsOf(word)
        .map((part) => (typeof part === 'string' ? part : `{secret:${variableOf(part)}}`))
        .join(''),
    );

  const entrypoint = wordsAt(keys, 'entrypoint', hidden, notes);
  const command = wordsAt(keys, 'command', hidden, notes);
  const whole = [...(entrypoint ?? []), ...(command ?? [])];
  const commandLine = revealed(whole);
  const isOptions = commandLine.startsWith('-');
  const start = (): object => {
    if (image === undefined) {
      if (!isOptions) return { command: lineOf(whole) || undefined };
      unconverted.push(`Set command: the Dockerfile's ENTRYPOINT, followed by ${lineOf(whole)}`);
      return {};
    }
    return {
      entrypoint: entrypoint && lineOf(withSecrets(entrypoint)),
      command: command?.length ? lineOf(withSecrets(command)) : undefined,
    };
  };
  const fields: Record<string, unknown> = {
    source: image === undefined ? (build ?? `./${appName(name)}`) : `docker://${image}`,
    ...start(),
    type: usualPort === undefined ? undefined : 'tcp',
    ...(image !== undefined && { user: keys.take('user', text) }),
    stopSignal: keys.convert('stop_signal', (one) =>
      STOP_SIGNAL.exec(one)?.[1]?.replace(/^/, 'SIG'),
    ),
    stopTimeoutMs: keys.convert('stop_grace_period', parseDuration),
    instances: keys.convert('deploy.replicas', parseCount) ?? keys.convert('scale', parseCount),
    health: image === undefined ? undefined : healthOf(keys, withSecrets),
    nutrients: limitsOf(keys),
    security: image && securityOf(keys),
    shmBytes: image && keys.convert('shm_size', (one) => sizeBytes(one) || undefined),
  };
  keys.convert('restart', (policy) => /^(?:always|unless-stopped)$/.exec(policy) ?? undefined);
  const mounts = mountsOf(keys, compose, image === undefined ? (build ?? '.') : undefined, report);
  const isPlain = !whole.some((word) => word.includes('\0'));
  const folderCommand = () =>
    isOptions ? [] : isPlain ? whole : ['sh', '-c', `exec ${lineOf(whole)}`];
  const words = image === undefined ? folderCommand() : withSecrets(whole);
  const found = { port, ports, isUdp, routes, mounts, env, secrets, words, commandLine, fields };
  return { name, app, keys, image, published, ...found, ...report };
}

function variablesOf(keys: Keys, { hidden }: Compose) {
  const written = keys.take('environment', z.record(text, text.nullable())) ?? {};
  return new Map(
    Object.entries(written).map(([name, one]) => {
      const value = one === null ? undefined : hidden.reveal(one);
      return [
        name,
        { written: one, value, isSecret: value !== one || looksSecret(name, value ?? '') },
      ];
    }),
  );
}

/** Returns the ports inside the container. */
function portsOf(
  keys: Keys,
  { notes, unconverted }: Report,
): Pick<Service, 'ports' | 'published' | 'isUdp'> {
  const long = z
    .object({
      target: text,
      published: text.optional(),
      host_ip: text.optional(),
      protocol: text.default('tcp'),
    })
    .transform(({ host_ip: address, published, target, protocol }) =>
      [address, published, `${target}/${protocol}`].filter(Boolean).join(':'),
    );
  const published = keys.take('ports', z.array(z.union([text, long]))) ?? [];
  if (published.length > 0)
    notes.push(
      `These ports are not published on the server: ${published.join(', ')}. HTTP apps are served under their hosts.`,
    );
  const all = [...published, ...(keys.take('expose', z.array(text)) ?? [])];
  const inner = all.map((one) =>
    parsePort(
      one
        .split(':')
        .at(-1)
        ?.replace(/\/tcp$/i, ''),
    ),
  );
  const left = all.filter((_, at) => at >= published.length && inner[at] === undefined);
  if (left.length > 0) notes.push(`These exposed ports are left out: ${left.join(', ')}.`);
  const ports = [...new Set(inner.filter((one) => one !== undefined))];

  const udp = all
    .map((entry) => /\b(\d{1,5})(?:-(\d{1,5}))?\/udp$/i.exec(entry))
    .filter((range) => range !== null);
  if (udp.length > 0)
    unconverted.push(
      `The mesh forwards no UDP, so nothing reaches ${udp.map(([range]) => range).join(', ')}.`,
    );
  const isUdp = (port = 0): boolean =>
    !ports.includes(port) &&
    udp.some(([, from, to = from]) => port >= Number(from) && port <= Number(to));
  return { ports, published, isUdp };
}

function healthOf(keys: Keys, withSecrets: (words: string[]) => string[]): object {
  keys.convert('healthcheck.disable', (one) => (one === 'false' ? one : undefined));
  if (isTrue(keys.peek('healthcheck.disable', text))) return {};
  const schema = z.union([text.transform((line) => ['CMD-SHELL', line]), z.array(text)]);
  const [kind, ...words] = keys.peek('healthcheck.test', schema) ?? [];
  if (kind !== 'CMD' && kind !== 'CMD-SHELL') return {};
  keys.take('healthcheck.test', schema);
  const intervalMs = keys.convert('healthcheck.interval', (one) => parseDuration(one) || undefined);
  const failuresMax = keys.convert('healthcheck.retries', (one) => parseCount(one) || undefined);
  const startMs = keys.convert('healthcheck.start_period', parseDuration) ?? 0;
  // Docker never stops a container that starts slowly, so the checks can only extend the limit.
  const limitMs = startMs + Math.max(START_TIMEOUT_MS, (intervalMs ?? 30_000) * (failuresMax ?? 3));
  return defined({
    command: withSecrets(kind === 'CMD' ? words : ['sh', '-c', words.join(' ')]),
    intervalMs,
    failuresMax,
    startTimeoutMs: limitMs > START_TIMEOUT_MS ? Math.min(HOUR_MS, limitMs) : undefined,
  });
}

/** A read-only container can have no other temporary folders than the usual ones. */
function securityOf(keys: Keys): object | undefined {
  const mounted = keys
    .namesIn('volumes')
    .filter((at) => keys.peek(['volumes', at, 'type'], text) === 'tmpfs')
    .map((at) => keys.peek(['volumes', at, 'target'], text) ?? '');
  const temporary = [...mounted, ...(keys.peek('tmpfs', listOf(text)) ?? [])];
  if (!temporary.every((path) => TEMPORARY.test(path))) return undefined;
  return keys.convert('read_only', (one) => (isTrue(one) ? { read_only_fs: true } : undefined));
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
    processes: limit('pids_limit', 'pids', parseCount),
  });
}
