/**
 * SetManifest. Everything is prepared first, and then committed by a compare-and-swap of the latest
 * transition. Content stored before the commit is harmless if the commit never happens.
 */
import {
  bytesOfHex,
  concatBytes,
  hexOf,
  encodeTransition,
  isSameRecord,
  encodeLatest,
  type LatestRecord,
} from '../../machines/coordinator/transition.ts';
import { coordinatorError } from '../../machines/coordinator/errors.ts';
import { checkManifestRules } from '../../machines/coordinator/manifest-rules.ts';
import {
  POLICY_BYTES_MAX,
  type MeshManifest,
} from '../../machines/coordinator/mesh-manifest.schema.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { isDigest, type Digest } from '../../machines/kernel/ids.ts';
import { summaryOf, type CoordinatorState } from './state-cell.ts';
import type { SealedShare } from './ports/keys.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import { minimumOf, checkHistory, stateOf, readUnverified, readManifest } from './read-history.ts';

export interface SetManifestRequest {
  readonly manifest: Uint8Array;
  /** Policy documents, each of which the manifest names by its SHA-256. */
  readonly policies: readonly Uint8Array[];
  /** The latest transition as the caller knows it; `null` for the first manifest. */
  readonly previous: Digest | null;
  /** 32 to 128 random hex digits. A retry must use the same key. */
  readonly idempotencyKey: string;
  /** SubjectPublicKeyInfo of the key that the caller proved to hold; `null` for none. */
  readonly callerKey: Uint8Array | null;
}

/** Certificates are DER. */
export interface SetManifestResponse {
  readonly transition: Digest;
  readonly generation: number;
  readonly rootCertificate: Uint8Array;
  readonly meshCertificate: Uint8Array;
  /** One for each owner that the manifest names. */
  readonly shares: readonly SealedShare[];
}

/**
 * Sets the mesh manifest. Rejects without changing anything with
 * MESH_ERR_COORDINATOR_MANIFEST_INVALID, _NOT_OWNER, _MANIFEST_CONFLICT or _IDEMPOTENCY_KEY, or
 * with _NEEDS_RECOVERY if the state is outdated. After _STORE_UNAVAILABLE the manifest may have
 * been set, so repeat the same request.
 */
export async function setManifest(
  ports: CoordinatorPorts,
  request: SetManifestRequest,
): Promise<SetManifestResponse> {
  const { cell, history, keys } = ports;
  checkIdempotencyKey(request.idempotencyKey);
  const manifest = readManifest(request.manifest);
  checkManifestRules(manifest);
  checkPolicies(ports, manifest, request.policies);
  await settlePending(ports);
  const again = await redeliver(ports, request);
  if (again) {
    if (again.replaced !== null) await authoriseBy(ports, again.replaced, request.callerKey);
    return again.response;
  }
  const base = cell.published.status === 'empty' && cell.current === null ? null : cell.take();
  if (base !== null && (await isRepeated(ports, base, request))) return responseOf(ports, base);
  if (base !== null) authorise(ports, base.manifest, request.callerKey);
  const previous = base?.record.transition ?? null;
  if (request.previous !== previous) throw conflict(request.previous, previous);
  const engine = base?.engine ?? keys.createSeed();

  // Store the content and create the keys and certificates. None of this takes effect until the
  // commit.
  for (const policy of request.policies) await history.put('policies', policy);
  const manifestDigest = await history.put('manifests', request.manifest);
  const transition = await history.put(
    'transitions',
    encodeTransition({ manifest: manifestDigest, previous }),
  );
  const unverified = {
    record: engine.sign(transition),
    generation: (base?.generation ?? 0) + 1,
    manifest,
    manifestBytes: request.manifest,
    manifests: [...(base?.manifests ?? []), manifestDigest],
    chain: [...(base?.chain ?? []), transition],
  };
  const next = stateOf(ports, unverified, { engine, meshKey: keys.createMeshKey() });
  const response = responseOf(ports, next);
  const delivery = await storeShares(ports, next, request, response);
  try {
    await commit(ports, base, next);
    return response;
  } catch (error) {
    // Keep the shares unless the commit definitely lost. If dropping them fails, they are evicted
    // later.
    if (codeOf(error) === 'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT')
      await history.dropDelivery(delivery).catch((cause: unknown) => {
        ports.warn('dropping the seed shares of a conflicting request', cause);
      });
    throw error;
  }
}

/**
 * An earlier attempt whose response was lost may have committed. If so, this request must build on
 * it, and its keys exist only in this process.
 */
async function settlePending(ports: CoordinatorPorts): Promise<void> {
  if (!ports.cell.isPending) return;
  await checkHistory(ports).catch((cause: unknown) => {
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
      'Cannot set the manifest: the history is unavailable, so the result of the previous attempt is unknown.',
      { cause },
    );
  });
}

