/** Orders the services of a compose file, and keeps their names reachable for each other. */
import { z } from 'zod';
import { inCapitals } from '../../workload/services.fs.ts';
import { portIn } from './routes.ts';
import type { Service } from './service.ts';

const text = z.string();
const ADDRESS_NAME = /HOST|UR[LI]|ADDR|SERVER|DSN|ENDPOINT|BROKER|BACKEND|UPSTREAM/i;
/** A host name, with the `//` or `@` before it and the port after it, if any. */
const ADDRESS = /(?<=^|[\s,;=]|(\/\/|@))([\w.-]+)(?::(\d+))?(?=$|[\s,;/?])/g;
/** Beyond this number, a service is linked only to those that it names. */
const LINKS_MAX = 32;

/** One service's use of another's name. */
interface Use {
  readonly host: string;
  readonly to: Service;
  readonly port: number | undefined;
  /** The variable that holds the name, if any. */
  readonly variable?: string;
}

function namesOf({ name, keys }: Service): string[] {
  const aliases = keys
    .namesIn('networks')
    .flatMap((network) => keys.take(['networks', network, 'aliases'], z.array(text)) ?? []);
  return [name, keys.take('container_name', text) ?? [], aliases].flat();
}

function* usesOf(service: Service, byHost: ReadonlyMap<string, Service>): Generator<Use> {
  const values = new Map([...service.env, ...service.secrets]);
  for (const [variable, value = ''] of [...values, ['', service.words.join(' ')] as const])
    for (const [, before, host = '', port] of value.matchAll(ADDRESS)) {
      const to = byHost.get(host);
      const isAddress = port ?? before ?? (ADDRESS_NAME.test(variable) || undefined);
      if (to === undefined || to === service || isAddress === undefined) continue;
      const beside = values.get(variable.replace(/HOST(?:NAME)?/, 'PORT'));
      const usual = value.includes(`http://${host}`) ? 80 : undefined;
      yield { host, to, port: portIn(port ?? beside) ?? usual, ...(variable && { variable }) };
    }
}

/** Sets `after` and `links`, and marks the services that others wait for to finish. */
export function connect(services: readonly Service[]): ReadonlySet<Service> {
  const byName = new Map(services.map((one) => [one.name, one]));
  const byHost = new Map(services.flatMap((one) => namesOf(one).map((name) => [name, one])));
  const after = new Map(services.map((one) => [one, new Set<Service>()]));
  const once = new Set<Service>();
  const uses = new Map<Service, Use[]>();
  for (const service of services) {
    const { keys, notes } = service;
    const aliases = (keys.take('links', z.array(text)) ?? []).map((one) => one.split(':'));
    const hosts = new Map(byHost);
    const named: Use[] = [];
    const listed = [...keys.namesIn('depends_on').map((name) => [name]), ...aliases];
    for (const [name = '', host = name] of listed) {
      const to = byName.get(name);
      keys.take(['depends_on', name, 'required'], text);
      const condition = keys.take(['depends_on', name, 'condition'], text);
      if (to === undefined) {
        notes.push(`The dependency ${name} is not in this draft.`);
        continue;
      }
      after.get(service)?.add(to);
      hosts.set(host, to);
      if (condition === 'service_completed_successfully') once.add(to);
      else named.push({ host, to, port: undefined });
    }
    uses.set(service, [...usesOf(service, hosts), ...named]);
  }
  const waitsFor = (from: Service, to: Service): boolean => {
    const reached = new Set([from]);
    for (const one of reached) for (const next of after.get(one) ?? []) reached.add(next);
    return reached.has(to);
  };
  for (const [service, all] of uses)
    for (const { to, port } of all) {
      to.port ??= port;
      if (after.get(service)?.has(to) === false && !waitsFor(to, service))
        after.get(service)?.add(to);
    }
  for (const [service, all] of uses) {
    service.fields['after'] = [...(after.get(service) ?? [])].map(({ app }) => app);
    const others = services
      .filter((to) => to !== service && to.port !== undefined && !once.has(to))
      .map((to) => ({ host: to.name, to, port: to.port }));
    link(service, all, others);
  }
  return once;
}

/** `others` are linked if their port is free, because a file in the image may name them. */
function link(service: Service, uses: readonly Use[], others: readonly Use[]): void {
  const { image, notes, env, secrets } = service;
  const links = new Map<string, string>();
  const owners = new Map([[service.port, service]]);
  const isLinked = ({ host, to, port = to.port }: Use): boolean => {
    if (image === undefined || port === undefined || (owners.get(port) ?? to) !== to) return false;
    owners.set(port, to);
    links.set(`${host}:${port}`, to.app);
    return true;
  };
  const mentioned = new Set(uses.filter(({ variable }) => variable).map(({ to }) => to));
  for (const use of uses) {
    const { host, to, variable, port = to.port } = use;
    if (port !== to.port) notes.push(`${host}:${port} now leads to port ${to.port} of ${to.app}.`);
    if (isLinked(use)) continue;
    const values = env.has(variable ?? '') ? env : secrets;
    const value = values.get(variable ?? '');
    const replaced = value?.replaceAll(ADDRESS, (whole, before, name, written) =>
      name === host && (before ?? written) !== undefined ? `{address:${to.app}}` : whole,
    );
    if (variable !== undefined && replaced?.includes(`{address:${to.app}}`))
      values.set(variable, replaced);
    else if (variable !== undefined || (image !== undefined && !mentioned.has(to)))
      notes.push(
        port === undefined && image !== undefined
          ? `The port of ${host} is unknown. If this app calls it, add to links: "${host}:PORT" = "${to.app}"`
          : `${variable ?? 'This service'} refers to ${host}, which is not a host name here. Its host and port are in $MESH_SERVICE_${inCapitals(to.app)}.`,
      );
  }
  if (others.length < LINKS_MAX) others.forEach(isLinked);
  service.fields['links'] = Object.fromEntries(links);
}
