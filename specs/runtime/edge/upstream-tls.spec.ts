/** The edge and instances that speak TLS: whom it believes, and what it says of the others. */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { describe, expect, it } from 'vitest';
import { MeshTls } from '../../../runtime/coordinator/client/mesh-tls.ts';
import { createEdge, type EdgeOptions } from '../../../runtime/edge/edge.ts';
import { RoutingTable } from '../../../runtime/edge/routing-table.ts';
import { openRelay, relayedBy } from '../../../runtime/mesh/ingress/edge-relay.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { createHealthProbe } from '../../../runtime/workload/process/health.http.ts';
import { createMeshAuthority, type Identity } from '../../support/certificates/authority.ts';

const mesh = createMeshAuthority();
const edgeIdentity = mesh.issue('edge/edge');
const stranger = createMeshAuthority();

/** An instance that wants to see a certificate of this mesh. */
async function instance(identity: Identity, authorities = identity.pem.authorities) {
  const { key, certificates: cert } = identity.pem;
  const seen = { handshakes: 0, resumed: 0, requests: 0 };
  const server = createServer(
    { key, cert, ca: authorities, requestCert: true, rejectUnauthorized: true },
    (request, response) => {
      seen.requests++;
      if (request.url === '/close') response.setHeader('connection', 'close');
      request.pipe(response);
    },
  );
  server.on('secureConnection', (socket) => {
    if (socket.isSessionReused()) seen.resumed++;
    else seen.handshakes++;
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return { server, seen, port: (server.address() as AddressInfo).port };
}

/** An edge before one instance of the app `hello`. */
async function world(
  served,
  tls: MeshTls | undefined = new MeshTls(systemClock),
  made: Partial<EdgeOptions> = tls ? { tls } : {},
) {
  const routes = new RoutingTable();
  // Both ends of the handshake are in this process, so a stall would count against the instance.
  const limits = { connectTimeoutMs: 60_000 };
  const edge = createEdge({ routes, clock: systemClock, port: 0, limits, ...made });
  const { port } = await edge.listen();
  const target = { instance: 'hello-1', app: 'hello', host: '127.0.0.1', port: served.port };
  routes.publish('hello', [{ ...target, tls: 'mesh' }]);
  return {
    tls,
    edge,
    url: `http://127.0.0.1:${port}/hello`,
    [Symbol.asyncDispose]: async () => {
      await edge.close(0);
      served.server.closeAllConnections();
      served.server.close();
    },
  };
}

const codeOf = async (response: Response): Promise<unknown> =>
  ((await response.json()) as { error: { code: string } }).error.code;

describe('an edge in front of TLS instances', () => {
  it('forwards requests with their bodies, and resumes TLS sessions', async () => {
    const served = await instance(mesh.issue('workload/hello'));
    await using at = await world(served);
    at.tls?.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
    const body = 'x'.repeat(300_000);
    const echoed = await fetch(`${at.url}/echo`, { method: 'POST', body });
    expect(await echoed.text()).toBe(body);
    for (let times = 0; times < 5; times++)
      expect((await fetch(`${at.url}/close`)).status).toBe(200);
    expect(served.seen).toEqual({ handshakes: 1, resumed: 5, requests: 6 });
  });

  it('starts new TLS sessions after its own certificate changes', async () => {
    const served = await instance(mesh.issue('workload/hello'));
    await using at = await world(served);
    for (let times = 0; times < 2; times++) {
      at.tls?.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
      expect((await fetch(`${at.url}/close`)).status).toBe(200);
    }
    expect(served.seen).toEqual({ handshakes: 2, resumed: 0, requests: 2 });
  });

  it.each([
    ['another app', () => instance(mesh.issue('workload/other'))],
    ['a peer with an edge certificate', () => instance(mesh.issue('edge/hello'))],
    ['the same app of another mesh', () => instance(stranger.issue('workload/hello'))],
  ])('sends nothing to %s, and responds with 502', async (_, make) => {
    const served = await make();
    await using at = await world(served);
    at.tls?.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
    const response = await fetch(`${at.url}/secret`, { method: 'POST', body: 'secret' });
    expect(response.status).toBe(502);
    expect(at.edge.counters().apps['hello']).toMatchObject({ requests: 1 });
    expect(await codeOf(response)).toBe('MESH_ERR_EDGE_UPSTREAM_IDENTITY');
    expect(served.seen.requests).toBe(0);
  });

  it('gets no request handled by an instance that rejects its certificate', async () => {
    const { authorities } = stranger.issue('edge/edge').pem;
    const served = await instance(mesh.issue('workload/hello'), authorities);
    await using at = await world(served);
    at.tls?.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
    const response = await fetch(`${at.url}/secret`, { method: 'POST', body: 'secret' });
    // In TLS 1.3 the server judges after the handshake, and Node's says nothing as it closes.
    expect(await codeOf(response)).toMatch(/^MESH_ERR_EDGE_UPSTREAM_(CLOSED|IDENTITY)$/);
    expect(served.seen.requests).toBe(0);
  });

  it.each<[string, MeshTls | undefined]>([
    ['no certificate yet', new MeshTls(systemClock)],
    ['no Coordinator', undefined],
  ])('connects to no instance if it has %s', async (_, tls) => {
    const served = await instance(mesh.issue('workload/hello'));
    await using at = await world(served, tls);
    const response = await fetch(at.url);
    expect(await codeOf(response)).toBe('MESH_ERR_EDGE_UPSTREAM_IDENTITY');
    expect(served.seen).toEqual({ handshakes: 0, resumed: 0, requests: 0 });
  });

  it('never presents an expired certificate', async () => {
    const served = await instance(mesh.issue('workload/hello'));
    const now = systemClock.now() + 25 * 3_600_000;
    await using at = await world(served, new MeshTls({ now: () => now }));
    at.tls?.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
    expect(await codeOf(await fetch(at.url))).toBe('MESH_ERR_EDGE_UPSTREAM_IDENTITY');
    expect(served.seen.handshakes).toBe(0);
  });

  it("connects through the runtime's relay if it runs in a separate process", async () => {
    const tls = new MeshTls(systemClock);
    tls.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
    const served = await instance(mesh.issue('workload/hello'));
    const host = '127.0.0.1';
    const target = {
      instance: 'hello-1',
      app: 'hello',
      host,
      port: served.port,
      tls: 'mesh',
    } as const;
    const relay = await openRelay({ tls, tunnels: null }, () => target);
    const body = 'x'.repeat(300_000);
    const post = { method: 'POST', body };
    await using at = await world(served, tls, relayedBy(relay));
    expect(await (await fetch(at.url, post)).text()).toBe(body);
    expect(await (await fetch(at.url, post)).text()).toBe(body);
    expect(served.seen).toEqual({ handshakes: 1, resumed: 1, requests: 2 });
    const guessed = relayedBy({ ...relay, token: 'guessed' });
    await using refused = await world(served, tls, guessed);
    expect((await fetch(refused.url)).status).toBe(502);
    const other = await instance(mesh.issue('workload/other'));
    const wrong = await openRelay({ tls, tunnels: null }, () => ({ ...target, port: other.port }));
    await using misled = await world(other, tls, relayedBy(wrong));
    expect(await codeOf(await fetch(misled.url))).toBe('MESH_ERR_EDGE_UPSTREAM_IDENTITY');
  });
});

describe('createHealthProbe', () => {
  const probe = (tls: MeshTls | undefined, port: number) =>
    createHealthProbe({ clock: systemClock, tls }).probe(
      { port, path: '/health', timeoutMs: 2_000, tlsApp: 'hello' },
      new AbortController().signal,
    );

  it("probes over mutual TLS with the edge's identity", async () => {
    const tls = new MeshTls(systemClock);
    tls.setIdentity(edgeIdentity.pem, edgeIdentity.spiffeId);
    const own = await instance(mesh.issue('workload/hello'));
    expect(await probe(tls, own.port)).toEqual({ ok: true, status: 200 });
    expect(own.seen).toMatchObject({ handshakes: 1, requests: 1 });
    const other = await instance(mesh.issue('workload/other'));
    expect(await probe(tls, other.port)).toMatchObject({
      ok: false,
      fault: 'identity',
      message: expect.stringContaining('expected spiffe://mesh.local/workload/hello'),
    });
    expect(await probe(undefined, own.port)).toMatchObject({
      ok: false,
      fault: 'own_identity',
      message: expect.stringContaining('certificate'),
    });
    for (const { server } of [own, other]) {
      server.closeAllConnections();
      server.close();
    }
  });
});
