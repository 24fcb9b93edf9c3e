/**
 * Builds the routes that keep the loopback interfaces of an image and of the server apart, as input
 * for `ip -batch` in the instance's network namespace. The image has no right to change them.
 */
import type { Address } from '../../../actors/workload/ports/process.ts';

/**
 * The source address of connections into an image. Images that trust a reverse proxy on Docker's
 * bridge trust 172.16.0.0/12. Docker's own networks start at 172.17.0.0, so none is shadowed.
 */
const SOURCE_ADDRESSES = { '127.0.0.1': '172.16.255.1', '::1': 'fd00:ac10:ff::1' } as const;
const TABLE = 100;

/**
 * A relay forwards a connection with a socket of its own inside the namespace, so it would come from
 * the loopback address, which many programs trust. These rules choose another source address for
 * the relay's user and the forwarded ports. The destination remains the loopback address.
 */
export function inwardRoutes(
  host: Address['host'],
  ports: readonly number[],
  user: number,
): string[] {
  const from = SOURCE_ADDRESSES[host];
  return [
    // For IPv4 a route is enough, so the image does not count the address among its own.
    host === '::1' ? `address add ${from} dev lo nodad` : `route add local ${from} dev lo`,
    `route add local ${host} dev lo src ${from} table ${TABLE}`,
    ...[...new Set(ports)].map(
      (port) =>
        `rule add priority 0 to ${host} uidrange ${user}-${user} ipproto 6 dport ${port} table ${TABLE}`,
    ),
    // Rules of one priority apply in the order of their creation, so move the kernel's rule for
    // local addresses to the end. The temporary rule keeps existing connections working.
    'rule add priority 1 table local',
    'rule delete priority 0 table local',
    'rule add priority 0 table local',
    'rule delete priority 1',
  ];
}

/**
 * A socket that is bound to `device` sends packets for the loopback address through it, and pasta
 * would pass them to the server's loopback interface. With these routes they stay in the namespace.
 */
export const outwardRoutes = (device: string, hasIpv6: boolean): string[] => [
  `route add local 127.0.0.0/8 dev ${device} metric 1`,
  ...(hasIpv6 ? [`route add local ::1 dev ${device} metric 1`] : []),
];
