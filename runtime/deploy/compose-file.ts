/**
 * Drafts `apps.toml` from a compose file (https://compose-spec.io). Every key that is not converted
 * is named in a comment.
 */
import { basename } from 'node:path';
import { z } from 'zod';
import { isName } from '../../machines/kernel/ids.ts';
import type { WrittenApp } from './apps-file.ts';
import { composeError } from './compose/keys.ts';
import { connect } from './compose/links.ts';
import { loadCompose } from './compose/load.ts';
import { labelsOf } from './compose/routes.ts';
import { appName, imageName, serviceOf, type Service } from './compose/service.ts';

/** Reverse proxies that read their routes from Docker, and their certificate helpers. */
const PROXY_IMAGE =
  /^(?:traefik|nginx-proxy|caddy-docker-proxy|acme-companion|letsencrypt-nginx-proxy-companion)$/;
/** Settings of such a proxy that can restrict access to every site. */
const PROXY_GUARD =
  /\.http\.middlewares|_HTTP_MIDDLEWARES|htpasswd|vhost\.d|traefik\.(?:ya?ml|toml)/i;

/** SSH, SMTP, LDAP, SQL Server and Kafka. */
const OTHER_PROTOCOLS = [22, 25, 465, 587, 1025, 389, 1433, 9092];

const WORKER_COMMAND = /worker|celery|sidekiq|queue|cron|schedule|consume|sleep|tail -f/;

/** `file` locates `.env` and the other files. Throws MESH_ERR_CLI_PROJECT_INVALID. */
function convert(text: string, file: string, env: NodeJS.ProcessEnv) {
  const compose = loadCompose(text, file, env);
  for (const [app, same] of Map.groupBy(compose.services.keys(), appName))
    if (same.length > 1 || !isName(app))
      throw composeError(file, `${same.join(' and ')} cannot be called "${app}" in the mesh`);
  const labels = new Map([...compose.services.values()].flatMap((keys) => [...labelsOf(keys)]));
  const all = [...compose.services].map(([name, keys]) => serviceOf(compose, name, keys, labels));
  const { proxies = [], services = [] } = Object.groupBy(all, ({ image }) =>
    PROXY_IMAGE.test(imageName(image)) ? 'proxies' : 'services',
  );
  const notes = [
    ...compose.notes,
    ...proxies.map(({ name }) => `The service ${name} is left out: the mesh has its own proxy.`),
  ];
  if (services.some(({ keys }) => keys.namesIn('networks').length > 0))
    notes.push('networks are not converted: every app can connect to every other app.');
  if (services.length === 0 && notes.length > 0)
    throw composeError(file, `no service can be converted. ${notes.join(' ').slice(0, -1)}`);
  const guards = proxies.flatMap(({ name, words, env, mounts }) => {
    const paths = [...Object.keys(mounts.files), ...mounts.volumes.map(({ target }) => target)];
    const found = PROXY_GUARD.exec([...words, ...env.keys(), ...paths].join(' '));
    return found ? [`the configuration of ${name} (${found[0]})`] : [];
  });
  return { services, once: connect(services), notes, guards };
}

/** Converts a compose file to app tables. Throws MESH_ERR_CLI_PROJECT_INVALID. */
export function draftOf(text: string, file: string, env = process.env): readonly WrittenApp[] {
  const { services, once, notes, guards } = convert(text, file, env);
  const shared = dataNames(services);
  const claimed = new Set<string>();
  return services.map((service, index) => {
    const { app, image, port, keys, secrets, fields } = service;
    const hosts = hostsOf(service, guards, claimed);
    const kind = once.has(service) ? runningOnce(service) : serving(service, services);
    const data = dataOf(service, shared.get(service));
    const isReadAgain = file !== '-' && [...secrets.values()].some((one) => one !== undefined);
    const rest = keys.rest();
    const comments = [
      ...(index === 0 ? notes : []),
      ...(image === undefined
        ? [
            `The mesh does not run Dockerfiles: install and build in ${String(fields['source'])} first.`,
          ]
        : []),
      ...service.notes,
      ...[...secrets]
        .filter(([, value]) => value === undefined || !isReadAgain)
        .map(([name]) => `Set the secret: mesh secret set ${app} ${name}`),
      ...(rest.length > 0 ? [`Not converted: ${rest.join(', ')}.`] : []),
    ];
    return {
      app,
      comments: [...new Set(comments)],
      fields: {
        ...fields,
        ...(image !== undefined && { port }),
        ...kind,
        ...data,
        ...hosts,
        secrets: [...secrets.keys()],
        ...(isReadAgain && { secretsFrom: `${basename(file)}#${service.name}` }),
        env: Object.fromEntries(service.env),
      },
    };
  });
}

