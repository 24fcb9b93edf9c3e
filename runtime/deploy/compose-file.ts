/**
 * Drafts `apps.toml` from a compose file (https://compose-spec.io). Every key that is not converted
 * is named: under `unconverted` if that changes data or access, and otherwise in a comment.
 */
import { basename } from 'node:path';
import { z } from 'zod';
import { isName } from '../../machines/kernel/ids.ts';
import { secretCommand, type Project, type WrittenApp } from './apps-file.ts';
import { composeError } from './compose/keys.ts';
import { connect } from './compose/links.ts';
import { loadCompose } from './compose/load.ts';
import { labelsOf } from './compose/routes.ts';
import { addSecretFiles, reportPackedSecrets } from './compose/secret-files.ts';
import { appName, imageName, serviceOf, type Service } from './compose/service.ts';
import { reportRest } from './compose/unconverted.ts';
import { looksSecret } from './compose/variables.ts';
import { escapeVariables } from './project-values.ts';

type Env = NodeJS.ProcessEnv;

/** Reverse proxies that read their routes from Docker, and their certificate helpers. */
const PROXY_IMAGE =
  /^(?:traefik|nginx-proxy|caddy-docker-proxy|acme-companion|letsencrypt-nginx-proxy-companion)$/;
/** Settings of such a proxy that can restrict access to every site. */
const PROXY_GUARD =
  /[._]http[._](?:middlewares|tls[._]options)|htpasswd|vhost\.d|traefik\.(?:ya?ml|toml)/i;
/** With this setting, Traefik ignores the labels of a service unless they enable it. */
const OPT_IN = /exposedbydefault[= ](?:false|f|0)\b/i;
/** A web port that is published on one address, such as that of a VPN. */
const ON_ONE_ADDRESS =
  /^(?!0\.0\.0\.0:|\[::\]:|:::)(?:\d+\.[\d.]+|\[.+\]|[\da-f]*:[\da-f:]+):(?:\d*:)?(?:80|443)(?:\/tcp)?$/;

/** LDAP, SQL Server and Kafka. */
const OTHER_PROTOCOLS = [389, 1433, 9092];

/** Options such as `--workers 4` do not count. */
const WORKER =
  /(?<!-[a-z]{0,9})(?:worker|celery|sidekiq|queue|cron|schedule|consume)|-worker\b(?!-)|sleep (?:inf|\d+$)|tail -f/;
const SERVER = /\b(?:serve|server|runserver|start|[a-z]{2,5}corn|puma|nginx|httpd)\b/;

/**
 * `file` locates `.env` and the other files. `name` replaces the name of the project, and is empty
 * for none. Throws MESH_ERR_CLI_PROJECT_INVALID.
 */
function convert(text: string, file: string, env: Env, name?: string, saved?: Project) {
  const compose = loadCompose(text, file, env);
  const project = name ?? appName(compose.name);
  const appOf = (service: string) =>
    [...new Set([project, appName(service)])].filter(Boolean).join('-');
  for (const [app, same] of Map.groupBy(compose.services.keys(), appOf))
    if (same.length > 1 || !isName(app))
      throw composeError(file, `${same.join(' and ')} cannot be called "${app}" in the mesh`);
  // Traefik rejects a middleware that has two definitions, and an empty one is not converted.
  const labels = new Map<string, string>();
  for (const [label, value] of [...compose.services.values()].flatMap((keys) => [
    ...labelsOf(keys),
  ]))
    labels.set(label, (labels.get(label) ?? value) === value ? value : '');
  const all = [...compose.services].map(([one, keys]) =>
    serviceOf(compose, one, appOf(one), keys, labels),
  );
  const { proxies = [], services = [] } = Object.groupBy(all, ({ image }) =>
    PROXY_IMAGE.test(imageName(image)) ? 'proxies' : 'services',
  );
  const notes = [
    ...compose.notes,
    ...proxies.map(({ name }) => `The service ${name} is left out: the mesh has its own proxy.`),
  ];
  if (services.some(({ keys }) => keys.namesIn('networks').length > 0))
    notes.push('networks are not converted: every app can connect to every other app.');
  if (services.length > 1)
    notes.push('A Compose address works in an app only if it is in its links, even its own name.');
  if (services.length === 0 && notes.length > 0)
    throw composeError(file, `no service can be converted. ${notes.join(' ').slice(0, -1)}`);
  const guards = (service: Service) => proxies.flatMap((proxy) => guardsOf(proxy, service));
  const projectFromFolder = compose.isNamedByFolder ? compose.name : undefined;
  const connections = connect(services, saved);
  // This comes last, so that no address is replaced in a file.
  const secretFiles = new Map(services.map((one) => [one, addSecretFiles(compose, one)]));
  return {
    compose,
    project,
    projectFromFolder,
    services,
    ...connections,
    secretFiles,
    notes,
    guards,
  };
}

