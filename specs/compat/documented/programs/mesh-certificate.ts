import { X509Certificate, createHash, generateKeyPairSync, randomBytes } from 'node:crypto';
import { mkdtempDisposableSync } from 'node:fs';
import {
  COORDINATOR_IDENTITY,
  connectMeshApi,
  connectUserApi,
  createProcessIssuer,
  createTlsIdentity,
  createValidator,
  startCoordinator,
} from 'mycelium-mesh';

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');
const SPORE = sha256(Buffer.from('the file hello.spore'));

// The owner's keys exist only in memory here, so each run starts a new Coordinator.
using folder = mkdtempDisposableSync('coordinator-');
await using coordinator = await startCoordinator({ folder: folder.path });
const { host, port, nodeKey } = coordinator;

// The first key may change the manifest. The second key decrypts the seed share for recovery.
const { privateKey: ownerKey } = generateKeyPairSync('ec', { namedCurve: 'P-384' });
const { publicKey: shareKey } = generateKeyPairSync('rsa', { modulusLength: 3072 });
const identity = await createTlsIdentity(ownerKey);
const manifest = {
  kind: 'MeshManifest',
  version: 1,
  trustDomain: 'mesh.local',
  policies: {
    [COORDINATOR_IDENTITY]: { name: 'c', role: 'coordinator', san: ['c'], nodeKeys: [nodeKey] },
    [SPORE]: { name: 'hello', role: 'workload', san: ['hello.mesh.local'] },
  },
  workloadOwnerKeyDigests: [sha256(identity.publicKey)],
  seedShareOwnerKeys: [shareKey.export({ type: 'spki', format: 'der' }).toString('base64')],
  referenceValues: { process: { nodeKeys: [nodeKey] }, hardware: 'optional' as const },
};

// Attest the Coordinator before sending it the manifest.
const validator = await createValidator(manifest.referenceValues);
await using owner = await connectUserApi({ host, port, identity });
await owner.attest(validator);
await owner.userApi.setManifest({
  manifest: Buffer.from(JSON.stringify(manifest)),
  idempotencyKey: randomBytes(16).toString('hex'),
});

// The workload's server signs evidence of which package it runs. This example has only one server.
const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-384' });
const facts = { spore: SPORE, binary: sha256(Buffer.from('hello')), instance: 'hello-1' };
await using workload = await connectMeshApi({
  host,
  port,
  identity: await createTlsIdentity(privateKey),
  issuer: await createProcessIssuer(`${folder.path}/keys/node.key`, facts),
  validator,
});

// The response has a 24-hour certificate for this connection's TLS key, and the intermediate CA.
const { certChain, rootCaCert } = await workload.meshApi.newMeshCert({});
const [leaf] = certChain.map((der) => new X509Certificate(der));
console.log(leaf?.subjectAltName, leaf?.checkPrivateKey(privateKey));
console.log(new X509Certificate(rootCaCert).subject);
