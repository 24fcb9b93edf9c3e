/** Orders the services of a compose file, and keeps their names reachable for each other. */
import { z } from 'zod';
import { isName } from '../../../machines/kernel/ids.ts';
import { portService } from '../../mesh/services/services.ts';
import { inCapitals } from '../../workload/services.fs.ts';
import type { Project } from '../apps-file.ts';
import { SIDE_PORTS } from '../image-ports.ts';
import { parsePort } from './routes.ts';
import type { Service } from './service.ts';

const text = z.string();
const ADDRESS_NAME = /HOST|UR[LI]|ADDR|SERVER|DSN|ENDPOINT|BROKER|BACKEND|UPSTREAM/i;
/** A host name, with the `//` or `@` before it and the port after it, if any. */
const ADDRESS = /(?<=^|[\s,;=]|(\/\/|@))([\w.-]+)(?::(\d+))?(?=$|[\s,;/?])/g;
/** Beyond this number, a service is linked only to those that it names. */
const SERVICES_MAX = 32;
/** The limits of a manifest. */
const [LINKS_MAX, PORTS_MAX] = [64, 8];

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
  // `hostname` also sets the name that the container sees for itself, which is not converted.
  const others = [keys.take('container_name', text) ?? [], keys.peek('hostname', text) ?? []];
  return [...new Set([name, ...others.flat(), ...aliases])];
}

function* usesOf(service: Service, find: (host: string) => Service | undefined): Generator<Use> {
  const values = new Map([...service.env, ...service.secrets]);
  for (const [variable, value = ''] of [...values, ['', service.commandLine] as const])
    for (const { 1: before, 2: host = '', 3: port, index } of value.matchAll(ADDRESS)) {
      const to = find(host);
      const isAddress = port ?? before ?? (ADDRESS_NAME.test(variable) || undefined);
      if (to === undefined || isAddress === undefined) continue;
      const paired = values.get(variable.replace(/HOST(?:NAME)?/, 'PORT'));
      const usual = before === '//' && value.endsWith('http://', index) ? 80 : undefined;
      const number = parsePort(port ?? paired) ?? usual;
      if (to.isUdp(number) || /udp[46]?:\/\/$/i.test(value.slice(Math.max(0, index - 7), index)))
        service.notes.push(
          `${variable || 'The command'} refers to ${host} over UDP, which does not work here.`,
        );
      else yield { host, to, port: number, ...(variable && { variable }) };
    }
}

/** Sorts each service after its dependencies, as far as cycles allow. */
function sortByNeeds(services: Iterable<Service>, needs: (service: Service) => Iterable<Service>) {
  const [seen, order] = [new Set<Service>(), new Map<Service, number>()];
  const visit = (service: Service): void => {
    if (seen.has(service)) return;
    seen.add(service);
    for (const other of needs(service)) visit(other);
    order.set(service, order.size);
  };
  for (const service of services) visit(service);
  return order;
}

/**
 * Sets `after`, `links` and `ports`. Returns the services that others wait for to finish, and those
 * that others call. `saved` is an earlier draft, whose links apply.
 */
export function connect(services: readonly Service[], saved?: Project) {
  const byName = new Map(services.map((service) => [service.name, service]));
  const names = new Map(services.map((service) => [service, namesOf(service)]));
  const aliased = [...names].flatMap(([to, all]) => all.map((host) => [host, to] as const));
  const byHost = new Map([...aliased, ...byName]);

  const after = new Map(services.map((service) => [service, new Set<Service>()]));
  const once = new Set<Service>();
  const called = new Set<Service>();
  const uses = new Map<Service, Use[]>();

  for (const service of services) {
    const { keys, notes } = service;
    const aliases = (keys.take('links', z.array(text)) ?? []).map((entry) => entry.split(':'));
    const hosts = new Map<string, Service>();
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
      else
        for (const port of [undefined, ...to.ports.filter((other) => other !== to.port)])
          named.push({ host, to, port });
      if (condition === 'service_healthy') called.add(to);
    }

    const mentioned = [...usesOf(service, (host) => hosts.get(host) ?? byHost.get(host))];
    for (const { to, port } of mentioned) {
      // A name of the service itself is often its public URL, which says nothing about its port.
      if (to === service) continue;
      called.add(to);
      if (to.image === undefined || !SIDE_PORTS.includes(port ?? 0)) to.port ??= port;
    }
    uses.set(service, [...mentioned, ...named]);
  }

  const needs = (service: Service) =>
    new Set([...(after.get(service) ?? []), ...(uses.get(service) ?? []).map(({ to }) => to)]);
  // A name in a variable orders two services only if `depends_on` allows that order.
  const order = sortByNeeds(
    sortByNeeds(services, needs).keys(),
    (service) => after.get(service) ?? [],
  );

  const served = services.filter((to) => to.port !== undefined && !once.has(to));
  const others = (served.length > SERVICES_MAX ? [] : [...new Map([...byName, ...byHost])])
    .filter(([, to]) => served.includes(to))
    .slice(0, 2 * LINKS_MAX)
    .map(([host, to]): Use => ({ host, to, port: to.port }));
  for (const [service, all] of uses) {
    const isEarlier = (to: Service) =>
      after.get(service)?.has(to) === true || Number(order.get(to)) < Number(order.get(service));
    service.fields['after'] = [...needs(service)].filter(isEarlier).map(({ app }) => app);
    const own = all.filter(({ to, port }) => to !== service || (service.image && port === to.port));
    link(service, own, others, saved);
  }

  for (const [to, all] of names) if (!once.has(to)) noteUnresolved(to, all, services);
  return { once, called };
}

