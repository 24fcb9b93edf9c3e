/**
 * Reads a service's domains from the settings of Traefik, nginx-proxy and caddy-docker-proxy. If
 * the proxy may have restricted access in a way that is not converted, no domain is published.
 */
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { gateIn, type GateSettings } from '../../../machines/workload/gate.schema.ts';
import { hostClaimSchema } from '../../workload/fabric/arguments.schema.ts';
import { parseHostClaim, formatHostClaim } from '../apps-file.ts';
import type { Keys } from './keys.ts';
import { readMiddlewares, type Labels, type Middlewares } from './middlewares.ts';

export interface Routes {
  /** As in `apps.toml`. */
  readonly hosts: readonly string[];
  /** Whether the app sees the path prefix of its hosts. */
  readonly keepsPath: boolean;
  readonly port: number | undefined;
  /** The settings that may restrict access and that the mesh does not apply. */
  readonly guards: readonly string[];
  readonly gate?: GateSettings | undefined;
}

export const labelsOf = (keys: Keys): Labels =>
  new Map(
    keys
      .namesIn('labels')
      .map((name) => [name, keys.peek(['labels', name], z.string()) ?? ''] as const),
  );

export const parsePort = (text = ''): number | undefined =>
  /^\d+$/.test(text) && Number(text) > 0 && Number(text) < 65_536 ? Number(text) : undefined;

const parseList = (text = ''): string[] => text.split(/[,\s]+/).filter(Boolean);

/** A route is one alternative of a rule. */
type Route = { readonly host?: string; readonly path?: string };
const ROUTES_MAX = 256;
const RULE_CHARACTERS_MAX = 4_096;

/** Parses a Traefik rule. Returns undefined if it has anything but `Host` and `PathPrefix`. */
function parseRule(rule: string): readonly Route[] | undefined {
  if (rule.length > RULE_CHARACTERS_MAX) return undefined;
  const tokens = rule.match(/(?:Host|PathPrefix)\([^()]*\)|&&|\|\||\S/g) ?? [];
  let isKnown = true;
  const term = (): readonly Route[] => {
    const token = tokens.shift() ?? '';
    if (token === '(') {
      const inner = either();
      isKnown &&= tokens.shift() === ')';
      return inner;
    }
    const values = token.match(/(?<=[`"])[^`",\s]+(?=[`"])/g) ?? [];
    isKnown &&= values.length > 0;
    return values.map((one) => (token.startsWith('Host') ? { host: one } : { path: one }));
  };
  const both = (): readonly Route[] => {
    let routes = term();
    while (isKnown && tokens[0] === '&&' && tokens.shift()) {
      const others = term();
      isKnown &&= routes.length * others.length <= ROUTES_MAX;
      routes = routes.flatMap((one) =>
        others.map((other) => {
          isKnown &&= !Object.keys(other).some((key) => key in one);
          return { ...one, ...other };
        }),
      );
    }
    return routes;
  };
  const either = (): readonly Route[] => {
    const routes = [...both()];
    while (isKnown && tokens[0] === '||' && tokens.shift()) routes.push(...both());
    return routes;
  };
  const routes = either();
  return isKnown && tokens.length === 0 && routes.every(({ host }) => host) ? routes : undefined;
}

const PUBLIC_ENTRY_POINT = /^(?:web|web-?secured?|https?)$/i;

/** An app has one gate. Returns undefined if the routers need different ones. */
function commonGate(routers: readonly Middlewares[]): GateSettings | undefined {
  // A router that redirects to HTTPS needs no gate of its own.
  const gates = routers
    .filter(
      ({ gate, others }) =>
        gateIn(gate) || !others.some(([label]) => /\.redirectscheme\./i.test(label)),
    )
    .map(({ gate }) => gate);
  const [first = {}] = gates;
  return gates.every((gate) => isDeepStrictEqual(gate, first)) ? first : undefined;
}

