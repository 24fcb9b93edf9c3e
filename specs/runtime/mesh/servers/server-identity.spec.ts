import { X509Certificate } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { certifyServer } from '../../../../runtime/mesh/servers/ca.ts';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { ServerIdentity } from '../../../../runtime/mesh/servers/server-identity.ts';
import { scratch } from '../../../support/scratch.ts';

describe('ServerIdentity', () => {
  it('parses its certificate once, and again after a renewal', async () => {
    using folder = scratch();
    const first = { home: folder.path, name: 'first', secrets: '', agentsOf: () => [] };
    const identity = await foundMesh(first, '127.0.0.1');
    const { authority, settings, publicKey, certificate } = identity;
    expect(identity.certificate).toBe(certificate);
    const tomorrowMs = Date.now() + 86_400_000;
    const renewed = certifyServer(authority, { ...settings, publicKey }, tomorrowMs);
    await identity.saveCertificate(renewed);
    expect(identity.certificate.serialNumber).not.toBe(certificate.serialNumber);
    expect(identity.certificate.raw).toEqual(new X509Certificate(renewed).raw);
  });

  it('keeps both of two concurrent changes', async () => {
    using folder = scratch();
    const first = { home: folder.path, name: 'first', secrets: '', agentsOf: () => [] };
    const identity = await foundMesh(first, '127.0.0.1');
    const [nextName, voters] = ['second', ['127.0.0.2']];

    await Promise.all([identity.change({ nextName }), identity.change({ voters })]);

    expect(identity.settings).toMatchObject({ nextName, voters });
    expect(ServerIdentity.read(folder.path).settings).toMatchObject({ nextName, voters });
  });
});