/** Names each address of `to` that another service cannot use. */
function noteUnresolved(to: Service, hosts: readonly string[], services: readonly Service[]): void {
  const { app, port: main, ports, notes } = to;
  const { images = [], folders = [] } = Object.groupBy(
    services.filter((service) => service !== to),
    ({ image }) => (image === undefined ? 'folders' : 'images'),
  );
  if (folders.length > 0)
    notes.push(
      `Apps that run from a folder cannot resolve ${hosts.join(', ')}. If this app has a port, its address is in $MESH_SERVICE_${inCapitals(app)}.`,
    );
  if (images.length + folders.length === 0 && hosts.length > 1)
    notes.push(`These names do not resolve without a link: ${hosts.join(', ')}.`);

  const reaches = ({ fields }: Service, address: string, port: number | undefined): boolean =>
    [app, portService(app, `p${port}`)].includes(
      (fields['links'] as Record<string, string>)[address] ?? '',
    );
  for (const port of [...new Set([main, ...ports])].slice(0, LINKS_MAX)) {
    const missing = hosts
      .map((host) => `${host}:${port ?? 'PORT'}`)
      .filter((address) => images.some((caller) => !reaches(caller, address, port)));
    if (missing.length === 0) continue;
    const isMain = port === main || to.image === undefined;
    const target = isMain
      ? `"${app}"`
      : `"${portService(app, `p${port}`)}", and to this app's ports: p${port} = ${port}`;
    notes.push(
      `Not every image can reach ${missing.join(', ')}. If one needs to, add to its links: "${missing[0]}" = ${target}`,
    );
  }
}

/** Returns the name of the address that leads to a port of `to`, and adds that port if necessary. */
function addressOf(to: Service, port: number): string | undefined {
  if (port === to.port || to.image === undefined) return to.app;
  const ports = { ...(to.fields['ports'] as object), [`p${port}`]: port };
  const name = portService(to.app, `p${port}`);
  if (Object.keys(ports).length > PORTS_MAX || !isName(name)) return undefined;
  to.fields['ports'] = ports;
  return name;
}

/** `others` are linked too, because a file in the image may name them. */
function link(service: Service, uses: Use[], others: Use[], saved?: Project): void {
  const { image, notes, env, secrets } = service;
  const links = new Map<string, string>();
  const table = saved?.get(service.app);
  const isLinked = ({ host, to, port = to.port }: Use): boolean => {
    const key = `${host}:${port}`;
    const isFull = links.size === LINKS_MAX && !links.has(key);
    if (!/^\w[\w.-]{0,62}$/.test(host)) return false;
    if (!image || !port || isFull || (table && !table.links?.[key])) return false;
    const address = addressOf(to, port);
    if (address !== undefined) links.set(key, address);
    return address !== undefined;
  };
  const mentioned = new Set(uses.filter(({ variable }) => variable).map(({ to }) => to));
  const unlinked = uses.filter((use) => !isLinked(use) && use.to !== service);
  for (const [variable, same] of Map.groupBy(unlinked, (use) => use.variable)) {
    const values = env.has(variable ?? '') ? env : secrets;
    const byHost = new Map(same.map((use) => [use.host, use]));
    const replaced = values
      .get(variable ?? '')
      ?.replaceAll(ADDRESS, (all, before, host, port) =>
        (before ?? port) && byHost.has(host) ? `{address:${byHost.get(host)?.to.app}}` : all,
      );
    if (variable !== undefined) values.set(variable, replaced);
    if (replaced?.includes('{address:')) continue;
    for (const { host, to, port = to.port } of byHost.values())
      if (
        variable !== undefined ||
        ((image !== undefined || host !== to.name) && !mentioned.has(to))
      )
        notes.push(
          port === undefined && image !== undefined
            ? `The port of ${host} is unknown. If this app calls it, add to links: "${host}:PORT" = "${to.app}"`
            : `${variable ?? 'This service'} refers to ${host}, which is not a host name here. Its host and port are in $MESH_SERVICE_${inCapitals(to.app)}.`,
        );
  }
  for (const { host, to, port = to.port } of uses)
    if (port !== to.port && !(image && to.image))
      notes.push(`${host}:${port} now leads to port ${to.port} of ${to.app}.`);
  for (const use of others)
    if (use.to !== service && !links.has(`${use.host}:${use.port}`)) isLinked(use);
  service.fields['links'] = Object.fromEntries(links);
}