function traefikRoutes(keys: Keys, all: Labels): Routes {
  const labels = labelsOf(keys);
  const take = (name: string) => keys.take(['labels', name], z.string());
  const [hosts, guards]: [string[], string[]] = [[], []];
  const keeps = new Set<boolean>();
  let port: number | undefined;
  if (/^(?:false|f|0)$/i.test(take('traefik.enable') ?? ''))
    return { hosts, guards, port, keepsPath: false };
  take('traefik.docker.network');

  const routers = new Map<string, Middlewares>();
  for (const [name, value] of labels) {
    const [, router] = /^(traefik\.http\.routers\.[^.]+)\.middlewares$/i.exec(name) ?? [];
    if (router === undefined) continue;
    const middlewares = readMiddlewares(value, all);
    routers.set(router.toLowerCase(), middlewares);
    guards.push(...middlewares.guards);
    // The service's own labels are reported one by one, but those of the proxy are not.
    if (middlewares.others.every(([label]) => labels.has(label))) take(name);
  }

  for (const [name, value] of labels) {
    if (/^traefik\.http\.services\.[^.]+\.loadbalancer\.server\.port$/i.test(name))
      port ??= keys.convert(['labels', name], parsePort);
    const [, router = '', key = ''] =
      /^(traefik\.http\.routers\.[^.]+)\.(.*)/.exec(name.toLowerCase()) ?? [];
    // The mesh requests certificates by itself.
    if (/^tls(?:\.certresolver)?$/.test(key)) take(name);
    else if (/^tls\.options$|^middlewares./.test(key) || value.endsWith('@internal'))
      guards.push(name);
    else if (key === 'entrypoints') {
      if (!parseList(take(name)).every((one) => PUBLIC_ENTRY_POINT.test(one))) guards.push(name);
    } else if (key === 'rule') {
      const routes = keys.convert(['labels', name], parseRule);
      if (routes === undefined) guards.push(name);
      const middlewares = routers.get(router) ?? readMiddlewares('', all);
      routers.set(router, middlewares);
      const stripped = middlewares.others.filter(([label]) =>
        /\.stripprefix\.prefixes$/i.test(label),
      );
      for (const { host = '', path = '/' } of routes ?? []) {
        hosts.push(host + path);
        const [strip] = stripped.find(([, prefixes]) => parseList(prefixes).includes(path)) ?? [];
        if (strip !== undefined) take(strip);
        if (path !== '/') keeps.add(strip === undefined);
      }
    }
  }
  if (keeps.size > 1) guards.push('a stripprefix middleware for only some paths');

  const gate = commonGate([...routers.values()]);
  if (gate === undefined) guards.push('different passwords or addresses for its routers');
  else for (const { converted } of routers.values()) converted.forEach(take);
  return { hosts, guards, port, keepsPath: keeps.has(true), gate: gateIn(gate) };
}

function nginxProxyRoutes(env: ReadonlyMap<string, string | null>): Routes {
  const path = env.get('VIRTUAL_PATH') ?? '/';
  const hosts = parseList(env.get('VIRTUAL_HOST') ?? '').map((host) => host + path);
  return {
    hosts,
    keepsPath: path !== '/' && env.get('VIRTUAL_DEST') !== '/',
    port: parsePort(env.get('VIRTUAL_PORT') ?? ''),
    guards: env.get('NETWORK_ACCESS') === 'internal' ? ['NETWORK_ACCESS'] : [],
  };
}

function caddyRoutes(keys: Keys): Routes {
  const [hosts, guards]: [string[], string[]] = [[], []];
  let port: number | undefined;
  for (const [name, value] of labelsOf(keys)) {
    const upstream = /^\{\{ *upstreams(?: +(\d+))? *\}\}$/.exec(value);
    if (/^caddy(?:_\d+)?$/.test(name))
      hosts.push(...parseList(value).map((host) => host.replace(/^https?:\/\//, '')));
    else if (/^caddy(?:_\d+)?\.reverse_proxy$/.test(name) && upstream) {
      port ??= parsePort(upstream[1]);
      if (port !== parsePort(upstream[1])) continue;
    } else if (/^caddy(?:_\d+)?\./.test(name)) guards.push(name);
    else continue;
    keys.take(['labels', name], z.string());
  }
  return { hosts, guards, port, keepsPath: true };
}

/** `invalid` lists the hosts that the mesh cannot route, or whose path is hidden. */
export function routesOf(
  keys: Keys,
  env: ReadonlyMap<string, string | null>,
  allLabels: Labels,
): Routes & { readonly invalid: readonly string[] } {
  const all = [traefikRoutes(keys, allLabels), nginxProxyRoutes(env), caddyRoutes(keys)];
  const { valid = [], invalid = [] } = Object.groupBy(
    all.flatMap(({ hosts }) => hosts),
    (host) =>
      !host.includes('\0') && hostClaimSchema.safeParse(parseHostClaim(host)).success
        ? 'valid'
        : 'invalid',
  );
  return {
    hosts: [...new Set(valid.map(parseHostClaim).map(formatHostClaim))],
    invalid,
    keepsPath: all.some(
      ({ hosts, keepsPath }) => keepsPath && hosts.some((one) => /\/./.test(one)),
    ),
    port: all.find(({ port }) => port !== undefined)?.port,
    guards: all.flatMap(({ guards }) => guards),
    gate: all.find(({ gate }) => gate)?.gate,
  };
}
