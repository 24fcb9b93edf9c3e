import { once } from 'node:events';
import type { RequestListener } from 'node:http';
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls';
import type { EdgeOptions } from '../../../runtime/edge/edge.ts';
import type { AppSettings } from '../../../runtime/edge/routing-table.ts';
import { Certificates } from '../../../runtime/edge/tls/certificates.ts';
import { certifiedKey, type CertifiedKey } from '../../../runtime/edge/tls/certified-key.ts';
import { theAuthority, type Issued } from './edge-certificates.ts';
import { RawClient, startEdgeFor } from './edge-world.ts';

const echoPath: RequestListener = (request, response) => {
  response.end(`${String(request.headers['x-forwarded-proto'])} ${request.url ?? ''}`);
};

export const checked = ({ cert, key }: Issued, nowMs = Date.now()) =>
  certifiedKey(cert, key, { where: 'of a spec', nowMs });

/** Of every such edge. */
let own: readonly [CertifiedKey, CertifiedKey] | undefined;

/** An edge whose app has claimed `a.test`, with an address for others than this machine. */
export async function startPublic(
  options: Partial<EdgeOptions> = {},
  listener: RequestListener = echoPath,
  settings: AppSettings = {},
) {
  const authority = theAuthority();
  const certificates = new Certificates();
  const issue = (names: string): Issued => {
    const { cert, key } = authority.issue(names);
    return { cert: cert + authority.intermediate, key };
  };
  own ??= [checked(issue('DNS:a.test')), checked(issue('DNS:*.b.test'))];
  certificates.use('a', own[0]);
  certificates.use('b', own[1]);
  const hosts = [{ host: 'a.test', path: '/' }];
  const all = { listen: [{ host: '127.0.0.1', port: 0 }], certificates, ...options };
  const world = await startEdgeFor(listener, {}, { hosts, ...settings }, all);
  const [port = 0] = world.ports;
  return {
    edge: world.edge,
    routes: world.routes,
    upstream: world.upstream,
    http: (serve: RequestListener) => world.http(serve),
    port,
    /** On this machine only, without TLS. */
    localPort: world.port,
    root: authority.root,
    certificates,
    issue,
    async secure(servername: string, more: ConnectionOptions = {}): Promise<TLSSocket> {
      const ca = [authority.root];
      const socket = connect({ port, host: '127.0.0.1', servername, ca, ...more });
      await once(socket, 'secureConnect');
      return socket;
    },
    ask: (text: string) => new RawClient(port).send(text).closed(),
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}
