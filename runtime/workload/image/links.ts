/**
 * Gives each host name in an image's links its own address. The relay listens on 127.0.0.1, so
 * NAT rules in the instance's network namespace lead from that address to a port of the relay.
 */
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import type { InstanceImage } from '../../../machines/workload/confinement.ts';
import { imageError } from '../../../machines/workload/image-errors.ts';
import { linkPort } from '../../../machines/workload/image.schema.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { execute } from '../../system/execute.ts';
import { systemProgram } from './support.ts';

/** Next to the source address of incoming connections; see routes.ts. */
const NETWORK = '172.16.254';
/** The relay's ports for links start above the kernel's range for outgoing connections. */
const FIRST_PORT = 61_400;
const TRIAL_TIMEOUT_MS = 10_000;

/** Makes the addresses of links local. Connections to them come from the loopback address. */
export const LINK_ROUTE = `route add local ${NETWORK}.0/24 dev lo src 127.0.0.1`;

export const natProgram = (): string => systemProgram('iptables-restore') ?? 'iptables-restore';

const hostOf = (link: string): string => link.slice(0, link.indexOf(':'));
const rule = (match: string, port: number): string =>
  `-A OUTPUT -p tcp -d ${match} -j DNAT --to-destination 127.0.0.1:${port}`;
/** The last rule leads to a closed port, so that a port without a link is refused. */
const table = (rules: readonly string[]): string =>
  ['*nat', ...rules, rule(`${NETWORK}.0/24`, 1), 'COMMIT\n'].join('\n');

let hasNat = false;

/** A failure is not cached, because iptables may be installed at any time. */
async function canTranslate(): Promise<boolean> {
  if (hasNat || systemProgram('iptables-restore') === null) return hasNat;
  const args = ['--map-root-user', '--net', natProgram()];
  const trial = execute('unshare', args, { timeout: TRIAL_TIMEOUT_MS });
  trial.child.stdin?.on('error', () => undefined).end(table([]));
  return (hasNat = await trial.then(Boolean, () => false));
}

/**
 * Without NAT, all names share 127.0.0.1, where only the port tells links apart. Rejects with
 * MESH_ERR_IMAGE_UNSUPPORTED if that is not enough.
 */
export async function resolveLinks(
  app: string,
  { image, port, ports = {} }: SporeManifest,
  portOf: (service: string) => Promise<number>,
): Promise<Pick<InstanceImage, 'links' | 'hosts'>> {
  const all = Object.entries(image?.links ?? {});
  const served = new Map(Object.entries(ports).map(([name, one]) => [one, `${app}-${name}`]));
  if (port !== undefined) served.set(port, app);
  const isOwn = ([link, to]: [string, string]): boolean => served.get(linkPort(link)) === to;
  const hosts = new Map(all.filter(isOwn).map(([link]) => [hostOf(link), '127.0.0.1']));
  const owners = new Map(served);
  const links: Record<string, number> = {};
  for (const [link, to] of all.filter((one) => !isOwn(one))) {
    const host = hostOf(link);
    const isLocal = /^(?:localhost|127\.[\d.]+)$/.test(host) || hosts.get(host) === '127.0.0.1';
    if (isLocal || !(await canTranslate())) {
      const owner = owners.get(linkPort(link)) ?? to;
      owners.set(linkPort(link), to);
      if (owner !== to)
        throw imageError(
          'MESH_ERR_IMAGE_UNSUPPORTED',
          `The link ${link} of ${app} shares 127.0.0.1 with ${owner}, which has the same port.`,
          { hint: 'Use a host name other than localhost, and install iptables on the server.' },
        );
      hosts.set(host, '127.0.0.1');
    } else if (!hosts.has(host)) hosts.set(host, `${NETWORK}.${hosts.size + 1}`);
    links[link] = await portOf(to);
  }
  return { links, hosts: Object.fromEntries(hosts) };
}

/**
 * `outward` lists the server's ports that the instance can reach, as INNER:OUTER: its links
 * and the addresses of apps. `nat` is input for iptables-restore, if any is needed.
 */
export function outwardOf({ env, network }: ProcessSpec, { links, hosts = {} }: InstanceImage) {
  const ports = new Map(
    Object.entries(env)
      .filter(([name]) => name.startsWith('MESH_SERVICE_'))
      .map(([, address]) => [linkPort(address), linkPort(address)]),
  );
  const rules: string[] = [];
  for (const [link, port] of Object.entries(links)) {
    const [address = '', inner] = [hosts[hostOf(link)], FIRST_PORT + rules.length];
    const isOwn = address.startsWith(NETWORK);
    ports.set(isOwn ? inner : linkPort(link), port);
    if (isOwn) rules.push(rule(`${address} --dport ${linkPort(link)}`, inner));
  }
  for (const [, own] of network?.inward ?? []) ports.delete(own);
  const outward = [...ports].map((pair) => pair.join(':'));
  return { outward, ...(rules.length > 0 && { nat: table(rules) }) };
}