/** The settings of a proxy that may keep clients away from a service. */
function guardsOf(proxy: Service, { keys }: Service): string[] {
  const { name, commandLine, mounts, published } = proxy;
  const env = new Map([...proxy.env, ...proxy.secrets]);
  const mounted = [...mounts.volumes, ...mounts.secrets].map(({ target }) => target);
  const settings = [commandLine, ...env.keys(), ...Object.keys(mounts.files), ...mounted].join(' ');
  const values = [commandLine, ...[...env].flat()].join(' ');
  const found =
    PROXY_GUARD.exec(settings)?.[0] ??
    published.find((port) => ON_ONE_ADDRESS.test(port)) ??
    (labelsOf(keys).has('traefik.enable') ? undefined : OPT_IN.exec(values)?.[0]);
  return found === undefined ? [] : [`the configuration of ${name} (${found})`];
}

/** Converts a compose file to app tables. `isScoped` adds the project. Throws MESH_ERR_CLI_PROJECT_INVALID. */
export function draftProject(text: string, file: string, env = process.env, isScoped = false) {
  const converted = convert(text, file, env, isScoped ? undefined : '');
  const { compose, project, projectFromFolder, services, once, called, notes, guards } = converted;
  const webs = new Set(
    Map.groupBy(services, ({ image }) => image)
      .values()
      .map(findWebService),
  );
  const shared = dataNames(services);
  const claimed = new Set<string>();
  return services.map((service, index): WrittenApp => {
    const { app, image, port, keys, secrets, fields } = service;
    const hosts = hostsOf(service, guards(service), claimed);
    const kind = once.has(service)
      ? runOnceFields(service)
      : {
          ...servingFields(service, called.has(service) || webs.has(service)),
          ...exitingFields(service),
        };
    const data = dataOf(service, shared.get(service));
    const hasSecretsFromFile =
      file !== '-' && [...secrets.values()].some((one) => one !== undefined);
    const secretFiles = converted.secretFiles.get(service) ?? [];
    reportPackedSecrets(compose, service);
    reportRest(keys, image === undefined ? 'folder' : 'image', service);
    const unconverted = [...(index === 0 ? compose.unconverted : []), ...service.unconverted];
    const comments = [
      ...(index === 0 ? notes : []),
      ...(image === undefined
        ? [
            `The mesh does not run Dockerfiles: install and build in ${String(fields['source'])} first.`,
          ]
        : []),
      ...service.notes,
      ...[...secrets]
        .filter(([, value]) => value === undefined || !hasSecretsFromFile)
        .map(([name]) => `Set the secret: ${secretCommand(app, name, secretFiles)}`),
    ];
    return {
      app,
      comments: [...new Set(comments)],
      fields: {
        ...(unconverted.length > 0 && { unconverted: [...new Set(unconverted)] }),
        ...(project && { project, formerName: appName(service.name) }),
        ...(project && projectFromFolder && { projectFromFolder }),
        ...fields,
        ...(image !== undefined && { port }),
        ...kind,
        ...data,
        ...hosts,
        secrets: [...secrets.keys()],
        ...(secretFiles.length > 0 && { secretFiles }),
        ...(hasSecretsFromFile && { secretsFrom: `${basename(file)}#${service.name}` }),
        env: escapeVariables(Object.fromEntries(service.env)),
      },
    };
  });
}

/**
 * Returns the values of the secrets of each service, as far as the compose file has them. Their
 * addresses match `saved`, the draft of the project `name`.
 */
export function secretsIn(text: string, file: string, saved?: Project, name = '') {
  const { services } = convert(text, file, process.env, name, saved);
  return new Map(services.map((one) => [one.name, one.secrets]));
}

const isPortless = ({ port, ports, routes }: Service): boolean =>
  port === undefined && ports.length + routes.hosts.length === 0;

/** Among the services of one image, returns the one that most likely listens on the image's port. */
function findWebService(same: readonly Service[]): Service | undefined {
  const nameOf = ({ name }: Service) => (same.length > 1 ? name.replaceAll('-', ' ') : '');
  const likely = same
    .filter((one) => !WORKER.test(`${nameOf(one)} ${one.commandLine}`.trimEnd()))
    .toSorted((one, other) => Number(mayExit(one)) - Number(mayExit(other)));
  const serves = (one: Service) => !isPortless(one) || SERVER.test(one.commandLine);
  return likely.find(serves) ?? likely.find(({ words }) => words.length === 0) ?? likely[0];
}

const mayExit = ({ keys }: Service): boolean => keys.peek('restart', z.string()) === 'no';

/** Servers and setup commands both have `restart: "no"`. Only running one shows which it is. */
function exitingFields(service: Service): object {
  if (!mayExit(service) || Number(service.fields['instances']) > 1) return {};
  service.keys.take('restart', z.string());
  return { mayExit: true };
}

