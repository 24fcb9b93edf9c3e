/**
 * Whom clients of an app take for it: with one call of this package, and with nothing but HTTPS.
 * @module-tag slow
 */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, request, type RequestOptions } from 'node:https';
import type { AddressInfo } from 'node:net';
import { createPublicKey } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { spiffeIdOf } from '../../../../machines/coordinator/mesh-manifest.schema.ts';
import { workloadTls } from '../../../../runtime/coordinator/client/workload-tls.ts';
import { manifestOf } from '../../../../runtime/coordinator/manifest-template.ts';
import { pemOf } from '../../../../runtime/coordinator/attested-tls/tls-identity.ts';
import { createMeshAuthority, newKey } from '../../../support/certificates/authority.ts';
import { scratch } from '../../../support/scratch.ts';

const mesh = createMeshAuthority();
const manifest = manifestOf({
  trustDomain: 'mesh.local',
  coordinatorKeys: ['aa'.repeat(32)],
  nodeKeys: ['bb'.repeat(32)],
  workloads: ['hello', 'shop', 'edge', 'coordinator'].map((app, at) => ({
    digest: `0${at}`.repeat(32),
    app,
  })),
  workloadOwner: Buffer.alloc(120),
  seedShareOwner: Buffer.alloc(422),
});
const policies = Object.values(manifest.policies);

/** What a Coordinator issues by the policy of an app. */
function identityOf(app: string) {
  const policy = policies.find(({ role, name }) => role === 'workload' && name === app);
  if (policy === undefined) throw new Error(`${app} has no policy.`);
  const key = newKey();
  const { certificate } = mesh.authority.issue({
    publicKey: createPublicKey(key).export({ type: 'spki', format: 'der' }),
    commonName: app,
    san: policy.san,
    spiffeId: spiffeIdOf(manifest, policy),
  });
  const chain = [certificate, mesh.authority.intermediateCertificate];
  return {
    key: key.export({ type: 'pkcs8', format: 'pem' }),
    cert: chain.map(pemOf).join(''),
    ca: pemOf(mesh.authority.rootCertificate),
  };
}

async function serverOf(app: string) {
  const options = { ...identityOf(app), requestCert: true, rejectUnauthorized: false };
  const server = createServer(options, (_, response) => response.end(app));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  return { port, [Symbol.dispose]: () => void server.close() };
}

async function ask(options: RequestOptions): Promise<string> {
  const asking = request({ host: '127.0.0.1', agent: false, ...options }).end();
  const [response] = await once(asking, 'response');
  let text = '';
  for await (const piece of response) text += String(piece);
  return text;
}

describe('workloadTls', () => {
  it('connects to the requested app, and rejects another app at the same address', async () => {
    using folder = scratch();
    using server = await serverOf('hello');
    const own = identityOf('shop');
    const environment = Object.fromEntries(
      (['cert', 'key', 'ca'] as const).map((name) => {
        writeFileSync(folder.file(name), own[name]);
        return [`MESH_${name.toUpperCase()}_FILE`, folder.file(name)];
      }),
    );
    const { port } = server;
    expect(await ask({ port, ...workloadTls('hello', environment) })).toBe('hello');
    await expect(ask({ port, ...workloadTls('shop', environment) })).rejects.toMatchObject({
      code: 'MESH_ERR_CERTIFICATE_OTHER_APP',
    });
  });

  it('throws if the process has no certificate', () => {
    expect(() => workloadTls('hello', {})).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CERTIFICATE_NO_COORDINATOR' }),
    );
  });
});

describe('a plain HTTPS client', () => {
  const { ca } = identityOf('hello');

  it.each(['hello', 'shop', 'edge', 'coordinator'])(
    "does not accept the certificate of %s for another workload's host name",
    async (app) => {
      using server = await serverOf(app);
      const own = policies.find(({ role, name }) => role === 'workload' && name === app)?.san ?? [];
      const names = new Set(policies.flatMap(({ san }) => san));
      const accepted: string[] = [];
      for (const servername of names) {
        const host = servername.startsWith('127.') ? {} : { servername };
        const result = await ask({ port: server.port, ca, ...host }).catch(String);
        if (result === app) accepted.push(servername);
        else expect(result).toContain('ERR_TLS_CERT_ALTNAME_INVALID');
      }
      expect(accepted.toSorted()).toEqual(own.toSorted());
    },
  );
});