function checkPolicies(
  { keys }: CoordinatorPorts,
  manifest: MeshManifest,
  policies: readonly Uint8Array[],
): void {
  for (const policy of policies) {
    const digest = keys.digest(policy);
    if (policy.length > POLICY_BYTES_MAX || !Object.hasOwn(manifest.policies, digest))
      throw coordinatorError(
        'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
        policy.length > POLICY_BYTES_MAX
          ? `Policy ${digest} is ${policy.length} bytes; the limit is ${POLICY_BYTES_MAX}.`
          : `Policy ${digest} is not listed in the manifest.`,
      );
  }
}

function authorise(
  { keys }: CoordinatorPorts,
  { workloadOwnerKeyDigests }: MeshManifest,
  callerKey: Uint8Array | null,
): void {
  if (callerKey !== null && workloadOwnerKeyDigests.includes(keys.digest(callerKey))) return;
  const found = callerKey === null ? 'no key' : `key ${keys.digest(callerKey)}`;
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_NOT_OWNER',
    `Cannot set the manifest: a workload owner key of the current manifest is required, but the caller has ${found}.`,
  );
}

/** Whether this is a retry of the request that created the current state. */
async function isRepeated(
  ports: CoordinatorPorts,
  base: CoordinatorState,
  { manifest, previous, callerKey }: SetManifestRequest,
): Promise<boolean> {
  const before = base.chain.at(-2);
  const manifestBefore = base.manifests.at(-2);
  if (before === undefined || manifestBefore === undefined || previous !== before) return false;
  if (base.manifests.at(-1) !== ports.keys.digest(manifest)) return false;
  await authoriseBy(ports, manifestBefore, callerKey);
  return true;
}

/** Like `authorise`, against a manifest from the history. */
async function authoriseBy(
  ports: CoordinatorPorts,
  manifest: Digest,
  callerKey: Uint8Array | null,
): Promise<void> {
  authorise(ports, readManifest(await ports.history.get('manifests', manifest)), callerKey);
}

/**
 * Commits the new state with a compare-and-swap, then updates memory and the minimum generation.
 */
async function commit(
  ports: CoordinatorPorts,
  base: CoordinatorState | null,
  next: CoordinatorState,
): Promise<void> {
  const { cell, history } = ports;
  const expected = base?.record.transition ?? null;
  cell.prepare(base, next);
  const result = await history.compareAndSwap(expected, next.record);
  // If the response was lost, reread the record to see which writer won.
  const found =
    result.type === 'swapped'
      ? next.record
      : result.type === 'mismatch'
        ? result.found
        : await reread(ports, expected, result.cause);
  if (!isSameRecord(found, next.record)) {
    cell.forget(next);
    // Report corruption as corruption. Only a valid transition of this mesh is a conflict.
    await checkHistory(ports);
    throw conflict(expected, found?.transition ?? null);
  }
  cell.swap(base, next);
  await ports.minimum.raise(minimumOf(next)).catch((error: unknown) => {
    // The manifest is already set. The history watcher raises the minimum on its next read.
    ports.warn('raising the minimum generation', error);
  });
  await checkHistory(ports).catch((error: unknown) => {
    ports.warn('reading the history after setting a manifest', error);
  });
}

/**
 * After a lost response, the swap counts as failed only if another writer's transition is now the
 * latest.
 */
async function reread(
  { history }: CoordinatorPorts,
  expected: Digest | null,
  cause: unknown,
): Promise<LatestRecord | null> {
  const unknownOutcomeError = (cause: unknown): Error =>
    coordinatorError(
      'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
      'The history did not confirm whether the manifest was set.',
      { cause },
    );
  const found = await history.latest().catch((error: unknown) => {
    throw unknownOutcomeError(error);
  });
  if ((found?.transition ?? null) === expected) throw unknownOutcomeError(cause);
  return found;
}

const responseOf = ({ keys }: CoordinatorPorts, state: CoordinatorState): SetManifestResponse => ({
  ...summaryOf(state),
  rootCertificate: state.authority.rootCertificate,
  meshCertificate: state.authority.meshCertificate,
  shares: keys.sealShares(state.engine, state.manifest.seedShareOwnerKeys),
});

const conflict = (expected: Digest | null, found: Digest | null): Error =>
  coordinatorError(
    'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT',
    `Cannot set the manifest on top of transition ${expected ?? 'none'}: the latest is ${found ?? 'none'}.`,
    { details: { expected, found } },
  );

/*
 * Seed share delivery. Each manifest encrypts the seed for the owners that it lists. The shares are
 * stored from before the commit until their receipt is confirmed, because without them a mesh that
 * loses all its Coordinators cannot be recovered.
 */

/** A stored delivery, as JSON. It contains no secrets. */
interface Delivery {
  /** SHA-256 of the idempotency key. */
  readonly key: Digest;
  /** SHA-256 over the idempotency key and the manifest. */
  readonly request: Digest;
  /** Identifies the seed: the SubjectPublicKeyInfo of its transition signing key, in hex. */
  readonly signingKey: string;
  readonly transition: Digest;
  readonly rootCertificate: string;
  readonly meshCertificate: string;
  readonly shares: readonly SealedShare[];
}

/** A stored response. */
interface Redelivery {
  readonly response: SetManifestResponse;
  /** The replaced manifest, whose owners may fetch the response; `null` for the first manifest. */
  readonly replaced: Digest | null;
}

