import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { isAllowedHost } from '../../system/allowed-hosts.ts';
import { closeServer } from '../../system/close-server.ts';
import { controlError } from '../../system/socket/errors.ts';
import { requestUrl } from '../../system/untrusted-input.ts';

/** The data served on the admin port. */
export interface AdminSource {
  /** Returns the metrics in the Prometheus text exposition format. */
  metrics(): Promise<string>;
  /** Why this server should not receive traffic, or null if it is ready. */
  notReady(): Promise<string | null>;
}

export interface AdminServer {
  /** `http://127.0.0.1:PORT`. */
  readonly url: string;
  /** Idempotent. */
  close(): Promise<void>;
}

/** A scrape that takes longer than this indicates a stuck mesh. */
const RESPONSE_TIMEOUT_MS = 5_000;
const CONNECTIONS_MAX = 32;

/**
 * Serves /metrics, /livez (the process responds) and /readyz (the mesh is serving) on loopback, for
 * the hosts that `isAllowedHost` accepts. Rejects with MESH_ERR_CONTROL_ADMIN_PORT if it cannot
 * listen on the port.
 */
export async function serveAdmin(
  source: AdminSource,
  port: number,
  allowedHosts: readonly string[] = [],
): Promise<AdminServer> {
  const server = createServer({ requestTimeout: RESPONSE_TIMEOUT_MS }, (request, response) => {
    if (!isAllowedHost(request.headers.host, allowedHosts)) {
      send(response, 403, 'This Host header is not allowed. See allowed_hosts.\n');
      return;
    }
    const path = requestUrl(request)?.pathname;
    if (path === undefined) {
      send(response, 400, 'The request target is not a valid URL.\n');
      return;
    }
    handle(source, path, response).catch((error: unknown) => {
      if (!response.headersSent) send(response, 500, `${String(error)}\n`);
    });
  });
  server.maxConnections = CONNECTIONS_MAX;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', (cause) => {
    reject(
      controlError(
        'MESH_ERR_CONTROL_ADMIN_PORT',
        `Could not listen on the admin port ${String(port)}: ${cause.message}.`,
        { cause },
      ),
    );
  });
  server.listen(port, '127.0.0.1', () => {
    resolve();
  });
  await promise;
  const bound = (server.address() as AddressInfo).port;
  return { url: `http://127.0.0.1:${String(bound)}`, close: () => closeServer(server) };
}

async function handle(source: AdminSource, path: string, response: ServerResponse): Promise<void> {
  if (path === '/livez') send(response, 200, 'ok\n');
  else if (path === '/readyz') {
    const why = await source.notReady();
    if (why === null) send(response, 200, 'ok\n');
    else send(response, 503, `${why}\n`);
  } else if (path === '/metrics')
    send(response, 200, await source.metrics(), 'text/plain; version=0.0.4; charset=utf-8');
  else send(response, 404, 'Not found. The available paths are /metrics, /livez and /readyz.\n');
}

function send(response: ServerResponse, status: number, body: string, type = 'text/plain'): void {
  response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' });
  response.end(body);
}
