/** Sets and reads a Coordinator's manifest. Documented in `runtime/coordinator-calls.ts`. */
import { hash, randomBytes } from 'node:crypto';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { readManifest } from '../../../actors/coordinator/read-history.ts';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { isDigest } from '../../../machines/kernel/ids.ts';
import type { UserApiClient } from '../../coordinator/rpc/client.ts';
import { warn, type ProgressOptions } from '../deploy-context.ts';
import { expandDigest } from '../digests.ts';
import { deployError } from '../errors.ts';
import { scriptCall } from '../script-call.ts';
import {
  connectTo,
  manifestFor,
  attest,
  readBytes,
  workloadOwnerKey,
  type CoordinatorTarget,
} from './connection.ts';
import {
  checkRoot,
  saveHistory,
  saveShares,
  savedTransitions,
  makeFolder,
  readSignature,
  assertNoEarlierMesh,
  fetchNewHistory,
  writeAuthority,
  writeTo,
  type ManifestSignature,
} from './owner-files.ts';
import { withOwnerLock, manifestPathIn, setAndRecord } from './owner-manifest.ts';

export interface SetManifestOptions extends CoordinatorTarget {
  /** A manifest, or the path of one. It replaces `manifest.json` in `folder`, which is the default. */
  readonly manifest?: string | MeshManifest | undefined;
  /** The transition of the active manifest, or its first digits. Required for every manifest except the first. */
  readonly previous?: string | undefined;
  /** The path of a workload owner's key. Default: the key in `folder`. */
  readonly key?: string | undefined;
  /** The paths of policy documents that the manifest refers to. Default: none. */
  readonly policies?: readonly string[] | undefined;
  /** The path of a signature from `mesh coordinator sign`, instead of `key` and `previous`. */
  readonly signature?: string | undefined;
  /** The folder for the seed shares and CA certificates. Default: `seed-shares` in `folder`. */
  readonly out?: string | undefined;
}

export interface SetManifestResult {
  /** The hash that identifies the manifest in the history. Pass it as `previous` to replace the manifest. */
  readonly transition: string;
  readonly generation: number;
  /** The paths of the CA certificates. Both are absent if the same call had already succeeded. */
  readonly rootCa?: string;
  readonly meshCa?: string;
  /** The saved seed shares, each with the SHA-256 of its owner's key. */
  readonly shares: readonly { readonly owner: string; readonly path: string }[];
}

export const setManifest = (options: SetManifestOptions): Promise<SetManifestResult> =>
  scriptCall('setManifest', options, ['folder'], () =>
    withOwnerLock(options.folder, () => set(options)),
  );

async function set(options: SetManifestOptions): Promise<SetManifestResult> {
  const { folder, onProgress } = options;
  const { bytes, manifest } = manifestFor(folder, options.manifest);
  const policies = (options.policies ?? []).map(readBytes);
  const shares = resolve(options.out ?? join(folder, 'seed-shares'));
  await using client = await connectTo(options, workloadOwnerKey(folder, options.key));
  await attest(client, manifest);
  const signature = options.signature === undefined ? undefined : readSignature(options.signature);
  const previous = signature?.previous ?? (await resolveTransition(options.previous ?? '', client));
  const request = { folder, shares, manifest: bytes, policies, previous, signature, onProgress };
  const setOnce = async (): Promise<SetManifestResult> => {
    const done =
      previous === '' ? await findEarlierResult(client, join(folder, 'verified'), bytes) : null;
    return done === null ? setAndSave(client, request) : { ...done, shares: [] };
  };
  const path = manifestPathIn(folder);
  const { manifest: given = path } = options;
  if (!existsSync(path) || (typeof given === 'string' && resolve(given) === resolve(path)))
    return await setOnce();
  // The file may have edits that were never set, and so exist nowhere else.
  return await setAndRecord(path, bytes, async () => {
    const result = await setOnce();
    if (!readFileSync(path).equals(bytes))
      await writeTo(folder, 'manifest.json.old', readFileSync(path));
    return result;
  });
}

export interface ActiveManifest {
  readonly generation: number;
  readonly transition: string;
  readonly manifest: MeshManifest;
  /** The manifest exactly as it was set. */
  readonly text: string;
}

export const getManifest = (options: CoordinatorTarget): Promise<ActiveManifest> =>
  scriptCall('getManifest', options, ['folder'], async () => {
    await using client = await connectTo(options);
    return await activeManifestOf(client);
  });

/** Rejects with MESH_ERR_COORDINATOR_NO_MANIFEST if no manifest has been set. */
export async function activeManifestOf({ userApi }: UserApiClient): Promise<ActiveManifest> {
  const { manifests, transitionHashes, generation } = await userApi.getManifests({});
  const bytes = Buffer.from(manifests.at(-1) ?? []);
  return {
    generation: Number(generation),
    transition: Buffer.from(transitionHashes.at(-1) ?? []).toString('hex'),
    manifest: readManifest(bytes),
    text: bytes.toString('utf8'),
  };
}

/**
 * Detects a repeated command: this owner already set these exact bytes, they are active, and the
 * seed shares are saved.
 */
