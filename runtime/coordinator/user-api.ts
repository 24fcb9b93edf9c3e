/**
 * Implements UserAPI by translating between protobuf messages and the services in
 * `actors/coordinator`.
 */
import { recoverByUser } from '../../actors/coordinator/recover-state.ts';
import { restoreHistory } from '../../actors/coordinator/restore-history.ts';
import { Secret } from '../../actors/coordinator/secret.ts';
import {
  confirmShares,
  setManifest,
  type SetManifestResponse,
} from '../../actors/coordinator/set-manifest.ts';
import { getManifests } from '../../actors/coordinator/serve-requests.ts';
import type { CoordinatorPorts } from '../../actors/coordinator/ports/services.ts';
import { encodeLatest } from '../../machines/coordinator/transition.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { signerOf } from './owner-keys.ts';
import type { UserApiHandlers } from './rpc/server.ts';
import type { CoordinatorView } from './coordinator-view.ts';

const bytesOf = (bytes: Uint8Array): Uint8Array<ArrayBuffer> => new Uint8Array(bytes);
const fromHex = (hex: string): Uint8Array<ArrayBuffer> => bytesOf(Buffer.from(hex, 'hex'));
const fromBase64 = (text: string): Uint8Array<ArrayBuffer> => bytesOf(Buffer.from(text, 'base64'));

/**
 * Input of the wrong length is still treated as a digest. A shorter value never matches, and a
 * longer one is truncated.
 */
const DIGEST_BYTES = 32;
const digestIn = (bytes: Uint8Array): Digest =>
  Buffer.from(bytes.subarray(0, DIGEST_BYTES)).toString('hex') as Digest;

/**
 * Moves the seed and salt out of a message and zeroes them there, because the message may outlive
 * the call.
 */
function secretsIn({ seed, salt }: { readonly seed: Uint8Array; readonly salt: Uint8Array }) {
  const taken = { seed: new Secret(seed), salt: new Secret(salt) };
  seed.fill(0);
  salt.fill(0);
  return taken;
}

/** Creates the handlers. The caller's key comes from its TLS connection. */
export const createUserApi = (
  ports: CoordinatorPorts,
  view: () => Promise<CoordinatorView>,
): UserApiHandlers => ({
  setManifest: async (request, { peer }) => {
    const { manifest, policies, previousTransitionHash, idempotencyKey } = request;
    const set = { manifest, previous: previousTransitionHash };
    const signer = request.ownerSignature.length > 0 ? signerOf(set, request) : undefined;
    return setMessage(
      await setManifest(ports, {
        manifest,
        policies,
        previous: previousTransitionHash.length === 0 ? null : digestIn(previousTransitionHash),
        idempotencyKey,
        callerKey: signer ?? peer.publicKey ?? null,
      }),
    );
  },
  confirmSeedShares: async ({ idempotencyKey }) => {
    await confirmShares(ports, { idempotencyKey });
    return {};
  },
  getManifests: async ({ firstGeneration }) => {
    const from = Number(firstGeneration);
    const { manifests, transitions, latest, ...response } = await getManifests(ports, from);
    return {
      manifests: manifests.map(bytesOf),
      transitionHashes: transitions.map(fromHex),
      rootCaCert: bytesOf(response.rootCertificate),
      meshCaCert: bytesOf(response.meshCertificate),
      firstGeneration: BigInt(response.firstGeneration),
      generation: BigInt(response.generation),
      latest: encodeLatest(latest),
    };
  },
  recover: async ({ seed, salt, force, knownTransitionHash }, { peer, signal }) => {
    const request = {
      ...secretsIn({ seed, salt }),
      callerKey: peer.publicKey ?? null,
      isForced: force,
      ...(knownTransitionHash.length > 0 && { known: digestIn(knownTransitionHash) }),
    };
    const { transition, generation } = await recoverByUser(ports, request, signal);
    return { transitionHash: fromHex(transition), generation: BigInt(generation) };
  },
  restoreHistory: async ({ manifests, previousTransitionHash, latest, seed, salt }) => {
    const { transition, isComplete } = await restoreHistory(ports, {
      manifests,
      previous: previousTransitionHash.length === 0 ? null : digestIn(previousTransitionHash),
      latest,
      ...secretsIn({ seed, salt }),
    });
    return { transitionHash: fromHex(transition), complete: isComplete };
  },
  getStatus: async () => statusMessage(await view()),
});

const setMessage = (response: SetManifestResponse) => ({
  rootCaCert: bytesOf(response.rootCertificate),
  meshCaCert: bytesOf(response.meshCertificate),
  transitionHash: fromHex(response.transition),
  generation: BigInt(response.generation),
  seedShares: response.shares.map(({ owner, ciphertext }) => ({
    ownerKey: fromBase64(owner),
    ciphertext: fromBase64(ciphertext),
  })),
});

const statusMessage = (view: CoordinatorView) => ({
  name: view.name,
  state: view.state,
  reason: view.reason ?? '',
  generation: BigInt(view.generation ?? 0),
  transitionHash: fromHex(view.transition ?? ''),
  meshCaNotAfterMs: BigInt(view.authority ? Date.parse(view.authority.mesh.notAfter) : 0),
  peers: view.peers.map(({ name, host, port, state, isLive }) => ({
    name,
    host,
    port,
    state: state ?? '',
    live: isLive,
  })),
  ...(view.lastRecoveryFailure && {
    recoveryFailure: view.lastRecoveryFailure.reason,
    recoveryFailureMessage: view.lastRecoveryFailure.message,
  }),
  pendingConnections: view.connections.pending,
  openConnections: view.connections.open,
  refused: BigInt(view.connections.refused),
  startedAtMs: BigInt(Date.parse(view.startedAt)),
  policies: view.policies.map(({ identity, nodeKeys, san, ...policy }) => ({
    ...policy,
    identity: fromHex(identity),
    san: [...san],
    ...(nodeKeys !== null && { nodeKeys }),
  })),
  policyCount: view.policyCount,
  warnings: [...view.warnings],
  trustDomain: view.trustDomain ?? '',
  roots: (view.roots ?? []).map(({ serialNumber, issuesFrom, trustedUntil }) => ({
    serialNumber,
    issuesFrom: issuesFrom ?? '',
    trustedUntil: trustedUntil ?? '',
  })),
});