const utf8 = new TextEncoder();

/** Throws MESH_ERR_COORDINATOR_IDEMPOTENCY_KEY if the key is malformed or short enough to guess. */
function checkIdempotencyKey(key: string): void {
  if (/^[0-9a-f]{32,128}$/.test(key)) return;
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_IDEMPOTENCY_KEY',
    `The idempotency key must be 32 to 128 lower-case hex digits, got ${key.length} characters.`,
  );
}

const keyDigest = (
  { keys }: CoordinatorPorts,
  { idempotencyKey }: Pick<SetManifestRequest, 'idempotencyKey'>,
): Digest => keys.digest(utf8.encode(idempotencyKey));

const requestDigest = (
  { keys }: CoordinatorPorts,
  { idempotencyKey, manifest }: Pick<SetManifestRequest, 'idempotencyKey' | 'manifest'>,
): Digest => keys.digest(concatBytes(utf8.encode(`${idempotencyKey}\0`), manifest));

/** Stores the response before the commit. Resolves to its ID once it is durable. */
async function storeShares(
  ports: CoordinatorPorts,
  { record, engine }: CoordinatorState,
  request: SetManifestRequest,
  response: SetManifestResponse,
): Promise<Digest> {
  const id = ports.keys.digest(encodeLatest(record));
  const delivery: Delivery = {
    key: keyDigest(ports, request),
    request: requestDigest(ports, request),
    signingKey: hexOf(engine.signingKey),
    transition: response.transition,
    rootCertificate: hexOf(response.rootCertificate),
    meshCertificate: hexOf(response.meshCertificate),
    shares: response.shares,
  };
  await ports.history.saveDelivery(id, utf8.encode(JSON.stringify(delivery)));
  return id;
}

/**
 * Returns the stored response to a repeated request, even after the Coordinator has restarted.
 * Returns `undefined` if the request never committed, or if its shares were confirmed.
 */
async function redeliver(
  ports: CoordinatorPorts,
  request: SetManifestRequest,
): Promise<Redelivery | undefined> {
  const wanted = requestDigest(ports, request);
  const candidates = (await storedDeliveries(ports)).filter(({ request }) => request === wanted);
  if (candidates.length === 0) return undefined;
  const state = ports.cell.current ?? (await readUnverified(ports));
  if (state === null) return undefined;
  // Each attempt at the first manifest created its own seed. Use the one that signed the history.
  const own = candidates.find(
    ({ signingKey, transition }) =>
      state.chain.includes(transition) &&
      ports.keys.isSignedBy(bytesOfHex(signingKey) ?? new Uint8Array(), state.record),
  );
  if (own === undefined) return undefined;
  const at = state.chain.indexOf(own.transition);
  const response = {
    transition: own.transition,
    generation: at + 1,
    rootCertificate: bytesOfHex(own.rootCertificate) ?? new Uint8Array(),
    meshCertificate: bytesOfHex(own.meshCertificate) ?? new Uint8Array(),
    shares: own.shares,
  };
  return { response, replaced: state.manifests[at - 1] ?? null };
}

/** Confirms that the shares were received, so that they are not handed out again. Idempotent. */
export async function confirmShares(
  ports: CoordinatorPorts,
  request: Pick<SetManifestRequest, 'idempotencyKey'>,
): Promise<void> {
  checkIdempotencyKey(request.idempotencyKey);
  const wanted = keyDigest(ports, request);
  for (const { id, key } of await storedDeliveries(ports))
    if (key === wanted) await ports.history.dropDelivery(id);
}

/** Skips corrupt deliveries, which are evicted eventually. */
async function storedDeliveries({ history }: Pick<CoordinatorPorts, 'history'>) {
  const stored = await history.deliveries();
  return stored.flatMap(({ id, bytes }) => {
    const delivery = parseDelivery(bytes);
    return delivery === undefined ? [] : [{ ...delivery, id }];
  });
}

const isShare = (value: unknown): value is SealedShare =>
  typeof value === 'object' &&
  value !== null &&
  typeof (value as Partial<SealedShare>).owner === 'string' &&
  typeof (value as Partial<SealedShare>).ciphertext === 'string';

const isHex = (value: unknown): value is string =>
  typeof value === 'string' && bytesOfHex(value) !== undefined;

function isDelivery(value: unknown): value is Delivery {
  const one = value as Partial<Delivery> | null;
  return (
    typeof one === 'object' &&
    one !== null &&
    isDigest(String(one.key)) &&
    isDigest(String(one.request)) &&
    isDigest(String(one.transition)) &&
    [one.signingKey, one.rootCertificate, one.meshCertificate].every(isHex) &&
    Array.isArray(one.shares) &&
    one.shares.every(isShare)
  );
}

function parseDelivery(bytes: Uint8Array): Delivery | undefined {
  try {
    const value: unknown = JSON.parse(new TextDecoder().decode(bytes));
    return isDelivery(value) ? value : undefined;
  } catch {
    // Treat invalid JSON like any other corrupt delivery.
    return undefined;
  }
}
