import { COORDINATOR_IDENTITY } from '../../../machines/coordinator/identities.ts';
import { X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import nacl from 'tweetnacl';
import { describe, expect, it } from 'vitest';
import { createValidator } from '../../../runtime/coordinator/attest/validator.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { verifyLeaf } from '../../../runtime/coordinator/x509/certificate-profile.ts';
import { connectUserApi, connectMeshApi } from '../../../runtime/coordinator/rpc/client.ts';
import {
  pemOf,
  createTlsIdentity,
} from '../../../runtime/coordinator/attested-tls/tls-identity.ts';
import {
  CoordinatorFarm,
  OWNERS,
  WORKLOAD,
  manifestFor,
  meshApiOf,
  setFirst,
  setManifestAs,
  userApiOf,
  verifiedUserApiOf,
} from '../../support/coordinator/real-coordinators.ts';
import { eventually, until } from '../../support/until.ts';
import { connect as connectTcp, type Socket } from 'node:net';
import { createProcessIssuer } from '../../../runtime/coordinator/attest/process-evidence.ts';
import type { CoordinatorOptions } from '../../../runtime/coordinator/compose-coordinator.ts';
import { createSeedEngine } from '../../../runtime/coordinator/seed-engine.ts';
import type { Coordinator } from '../../../runtime/coordinator/start-coordinator.ts';
import { Secret } from '../../../actors/coordinator/secret.ts';

const keyOf = (der: Uint8Array): unknown =>
  new X509Certificate(der).publicKey.export({ type: 'spki', format: 'pem' });
const coded = (code: string) => expect.objectContaining({ code });

describe('startCoordinator', () => {
  it('listens without a manifest, and reports what it is waiting for', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    expect(await coordinator.view()).toMatchObject({
      name: 'one',
      address: { host: '127.0.0.1', port: coordinator.port },
      state: 'empty',
      reason: 'No manifest is set.',
      generation: null,
      policies: [],
      policyCount: 0,
      owners: null,
      authority: null,
      peers: [],
    });
    await using client = await userApiOf(coordinator);
    await expect(client.userApi.getManifests({})).rejects.toEqual(
      coded('MESH_ERR_COORDINATOR_NO_MANIFEST'),
    );
    expect(await client.userApi.getStatus({})).toMatchObject({ name: 'one', state: 'empty' });
    expect(statSync(join(farm.folder, 'one', 'keys', 'node.key')).mode & 0o777).toBe(0o600);
  });

  it('accepts a first manifest, attests itself, and certifies a workload', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const { nodeKeys, transition, answer } = await setFirst(coordinator);
    expect(await coordinator.view()).toMatchObject({
      state: 'ready',
      reason: null,
      generation: 1,
      transition,
      manifests: [{ generation: 1, transition }],
    });
    await using owner = await userApiOf(coordinator);
    const { referenceValues } = manifestFor(nodeKeys);
    const validator = createValidator(referenceValues, { clock: systemClock });
    expect(await owner.attest(validator)).toMatchObject({ identity: COORDINATOR_IDENTITY });
    await using client = await meshApiOf(coordinator, nodeKeys);
    expect(client.peer.identity).toBe(COORDINATOR_IDENTITY);
    const { certChain, rootCaCert, workloadSecret } = await client.meshApi.newMeshCert({});
    const anchor = { certificate: rootCaCert, kind: 'root' } as const;
    expect(verifyLeaf(certChain, anchor, Date.now())).toMatchObject({
      spiffeId: 'spiffe://mesh.local/workload/hello',
    });
    expect(rootCaCert).toEqual(answer.rootCaCert);
    expect(workloadSecret).toHaveLength(32);
  });

  it('lists the policies of the current manifest to its owner and to any client', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    await setFirst(coordinator);
    const policies = [
      {
        identity: COORDINATOR_IDENTITY,
        name: 'coordinator',
        role: 'coordinator',
        spiffeId: 'spiffe://mesh.local/coordinator/coordinator',
        san: ['coordinator', '127.0.0.1'],
        nodeKeys: 1,
      },
      {
        identity: WORKLOAD,
        name: 'hello',
        role: 'workload',
        spiffeId: 'spiffe://mesh.local/workload/hello',
        san: ['hello.mesh.local', 'localhost'],
        nodeKeys: null,
      },
    ];
    const owners = { workload: 1, seedShare: 1 };
    expect(await coordinator.view()).toMatchObject({ policies, policyCount: 2, owners });
    await using client = await userApiOf(coordinator);
    const status = await client.userApi.getStatus({});
    const reported = status.policies.map(({ identity, ...policy }) => [
      Buffer.from(identity).toString('hex'),
      policy,
    ]);
    const { identity: first, ...ofCoordinator } = policies[0] ?? { identity: '' };
    const { identity: second, nodeKeys: _, ...ofHello } = policies[1] ?? { identity: '' };
    expect(reported).toMatchObject([
      [first, ofCoordinator],
      [second, ofHello],
    ]);
    expect([status.policyCount, status.policies[1]?.nodeKeys]).toEqual([2, undefined]);
  });

  it('presents a certificate of its own mesh to plain TLS clients once it has a state', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const { answer } = await setFirst(coordinator);
    const { certificate } = await coordinator.view();
    expect(certificate?.spiffeId).toBe('spiffe://mesh.local/coordinator/coordinator');
    const { host, port } = coordinator;
    await using client = await connectUserApi({
      host,
      port,
      clock: systemClock,
      roots: pemOf(answer.rootCaCert),
    });
    expect((await client.userApi.getManifests({})).manifests).toHaveLength(1);
    // The roots have verified the server, so the call reaches it.
    await expect(client.userApi.recover({})).rejects.toMatchObject({
      code: expect.stringMatching(/^MESH_ERR_COORDINATOR_/),
    });
  });

  it('keeps its state and its port when its front restarts', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const { transition } = await setFirst(coordinator);
    coordinator.tree.send('coordinator/front', { type: 'front.ended' });
    const incarnation = (): number =>
      coordinator.tree.describe().children.find(({ id }) => id === 'front')?.restarts ?? 0;
    await until(() => incarnation() === 1);
    await until(() => coordinator.tree.snapshotOf('coordinator/front')?.status === 'active');
    await eventually(async () =>
      expect(await coordinator.view()).toMatchObject({
        address: { port: coordinator.port },
        state: 'ready',
        transition,
      }),
    );
    await using client = await userApiOf(coordinator);
    expect((await client.userApi.getManifests({})).manifests).toHaveLength(1);
  });

  it('requires an owner for the next manifest, and continues with a new mesh key', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const { nodeKeys, transition, answer } = await setFirst(coordinator);
    const next = manifestFor(nodeKeys, { trustDomain: 'other.local' });
    const as = { previous: transition };
    await expect(
      setManifestAs(coordinator, next, { ...as, identity: OWNERS.stranger }),
    ).rejects.toEqual(coded('MESH_ERR_COORDINATOR_NOT_OWNER'));
    const second = await setManifestAs(coordinator, next, as);
    expect(second.generation).toBe(2n);
    expect(keyOf(second.rootCaCert)).toBe(keyOf(answer.rootCaCert));
    expect(keyOf(second.meshCaCert)).not.toBe(keyOf(answer.meshCaCert));
  });

  it('counts served connections, and retains no closed ones', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const { nodeKeys } = await setFirst(coordinator);
    for (let round = 0; round < 5; round++)
      await Promise.all(
        Array.from({ length: 8 }, async () => {
          await using client = await meshApiOf(coordinator, nodeKeys);
          await client.meshApi.newMeshCert({});
        }),
      );
    await eventually(async () =>
      expect((await coordinator.view()).connections).toEqual({
        pending: 0,
        open: 0,
        refused: 0,
        issued: 40,
        refusals: {},
      }),
    );
  });

  it('gives its seed only to node keys that the manifest lists for Coordinators', async () => {
    await using farm = new CoordinatorFarm();
    const coordinator = await farm.start({ name: 'one' });
    const { nodeKeys } = await setFirst(coordinator);
    const refused = coded('MESH_ERR_COORDINATOR_NOT_AUTHORISED');
    await using posing = await meshApiOf(coordinator, nodeKeys, { spore: COORDINATOR_IDENTITY });
    await expect(posing.meshApi.recover({})).rejects.toEqual(refused);
    await expect(posing.meshApi.newMeshCert({})).rejects.toEqual(refused);
    await using workload = await meshApiOf(coordinator, nodeKeys);
    await expect(workload.meshApi.recover({})).rejects.toEqual(refused);
  });

  it('recovers from a peer that it discovers through the history store', async () => {
    await using farm = new CoordinatorFarm();
    const first = await farm.start({ name: 'one' });
    const second = await farm.start({ name: 'two' });
    const { transition } = await setFirst(first, [second.nodeKey]);
    await eventually(async () =>
      expect(await second.view()).toMatchObject({ state: 'ready', transition }),
    );
    await eventually(async () => {
      const { peers } = await second.view();
      expect(peers).toMatchObject([{ name: 'one', state: 'ready', isLive: true }]);
    });
    await first.stop();
    await until(async () => (await second.view()).peers.length === 0);
  });
});

