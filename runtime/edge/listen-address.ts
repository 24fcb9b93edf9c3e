import { createServer, isIP, type Server } from 'node:net';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { edgeError } from './errors.ts';

/** The length of the accept queue. */
export const BACKLOG = 4_096;

/** An address on which the edge accepts connections. */
export interface ListenAddress {
  readonly host: string;
  readonly port: number;
  /** A socket that is already listening on the address. It is closed with the edge. */
  readonly fd?: number;
  /** Like `fd`, but as a handle in this process. */
  readonly handle?: object;
}

/**
 * Matches inherited sockets to the edge's loopback address and its additional addresses. Sockets
 * that match no address are served too. If none matches `own`, the first on 127.0.0.1 replaces it,
 * whatever its port.
 */
export function withSockets(
  own: ListenAddress,
  others: readonly ListenAddress[],
  sockets: readonly ListenAddress[],
): readonly ListenAddress[] {
  const given = (wanted: ListenAddress): ListenAddress | undefined =>
    sockets.find(({ host, port }) => host === wanted.host && port === wanted.port);
  const first = given(own) ?? sockets.find(({ host }) => host === own.host) ?? own;
  const additional = others.map((address) => given(address) ?? address);
  const rest = sockets.filter((socket) => socket !== first && !additional.includes(socket));
  return [first, ...additional, ...rest];
}

/**
 * Parses `8443`, `:8443`, `10.0.0.1:8443` or `[::1]:8443`, and returns null for anything else. No
 * host means all addresses.
 */
export function readListenAddress(text: string): ListenAddress | null {
  const [, bracketed, plain, digits = ''] =
    /^(?:\[([^\]]*)\]|([^:]*)(?=:))?:?(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? (plain || '::');
  const port = Number(digits);
  return digits !== '' && port <= 65_535 && isIP(host) !== 0 ? { host, port } : null;
}

export const addressText = ({ host, port }: ListenAddress): string => `${urlHost(host)}:${port}`;

/** Whether listening on `address` includes `other`. `::` includes all IPv6 and IPv4 addresses. */
export const coversAddress = (address: ListenAddress, other: ListenAddress): boolean =>
  address.port === other.port &&
  (address.host === other.host ||
    address.host === '::' ||
    (address.host === '0.0.0.0' && isIP(other.host) === 4));

/** Removes duplicates and addresses that another address covers. */
export const distinctAddresses = (addresses: readonly ListenAddress[]): readonly ListenAddress[] =>
  addresses.filter(
    (one, at) =>
      !addresses.some(
        (other, otherAt) =>
          coversAddress(other, one) && (otherAt < at || !coversAddress(one, other)),
      ),
  );

/** The port that HTTPS redirects point to: 443, or else the first port other than 80. */
export const httpsPortOf = (listen: readonly ListenAddress[]): number | null => {
  const ports = listen.map(({ port }) => port);
  return ports.includes(443) ? 443 : (ports.find((port) => port !== 80) ?? null);
};

/**
 * The public port for plain HTTP, which every port accepts. Prefers 80. Null if there is no public
 * port.
 */
export const httpPortOf = (listen: readonly ListenAddress[]): number | null =>
  (listen.find(({ port }) => port === 80) ?? listen[0])?.port ?? null;

/** Listens and resolves with the port. Rejects with MESH_ERR_EDGE_LISTEN. */
export function listenOn(server: Server, address: ListenAddress): Promise<number> {
  const { host, port, fd, handle } = address;
  return new Promise((resolve, reject) => {
    const failed = (cause: Error): void =>
      reject(
        edgeError('MESH_ERR_EDGE_LISTEN', `Cannot listen on ${addressText(address)}.`, {
          cause,
          details: { host, port, reason: codeOf(cause) },
        }),
      );
    server.once('error', failed);
    // Always pass the backlog, or the queue of an inherited socket would shrink.
    server.listen(handle ?? (fd === undefined ? { host, port } : { fd }), BACKLOG, () => {
      server.off('error', failed);
      const bound = server.address();
      resolve(typeof bound === 'object' && bound ? bound.port : port);
    });
  });
}

/** Rejects with MESH_ERR_EDGE_LISTEN if an edge could not listen on the address now. */
export async function tryAddress(address: ListenAddress): Promise<void> {
  const server = createServer();
  await listenOn(server, address);
  await new Promise((resolve) => void server.close(resolve));
}

/** Puts an IPv6 address in brackets, as a URL requires. */
export const urlHost = (host: string): string => (host.includes(':') ? `[${host}]` : host);