async function findEarlierResult(client: UserApiClient, historyFolder: string, bytes: Uint8Array) {
  const transitions = savedTransitions(historyFolder);
  const transition = transitions.at(-1);
  const generation = transitions.length;
  const file = join(historyFolder, `manifest-${String(generation)}.json`);
  if (transition === undefined || !existsSync(file) || !readFileSync(file).equals(bytes))
    return null;
  const hasShares = existsSync(join(dirname(historyFolder), 'seed-shares', 'root-ca.pem'));
  return hasShares && transition === (await latestTransition(client))
    ? { transition, generation }
    : null;
}

/**
 * Returns the latest transition, which a newly prepared manifest replaces. Empty if no manifest is
 * set.
 */
export async function latestTransition({ userApi }: UserApiClient): Promise<string> {
  const { transitionHash } = await userApi.getStatus({});
  return Buffer.from(transitionHash).toString('hex');
}

/** Expands an abbreviated transition hash against the Coordinator's history. */
export async function resolveTransition(given: string, client: UserApiClient): Promise<string> {
  if (given === '' || isDigest(given)) return given;
  const { transitionHashes } = await client.userApi.getManifests({});
  const known = transitionHashes.map((hash) => Buffer.from(hash).toString('hex'));
  const found = await expandDigest(given, known);
  if (found !== undefined) return found;
  throw deployError('MESH_ERR_CLI_USAGE', `No transition hash starts with ${given}.`);
}

/** A manifest to set, and the folders in which to save the response. */
interface ManifestToSet extends ProgressOptions {
  /** The folder of the Coordinator or its owner. */
  readonly folder: string;
  readonly shares: string;
  /** The manifest's exact bytes. */
  readonly manifest: Uint8Array<ArrayBuffer>;
  readonly policies: Uint8Array<ArrayBuffer>[];
  /** The transition to replace, as 64 hex digits; empty for the first manifest. */
  readonly previous: string;
  /** The owner's offline signature, if the owner's key is on another computer. */
  readonly signature?: ManifestSignature | undefined;
}

/**
 * Sets the manifest on a Coordinator that was already attested. Throws the RPC's errors and
 * MESH_ERR_CLI_OUTPUT.
 */
export async function setAndSave(
  client: UserApiClient,
  { folder, shares, manifest, policies, previous, signature, onProgress }: ManifestToSet,
) {
  makeFolder(shares);
  if (previous === '' && !existsSync(join(shares, PENDING_FILE)))
    await assertNoEarlierMesh(shares, client);
  const idempotencyKey = await idempotencyKeyOf(shares, hash('sha256', manifest), previous);
  const response = await client.userApi.setManifest({
    manifest,
    policies,
    previousTransitionHash: Buffer.from(previous, 'hex'),
    idempotencyKey,
    ...(signature && {
      ownerKey: Buffer.from(signature.ownerKey, 'base64'),
      ownerSignature: Buffer.from(signature.ownerSignature, 'base64'),
    }),
  });
  const files = await saveShares(shares, response);
  const authority = await writeAuthority(shares, response);
  await fetchAndSaveHistory(join(folder, 'verified'), client, { onProgress });
  // The Coordinator now forgets its response. From here on, `findEarlierResult` recognizes a retry by the saved history.
  if (files.length > 0) await client.userApi.confirmSeedShares({ idempotencyKey });
  rmSync(join(shares, PENDING_FILE), { force: true });
  const transition = Buffer.from(response.transitionHash).toString('hex');
  return { transition, generation: Number(response.generation), ...authority, shares: files };
}

/**
 * Saves the history as `verify` does. Together with a seed share, the copy can restore a lost
 * history.
 */
async function fetchAndSaveHistory(
  historyFolder: string,
  client: UserApiClient,
  options: ProgressOptions,
): Promise<void> {
  try {
    const history = await fetchNewHistory(historyFolder, client);
    checkRoot(history, join(historyFolder, 'root-ca.pem'));
    await saveHistory(historyFolder, history);
  } catch (error) {
    // Not fatal: the manifest is already set.
    warn(
      options,
      `Cannot save the history in ${historyFolder}: ${String(error)} Run mesh coordinator verify.`,
    );
  }
}

const PENDING_FILE = '.set-manifest';
const IDEMPOTENCY_BYTES = 32;

/** Whether a call that set the folder's `manifest.json` as the first manifest was interrupted. */
export function isFirstManifestPending(folder: string): boolean {
  const path = join(folder, 'seed-shares', PENDING_FILE);
  if (!existsSync(path)) return false;
  return readFileSync(path, 'utf8').startsWith(
    `${hash('sha256', manifestFor(folder, undefined).bytes)}::`,
  );
}

/**
 * Returns the same key for every retry of a request until it succeeds. If the response to the first
 * SetManifest is lost, this key is what retrieves its seed shares.
 */
async function idempotencyKeyOf(
  folder: string,
  manifest: string,
  previous: string,
): Promise<string> {
  const prefix = `${manifest}:${previous}:`;
  const path = join(folder, PENDING_FILE);
  const saved = existsSync(path) ? readFileSync(path, 'utf8') : '';
  if (saved.startsWith(prefix)) return saved.slice(prefix.length);
  const key = randomBytes(IDEMPOTENCY_BYTES).toString('hex');
  await writeTo(folder, PENDING_FILE, `${prefix}${key}`, 0o600);
  return key;
}