// What a real Coordinator says to bad input: a code each, and its state is as before.

const HOUR_MS = 3_600_000;

/** A Coordinator that is ready, and what its owner knows. */
async function world(options: Partial<CoordinatorOptions> = {}) {
  const farm = new CoordinatorFarm();
  const coordinator = await farm.start({ name: 'one', ...options });
  const first = await setFirst(coordinator);
  return { farm, coordinator, ...first, [Symbol.asyncDispose]: () => farm[Symbol.asyncDispose]() };
}
type World = Awaited<ReturnType<typeof world>>;

const manifestWith = ({ nodeKeys }: World, overrides: object) => ({
  ...manifestFor(nodeKeys),
  ...overrides,
});
const set = (one: World, manifest: unknown, as: Parameters<typeof setManifestAs>[2] = {}) =>
  setManifestAs(one.coordinator, manifest, { previous: one.transition, ...as });

const SETS: readonly (readonly [string, string, (one: World) => Promise<unknown>])[] = [
  ['no JSON', 'MANIFEST_INVALID', (one) => set(one, Buffer.from('{"kind":'))],
  ['another kind', 'MANIFEST_INVALID', (one) => set(one, { kind: 'Spore' })],
  ['an unknown field', 'MANIFEST_INVALID', (one) => set(one, manifestWith(one, { extra: 1 }))],
  [
    'an unknown field inside of a policy',
    'MANIFEST_INVALID',
    (one) =>
      set(
        one,
        manifestWith(one, {
          policies: { [WORKLOAD]: { name: 'a', role: 'workload', san: ['a'], x: 1 } },
        }),
      ),
  ],
  ['300 KiB', 'MANIFEST_INVALID', (one) => set(one, Buffer.alloc(300 * 1024, 0x20))],
  [
    'the key of a stranger',
    'NOT_OWNER',
    (one) => set(one, manifestWith(one, {}), { identity: OWNERS.stranger }),
  ],
  [
    'the certificate of the owner and another key',
    'NOT_OWNER',
    (one) => {
      const { privateKey } = OWNERS.seedShare;
      const posing = { ...OWNERS.workload, privateKey };
      return set(one, manifestWith(one, {}), { identity: posing });
    },
  ],
  [
    'a stale transition before it',
    'MANIFEST_CONFLICT',
    (one) => set(one, manifestWith(one, {}), { previous: 'ab'.repeat(32) }),
  ],
  [
    'half a transition before it',
    'MANIFEST_CONFLICT',
    (one) => set(one, manifestWith(one, {}), { previous: one.transition.slice(0, 32) }),
  ],
  [
    'no transition before it',
    'MANIFEST_CONFLICT',
    (one) => set(one, manifestWith(one, {}), { previous: '' }),
  ],
  [
    'a short idempotency key',
    'IDEMPOTENCY_KEY',
    (one) => set(one, manifestWith(one, {}), { key: 'abc' }),
  ],
];