/** Returns the values of the secrets of each service, as far as the compose file has them. */
export function secretsIn(text: string, file: string) {
  return new Map(convert(text, file, process.env).services.map((one) => [one.name, one.secrets]));
}

function serving(service: Service, all: readonly Service[]): object {
  const { name, app, image, port, routes, keys, words, secrets, fields, notes } = service;
  const isWorker = port === undefined && routes.hosts.length === 0;
  if (isWorker && keys.peek('restart', z.string())?.startsWith('no'))
    notes.push(
      'The mesh restarts an app that exits. If this service runs once, make its command a release, or add a schedule.',
    );
  if (fields['type'] === 'tcp' && secrets.size === 0)
    notes.push('Every program on the server can connect to this service. Give it a password.');
  // An image declares its own port, but may not listen on it when it is used in another way.
  const isShared = all.some((one) => one !== service && one.image === image);
  if (image !== undefined && !(isWorker && (isShared || WORKER_COMMAND.test(words.join(' '))))) {
    if (isWorker && all.length > 1)
      notes.push(
        `The port is unknown. An app that calls ${name} needs the link "${name}:PORT" = "${app}".`,
      );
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
function runningOnce({ image, fields, keys, words, notes }: Service): object {
  if (image !== undefined && fields['entrypoint'] === undefined && words.length > 0)
    notes.push(
      "release does not use the image's ENTRYPOINT. If the command needs it, put it first.",
    );
  keys.take('restart', z.string());
  notes.push(
    words.length > 0
      ? 'This service runs once: its release command runs whenever this app changes.'
      : 'This service runs once, but its command is in the image. Add it: release = ["PROGRAM", "ARGUMENT"]',
  );
  return { type: 'worker', port: undefined, health: undefined, instances: 0, release: words };
}

function hostsOf({ routes, notes }: Service, ofProxy: readonly string[], claimed: Set<string>) {
  const { hosts, keepsPath } = routes;
  const guards = [...routes.guards, ...(hosts.length > 0 ? ofProxy : [])];
  const edge = keepsPath ? { keepPath: true } : undefined;
  if (guards.length > 0) {
    notes.push(
      `No host is published, because the mesh does not apply what may restrict access: ${guards.join(', ')}.`,
      ...(hosts.length > 0
        ? [`To publish the app to everyone: hosts = ${JSON.stringify(hosts)}`]
        : []),
    );
    return { edge };
  }
  const { free = [], taken = [] } = Object.groupBy(hosts, (one) =>
    claimed.has(one) ? 'taken' : 'free',
  );
  if (taken.length > 0) notes.push(`An earlier app already has the host ${taken.join(', ')}.`);
  for (const host of free) claimed.add(host);
  return { hosts: free, edge };
}

function dataOf({ image, mounts, notes }: Service, dataName: string | undefined): object {
  const targets = mounts.volumes.map(({ target }) => target);
  if (image !== undefined) {
    for (const { target, isWritten } of mounts.volumes)
      if (!isWritten) notes.push(`The volume ${target} is no longer read-only.`);
    return { volumes: targets, files: mounts.files };
  }
  for (const target of targets) notes.push(`Move the contents of ${target} to $MESH_DATA_DIR.`);
  for (const [target, source] of Object.entries(mounts.files))
    notes.push(`${source} is not mounted at ${target}. The app gets the files of its source.`);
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
    for (const { image, notes } of all)
      if (image !== undefined)
        notes.push(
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
