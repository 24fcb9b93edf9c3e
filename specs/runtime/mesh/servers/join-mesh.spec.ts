import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { keyHashOf, serverNameIn } from '../../../../runtime/mesh/servers/ca.ts';
import { findEtcd } from '../../../../runtime/mesh/servers/etcd-process.ts';
import { openExternalEtcd } from '../../../../runtime/mesh/servers/external-etcd.ts';
import {
  NO_JOINS,
  createInvitation,
  readInvitation,
} from '../../../../runtime/mesh/servers/invitation.ts';
import { foundMesh, joinMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { SERVER_PORT, ServerIdentity } from '../../../../runtime/mesh/servers/server-identity.ts';
import { ServerLinks } from '../../../../runtime/mesh/servers/server-links.ts';
import { ServerListener } from '../../../../runtime/mesh/servers/server-listener.ts';
import { errorWith, expectRefusal } from '../../../support/thrown-code.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const serverAt = (home: string, name = 'alpha') => ({
  home,
  name,
  secrets: `${home}/secrets`,
  agentsOf: (server: string) => [server],
});

describe('a server', () => {
  it('gets a certificate from its mesh, and reads its stored identity back', async () => {
    const { settings, certificate, tls } = await foundMesh(serverAt(folder.path), '127.0.0.1');
    expect(serverNameIn(certificate, settings.mesh)).toBe('alpha');
    expect(serverNameIn(certificate, 'mesh-other')).toBeUndefined();
    expect(certificate.verify(new X509Certificate(tls.ca).publicKey)).toBe(true);
    expect(ServerIdentity.read(folder.path)?.settings).toEqual(settings);
  });

  it('refuses an address that is not its own, and an invalid name', async () => {
    await expectRefusal(foundMesh(serverAt(folder.path), '192.0.2.1'), 'MESH_ERR_MACHINE_ADDRESS');
    await expectRefusal(
      foundMesh(serverAt(folder.path, 'A b'), '127.0.0.1'),
      'MESH_ERR_MACHINE_JOIN',
    );
    expect(ServerIdentity.read(folder.path)).toBeUndefined();
  });

  it('reports why another server refused a request', async () => {
    // The port is fixed, so each run has an address of its own.
    const address = `127.${100 + (process.pid >> 16)}.${(process.pid >> 8) & 255}.${process.pid & 255}`;
    const identity = await foundMesh(serverAt(folder.path), address);
    const listener = new ServerListener({
      identity,
      routes: {},
      open: [],
      memberWith: () => 'alpha',
    });
    await listener.listen();
    const requests = new ServerLinks(identity, () => address).call('alpha', '/cake', {
      timeoutMs: 60_000,
    });
    await expect(requests.finally(() => listener.close())).rejects.toMatchObject({
      code: 'MESH_ERR_MACHINE_REFUSED',
      message: expect.stringMatching(/alpha.*\/cake.*There is no route named cake/),
    });
  });

  it('fails with MESH_ERR_MACHINE_SILENT if another server is unreachable', async () => {
    const identity = await foundMesh(serverAt(folder.path), '127.0.0.1');
    const links = new ServerLinks(identity, () => '127.0.0.99');
    await expectRefusal(links.call('beta', '/instances'), 'MESH_ERR_MACHINE_SILENT');
  });
});

describe('an invitation', () => {
  it('round-trips through its token', async () => {
    const { certificate } = await foundMesh(serverAt(folder.path), '127.0.0.1');
    const { token, ...invitation } = createInvitation(['10.0.0.1'], keyHashOf(certificate));
    expect(readInvitation(token)).toEqual(invitation);
  });

  it('is presented to the next server only if the previous server has left the quorum', async () => {
    const { tls } = await foundMesh(serverAt(folder.path), '127.0.0.1');
    const [own, ...hosts] = [110, 120, 130, 140].map((first) =>
      [first + ((process.pid >> 16) % 10), (process.pid >> 8) & 255, process.pid & 255].reduce(
        (all, part) => `${all}.${part}`,
        '127',
      ),
    );
    await using servers = new AsyncDisposableStack();
    for (const [at, message] of [NO_JOINS, 'The second refuses.', 'The third refuses.'].entries()) {
      const listener = createTlsServer(tls, (_, response) =>
        response.writeHead(400).end(JSON.stringify({ message })),
      );
      await once(servers.use(listener).listen(SERVER_PORT, hosts[at]), 'listening');
    }
    const join = (addresses) => {
      const { token } = createInvitation(addresses, keyHashOf(new X509Certificate(tls.ca)));
      return joinMesh(serverAt(`${folder.path}/beta`, 'beta'), token, own);
    };
    await expect(join(hosts)).rejects.toThrow('The second refuses.');
    await expect(join([hosts[0]])).rejects.toThrow(NO_JOINS);
  });

  it.each(['', 'mesh1.', 'mesh2.e30', 'mesh1.e30', 'mesh1.eyJhIjpbXX0'])(
    'is refused when it is %j',
    async (token) => {
      await expectRefusal(
        joinMesh(serverAt(folder.path), token, undefined),
        'MESH_ERR_MACHINE_JOIN',
      );
    },
  );
});

describe('openExternalEtcd', () => {
  it('refuses an etcd that is too old or unreachable', async () => {
    const listener = createServer((_, response) => {
      response.end('{"etcdserver":"3.3.27","etcdcluster":"3.3.0"}');
    }).listen(0, '127.0.0.1');
    await once(listener, 'listening');
    const url = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`;
    await expect(openExternalEtcd({ urls: [url] })).rejects.toMatchObject({
      code: 'MESH_ERR_MACHINE_STORE',
      message: expect.stringMatching(/3\.3\.27.*3\.4/),
    });
    listener.close();
    listener.closeAllConnections();
    await expect(openExternalEtcd({ urls: [url] })).rejects.toThrow(
      errorWith('MESH_ERR_MACHINE_STORE', url),
    );
    await expect(openExternalEtcd({ urls: [url], ca: '/absent' })).rejects.toThrow(
      errorWith('MESH_ERR_MACHINE_STORE', '/absent'),
    );
  });
});

describe('findEtcd', () => {
  afterEach(() => vi.unstubAllEnvs());

  it('explains how to install etcd if it is missing', async () => {
    vi.stubEnv('PATH', '/nowhere');
    await expect(findEtcd()).rejects.toMatchObject({
      code: 'MESH_ERR_MACHINE_STORE',
      hint: expect.stringContaining('apt-get install etcd-server'),
    });
  });
});
