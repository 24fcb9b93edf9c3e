/** Prints an app's address after a deployment, and warns if clients cannot reach it. */
import { lookup } from 'node:dns/promises';
import { existsSync } from 'node:fs';
import { BlockList, isIPv6 } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { claimText, type HostClaim, type Plan } from '../../../machines/workload/plan.ts';
import type { MeshControl } from '../../mesh/control/mesh-control.ts';
import { systemClock } from '../../system/clock.system.ts';
import { homePaths } from '../../system/home.ts';
import { appAddress } from '../../workload/app-address.ts';
import type { AppStatus, MeshAddresses } from '../../workload/mesh-status.ts';
import type { Output } from '../../library/commands/output/output.ts';

/** Limits the delay caused by an unresponsive DNS server. */
const LOOKUP_MS = 2_000;

type AppAddresses = Pick<
  AppStatus,
  'app' | 'plan' | 'endpoints' | 'certificates' | 'serviceAddress'
>;

/** Prints the address of `app`, and anything that prevents remote clients from reaching it. */
export async function noteAddress(
  { out, home }: { readonly out: Output; readonly home: string },
  control: Pick<MeshControl, 'info' | 'status'>,
  app: string,
): Promise<void> {
  const [info, status] = await Promise.all([control.info(), control.status(app)]);
  for (const line of addressLines(info, status)) out.note(line);
  const host = publicHost(status.plan);
  // Skip the DNS check in a multi-server mesh, where a name may point to any of the servers.
  if (host !== undefined && info.httpPort !== undefined && !existsSync(homePaths(home).server)) {
    const warning = await dnsWarning(host);
    if (warning !== undefined) out.note(warning);
  }
}

/** Returns the lines that need no DNS lookup. */
export function addressLines(
  info: MeshAddresses,
  status: AppAddresses,
  isOverSsh = process.env['SSH_CONNECTION'] !== undefined,
): string[] {
  const address = addressIn(info, status);
  const { app, plan, certificates = [] } = status;
  const host = publicHost(plan);
  if (address === undefined) return [];
  if (host !== undefined && info.httpPort === undefined)
    return [
      `On this server it answers at ${localAddress(info, app)}`,
      `The mesh listens on localhost only. To make ${host} reachable, forward its requests from a local web server, ` +
        'or start the mesh with `--listen :80 --listen :443 --email YOU@EXAMPLE.COM`.',
    ];
  const others = otherHosts(plan);
  const missing = certificates.find(
    (one) => one.host === host && one.validUntil === null && one.problem !== null,
  );
  const isLocal = (plan.hosts ?? []).length === 0 && address.startsWith('http');
  return [
    `It answers at ${address}`,
    ...(others.length > 0 ? [`Also at ${others.join(', ')}`] : []),
    ...(missing === undefined
      ? []
      : [
          `It has no HTTPS certificate yet: ${missing.problem ?? ''}. See mesh status ${app}`,
          `To serve it over plain HTTP instead, write its host as http://${missing.host}`,
        ]),
    ...(isLocal && isOverSsh
      ? [
          `That address works only on ${hostname()}. For remote access, give the app a domain: mesh run ${app} ${plan.digest.slice(0, 12)} --host shop.example.com`,
        ]
      : []),
  ];
}

const localAddress = ({ edgeUrl }: MeshAddresses, app: string): string =>
  `http://${app}.localhost:${new URL(edgeUrl).port}/`;

/** Returns the app's first host that is neither a wildcard nor a localhost name. */
const publicHost = ({ hosts = [] }: Pick<Plan, 'hosts'>): string | undefined =>
  hosts.find(({ host }) => !host.startsWith('*') && !/(?:^|\.)localhost$/.test(host))?.host;

/** Returns the app's hosts other than the one in its main address. */
export const otherHosts = ({ hosts = [] }: Pick<Plan, 'hosts'>): string[] => {
  const first = hosts.find(({ host, port }) => !host.startsWith('*') && port === undefined);
  return hosts.filter((claim) => claim !== first).map(formatClaim);
};

/** Formats a host as `shop.example.com`, or `shop.example.com/api` if it has a path. */
export const formatClaim = (claim: HostClaim): string =>
  claimText(claim) + (claim.port === undefined ? '' : ` (${claim.port})`);

/** Returns the app's main address, or undefined if the app does not listen on a port. */
export function addressIn(info: MeshAddresses, status: AppAddresses): string | undefined {
  const { protocol, host } = new URL(status.endpoints[0]?.url ?? 'worker:');
  if (protocol === 'tcp:') return status.serviceAddress ?? host;
  if (protocol === 'worker:') return undefined;
  const { url, isOrdered } = appAddress(info, status);
  return isOrdered ? `${url} once it has its certificate: see mesh status ${status.app}` : url;
}

/**
 * Returns a warning if the name does not resolve or points elsewhere, or undefined if it may be
 * correct.
 */
async function dnsWarning(host: string): Promise<string | undefined> {
  try {
    const found = (await withTimeout(systemClock, LOOKUP_MS, lookup(host, { all: true }))) ?? [];
    const own = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
    return nameWarning(
      host,
      found.map(({ address }) => address),
      own.map(({ address }) => address),
    );
  } catch (error) {
    if (codeOf(error) !== 'ENOTFOUND') return undefined;
    return `${host} does not resolve yet. Add a DNS record (A or AAAA) that points to this server.`;
  }
}

/**
 * A server without a public address is behind NAT or a proxy, so a name that points to another
 * public address proves nothing.
 */
export function nameWarning(
  host: string,
  found: readonly string[],
  own: readonly string[],
): string | undefined {
  const [first] = found;
  const ownPublic = own.filter((address) => !isPrivate(address));
  if (first === undefined || found.some((address) => own.includes(address))) return undefined;
  if (ownPublic.length === 0 && !isPrivate(first)) return undefined;
  return (
    `${host} points to ${first}, but this server has ${ownPublic[0] ?? own.find((address) => !isLoopback(address)) ?? 'another address'}. ` +
    'Correct the DNS record, unless a proxy at that address forwards the requests.'
  );
}

const isLoopback = (address: string): boolean => /^127\.|^::1$/.test(address);

/** RFC 1918, RFC 4193, RFC 6598, link-local and loopback addresses. */
const PRIVATE = new BlockList();
for (const [net, bits] of [
  ['10.0.0.0', 8],
  ['100.64.0.0', 10],
  ['127.0.0.0', 8],
  ['169.254.0.0', 16],
  ['172.16.0.0', 12],
  ['192.168.0.0', 16],
] as const)
  PRIVATE.addSubnet(net, bits);
PRIVATE.addAddress('::1', 'ipv6');
PRIVATE.addSubnet('fc00::', 7, 'ipv6');
PRIVATE.addSubnet('fe80::', 10, 'ipv6');

const isPrivate = (address: string): boolean =>
  PRIVATE.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');