async function expectUnchanged({ coordinator, transition }: World): Promise<void> {
  expect(await coordinator.view()).toMatchObject({ state: 'ready', generation: 1, transition });
  await using client = await userApiOf(coordinator);
  expect((await client.userApi.getManifests({})).manifests).toHaveLength(1);
}

describe('SetManifest', () => {
  it('refuses each bad request with its error code, and changes nothing', async () => {
    await using one = await world();
    for (const [what, code, request] of SETS)
      await expect(request(one), what).rejects.toEqual(coded(`MESH_ERR_COORDINATOR_${code}`));
    await expectUnchanged(one);
  });

  it('refuses an oversized message before reading it', async () => {
    await using one = await world({ rpcLimits: { messageBytesMax: 512 * 1024 } });
    await expect(set(one, Buffer.alloc(600 * 1024, 0x20))).rejects.toEqual(
      coded('MESH_ERR_RPC_TOO_LARGE'),
    );
    await expectUnchanged(one);
  });
});

describe('Recover, for owners', () => {
  it('refuses short, wrong and stolen seeds, and a Coordinator that needs no recovery', async () => {
    await using one = await world();
    const { farm, coordinator, seed, salt } = one;
    const good = () => ({ seed: seed.reveal().slice(), salt: salt.reveal().slice() });
    await using early = await verifiedUserApiOf(coordinator, one.nodeKeys);
    await expect(early.userApi.recover(good())).rejects.toEqual(
      coded('MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS'),
    );
    await coordinator.stop();
    const again = await farm.start({ name: 'one' });
    await until(() => again.tree.snapshotOf('coordinator/stateguard') !== undefined);
    await until(async () => (await again.view()).state === 'recovering');
    const attempt = async (request: object, identity = OWNERS.seedShare) => {
      await using client = await verifiedUserApiOf(again, one.nodeKeys, identity);
      return await client.userApi.recover({ ...good(), ...request });
    };
    const other = createSeedEngine(new Secret(new Uint8Array(64)), salt);
    const rows = [
      ['SEED_MALFORMED', { seed: new Uint8Array(63) }, OWNERS.seedShare],
      ['SEED_MALFORMED', { salt: new Uint8Array() }, OWNERS.seedShare],
      ['WRONG_SEED', { seed: other.seed.reveal().slice() }, OWNERS.seedShare],
      ['NOT_SEED_OWNER', {}, OWNERS.workload],
      ['NOT_SEED_OWNER', {}, OWNERS.stranger],
    ] as const;
    for (const [code, request, identity] of rows)
      await expect(attempt(request, identity)).rejects.toEqual(
        coded(`MESH_ERR_COORDINATOR_${code}`),
      );
    expect((await again.view()).state).toBe('recovering');
    expect(Buffer.from((await attempt({})).transitionHash).toString('hex')).toBe(one.transition);
    await until(async () => (await again.view()).state === 'ready');
  });
});

