import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { keyHashOf, machineIn } from '../../../../runtime/mesh/servers/ca.ts';
import { findEtcd } from '../../../../runtime/mesh/servers/etcd-process.ts';
import { openGivenStore } from '../../../../runtime/mesh/servers/given-store.ts';
import {
  NO_JOINS,
  createInvitation,
  readInvitation,
} from '../../../../runtime/mesh/servers/invitation.ts';
import { foundMesh, joinMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import {
  MACHINE_PORT,
  MachineIdentity,
} from '../../../../runtime/mesh/servers/machine-identity.ts';
import { MachineLinks } from '../../../../runtime/mesh/servers/machine-links.ts';
import { MachineServer } from '../../../../runtime/mesh/servers/machine-server.ts';
import { errorWith, expectRefusal } from '../../../support/thrown-code.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const machineAt = (home: string, name = 'alpha') => ({
  home,
  name,
  secrets: `${home}/secrets`,
  nodesOf: (machine: string) => [machine],
});

describe('a machine', () => {
  it('has a certificate of its mesh, and finds itself again', async () => {
    const { settings, certificate, tls } = await foundMesh(machineAt(folder.path), '127.0.0.1');
    expect(machineIn(certificate, settings.mesh)).toBe('alpha');
    expect(machineIn(certificate, 'mesh-other')).toBeUndefined();
    expect(certificate.verify(new X509Certificate(tls.ca).publicKey)).toBe(true);
    expect(MachineIdentity.read(folder.path)?.settings).toEqual(settings);
  });

  it('refuses an address that is not its own, and a name that cannot be one', async () => {
    await expectRefusal(foundMesh(machineAt(folder.path), '192.0.2.1'), 'MESH_ERR_MACHINE_ADDRESS');
    await expectRefusal(
      foundMesh(machineAt(folder.path, 'A b'), '127.0.0.1'),
      'MESH_ERR_MACHINE_JOIN',
    );
    expect(MachineIdentity.read(folder.path)).toBeUndefined();
  });

  it('says why another machine refuses', async () => {
    // The port is fixed, so each run has an address of its own.
    const address = `127.${100 + (process.pid >> 16)}.${(process.pid >> 8) & 255}.${process.pid & 255}`;
    const identity = await foundMesh(machineAt(folder.path), address);
    const server = new MachineServer({ identity, routes: {}, open: [], memberWith: () => 'alpha' });
    await server.listen();
    const asked = new MachineLinks(identity, () => address).call('alpha', '/cake', {
      timeoutMs: 60_000,
    });
    await expect(asked.finally(() => server.close())).rejects.toMatchObject({
      code: 'MESH_ERR_MACHINE_REFUSED',
      message: expect.stringMatching(/alpha.*\/cake.*There is no route named cake/),
    });
  });

  it('says which other machine does not answer', async () => {
    const identity = await foundMesh(machineAt(folder.path), '127.0.0.1');
    const links = new MachineLinks(identity, () => '127.0.0.99');
    await expectRefusal(links.call('beta', '/instances'), 'MESH_ERR_MACHINE_SILENT');
  });
});

describe('an invitation', () => {
  it('is read as it was made', async () => {
    const { certificate } = await foundMesh(machineAt(folder.path), '127.0.0.1');
    const { token, ...invitation } = createInvitation(['10.0.0.1'], keyHashOf(certificate));
    expect(readInvitation(token)).toEqual(invitation);
  });

  it('is presented to the next server only if one has left the quorum', async () => {
    const { tls } = await foundMesh(machineAt(folder.path), '127.0.0.1');
    const [own, ...hosts] = [110, 120, 130, 140].map((first) =>
      [first + ((process.pid >> 16) % 10), (process.pid >> 8) & 255, process.pid & 255].reduce(
        (all, part) => `${all}.${part}`,
        '127',
      ),
    );
    await using servers = new AsyncDisposableStack();
    for (const [at, message] of [NO_JOINS, 'The second refuses.', 'The third refuses.'].entries()) {
      const server = createTlsServer(tls, (_, response) =>
        response.writeHead(400).end(JSON.stringify({ message })),
      );
      await once(servers.use(server).listen(MACHINE_PORT, hosts[at]), 'listening');
    }
    const join = (addresses) => {
      const { token } = createInvitation(addresses, keyHashOf(new X509Certificate(tls.ca)));
      return joinMesh(machineAt(`${folder.path}/beta`, 'beta'), token, own);
    };
    await expect(join(hosts)).rejects.toThrow('The second refuses.');
    await expect(join([hosts[0]])).rejects.toThrow(NO_JOINS);
  });

  it.each(['', 'mesh1.', 'mesh2.e30', 'mesh1.e30', 'mesh1.eyJhIjpbXX0'])(
    'is refused when it is %j',
    async (token) => {
      await expectRefusal(
        joinMesh(machineAt(folder.path), token, undefined),
        'MESH_ERR_MACHINE_JOIN',
      );
    },
  );
});

describe('openGivenStore', () => {
  it('refuses an etcd that is too old, or that does not answer', async () => {
    const server = createServer((_, response) => {
      response.end('{"etcdserver":"3.3.27","etcdcluster":"3.3.0"}');
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    await expect(openGivenStore({ urls: [url] })).rejects.toMatchObject({
      code: 'MESH_ERR_MACHINE_STORE',
      message: expect.stringMatching(/3\.3\.27.*3\.4/),
    });
    server.close();
    server.closeAllConnections();
    await expect(openGivenStore({ urls: [url] })).rejects.toThrow(
      errorWith('MESH_ERR_MACHINE_STORE', url),
    );
    await expect(openGivenStore({ urls: [url], ca: '/absent' })).rejects.toThrow(
      errorWith('MESH_ERR_MACHINE_STORE', '/absent'),
    );
  });
});

describe('findEtcd', () => {
  afterEach(() => vi.unstubAllEnvs());

  it('says how to install what is missing', async () => {
    vi.stubEnv('PATH', '/nowhere');
    await expect(findEtcd()).rejects.toMatchObject({
      code: 'MESH_ERR_MACHINE_STORE',
      hint: expect.stringContaining('apt-get install etcd-server'),
    });
  });
});