/** `isWeb` is false if the service probably does not listen on the port of its image. */
function servingFields(service: Service, isWeb: boolean): object {
  const { image, port, secrets, fields, notes } = service;
  const isWorker = isPortless(service);
  const hasPassword = [...secrets].some(([name, value = '?']) => looksSecret(name, value));
  if (fields['type'] === 'tcp' && !hasPassword)
    notes.push('Every program on the server can connect to this service. Give it a password.');
  if (image !== undefined && (!isWorker || isWeb)) {
    if (port === undefined) notes.push("The port is the one in the image's EXPOSE.");
    return OTHER_PROTOCOLS.includes(port ?? 0) ? { type: 'tcp' } : {};
  }
  notes.push(
    isWorker
      ? 'This service had no port. If it serves HTTP, remove its type.'
      : `The app must listen on $PORT, or declare its port with port = ${port ?? 'NUMBER'}.`,
  );
  return isWorker ? { type: 'worker' } : {};
}

/** An app without instances runs only its release command, before the apps that come after it. */
function runOnceFields({ image, keys, words, notes, unconverted }: Service): object {
  keys.take('restart', z.string());
  const worker = { type: 'worker', port: undefined, health: undefined, instances: 0 };
  if (image !== undefined) {
    notes.push('This service runs once whenever its image or command changes.');
    return { once: true, ...worker };
  }
  if (words.length > 0)
    notes.push('This service runs once: its release command runs whenever this app changes.');
  else
    unconverted.push(
      'This service runs once, but its command is in the image. Add it: release = ["PROGRAM", "ARGUMENT"].',
    );
  return { ...worker, release: words };
}

function hostsOf(
  { routes, notes, unconverted }: Service,
  proxyGuards: readonly string[],
  claimed: Set<string>,
) {
  const { hosts, keepsPath, gate } = routes;
  const guards = [...routes.guards, ...(hosts.length > 0 ? proxyGuards : [])];
  const edge = keepsPath ? { ...gate, keepPath: true } : gate;
  if (guards.length > 0) {
    unconverted.push(
      `No host is published, because the mesh does not apply what may restrict access: ${guards.join(', ')}.`,
    );
    if (hosts.length > 0)
      notes.push(
        `To publish the app ${gate ? 'without that' : 'to everyone'}: hosts = ${JSON.stringify(hosts)}`,
      );
    return { edge };
  }
  const { free = [], taken = [] } = Object.groupBy(hosts, (one) =>
    claimed.has(one) ? 'taken' : 'free',
  );
  if (taken.length > 0)
    unconverted.push(`An earlier app already has the host ${taken.join(', ')}.`);
  for (const host of free) claimed.add(host);
  return { hosts: free, edge };
}

function dataOf(service: Service, dataName: string | undefined): object {
  const { image, mounts, fields, notes, unconverted } = service;
  const targets = mounts.volumes.map(({ target }) => target);
  if (image !== undefined) {
    for (const { target, isWritten } of mounts.volumes)
      if (!isWritten) unconverted.push(`The volume ${target} is no longer read-only.`);
    return { volumes: targets, files: mounts.files };
  }
  for (const target of targets)
    unconverted.push(`The app must keep the files of ${target} in $MESH_DATA_DIR.`);
  const isWithin = (path: string, folder: string) => `${path}/`.startsWith(`${folder}/`);
  const build = String(fields['source']);
  for (const [target, source] of Object.entries(mounts.files))
    (isWithin(source, build) || isWithin(build, source) ? notes : unconverted).push(
      `${source} is not mounted at ${target}. The app gets the files of its source.`,
    );
  return { data: targets.length > 0 || undefined, dataName };
}

/**
 * Maps services to data names. Services connected by a writable volume, even indirectly, share the
 * first service's data.
 */
function dataNames(services: readonly Service[]): ReadonlyMap<Service, string> {
  const mounts = services.flatMap((service) =>
    service.mounts.volumes.map((one) => ({ ...one, service })),
  );
  const names = new Map<Service, string>();
  for (const [source, same] of Map.groupBy(mounts, (one) => one.source)) {
    const all = [...new Set(same.map(({ service }) => service))];
    if (source === undefined || all.length < 2 || !same.some((one) => one.isWritten)) continue;
    for (const { image, unconverted } of all)
      if (image !== undefined)
        unconverted.push(
          `${all.map(({ name }) => name).join(', ')} no longer share ${source}: an image cannot share a volume.`,
        );
    const users = all.filter(({ image }) => image === undefined);
    if (users.length < 2) continue;
    const joined = new Set(users.map((user) => names.get(user) ?? user.app));
    const [first = ''] = joined;
    for (const [user, name] of names) if (joined.has(name)) users.push(user);
    for (const user of users) names.set(user, first);
  }
  return names;
}