/** Attests with a clock that is off, as a key, as a spore. */
function attesting(
  { coordinator: { host, port }, nodeKeys }: World,
  { aheadMs = 0, key = OWNERS.nodeKey, spore = WORKLOAD, identity = createTlsIdentity(Date.now()) },
) {
  const clock = { now: () => Date.now() + aheadMs };
  const { referenceValues } = manifestFor(nodeKeys);
  return connectMeshApi({
    host,
    port,
    identity,
    clock: systemClock,
    issuer: createProcessIssuer(key, { spore, binary: 'cc'.repeat(32), instance: 'i' }, clock),
    validator: createValidator(referenceValues, { clock: systemClock }),
  });
}

describe('NewMeshCert', () => {
  it('refuses evidence with a wrong time or an unknown key, and identities without a policy', async () => {
    await using one = await world();
    const refused = (code: string) => ({
      code: 'MESH_ERR_TRANSPORT_PEER_REFUSED',
      details: { code },
    });
    for (const aheadMs of [-2 * HOUR_MS, 2 * HOUR_MS])
      await expect(attesting(one, { aheadMs })).rejects.toMatchObject(
        refused('MESH_ERR_ATTEST_CLOCK'),
      );
    const key = nacl.sign.keyPair();
    await expect(attesting(one, { key })).rejects.toMatchObject({
      code: 'MESH_ERR_TRANSPORT_PEER_REFUSED',
    });
    await using nobody = await attesting(one, { spore: 'de'.repeat(32) });
    await expect(nobody.meshApi.newMeshCert({})).rejects.toEqual(
      coded('MESH_ERR_COORDINATOR_NOT_AUTHORISED'),
    );
    await expectUnchanged(one);
  });
});

describe('the front', () => {
  it('still serves a real client during 1,000 half-open connections', async () => {
    const pendingMax = 64;
    await using one = await world({ limits: { pendingMax } });
    const flood = await halfOpen(one.coordinator, 1_000);
    await eventually(async () =>
      expect((await one.coordinator.view()).connections).toMatchObject({
        pending: pendingMax,
        refused: 1_000 - pendingMax,
      }),
    );
    await using client = await meshApiOf(one.coordinator, one.nodeKeys);
    expect((await client.meshApi.newMeshCert({})).certChain).toHaveLength(2);
    for (const socket of flood) socket.destroy();
    await expectUnchanged(one);
  });
});

async function halfOpen({ host, port }: Coordinator, count: number): Promise<readonly Socket[]> {
  const sockets: Socket[] = [];
  for (let at = 0; at < count; at++) {
    const socket = connectTcp({ host, port });
    socket.on('error', () => undefined);
    await until(() => !socket.connecting || socket.closed);
    sockets.push(socket);
  }
  return sockets;
}
