/**
 * The owner's local copy of a mesh, in a folder that `verify` and `set-manifest` write:
 *
 *     manifest-1.json …   every manifest that was set, by generation
 *     transitions         their transition hashes, one per line
 *     latest              the latest transition, signed by the seed
 *     root-ca.pem mesh-ca.pem
 *
 * Together with a seed share, this copy can restore a lost history. It also detects a history that
 * was rolled back.
 */
import { X509Certificate, hash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { isDigest } from '../../../machines/kernel/ids.ts';
import { pemOf } from '../../coordinator/attested-tls/tls-identity.ts';
import type { UserApiClient } from '../../coordinator/rpc/client.ts';
import type {
  GetManifestsResponse,
  SetManifestResponse,
} from '../../coordinator/rpc/generated/user-api.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { readSavedText } from '../../system/saved-text.ts';
import { deployError } from '../errors.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const manifestName = (generation: number): string => `manifest-${String(generation)}.json`;

/** Fetches the whole history, in as many requests as needed. */
export async function fetchHistory(
  { userApi }: Pick<UserApiClient, 'userApi'>,
  start?: GetManifestsResponse,
) {
  let whole = start ?? (await userApi.getManifests({ firstGeneration: 1n }));
  while (whole.manifests.length < whole.generation) {
    const firstGeneration = BigInt(whole.manifests.length + 1);
    const next = await userApi.getManifests({ firstGeneration });
    // A manifest may be set between requests. It extends the same chain, so the latest response
    // describes the head.
    if (next.manifests.length === 0) break;
    const manifests = [...whole.manifests, ...next.manifests];
    const transitionHashes = [...whole.transitionHashes, ...next.transitionHashes];
    whole = { ...next, manifests, transitionHashes, firstGeneration: 1n };
  }
  return whole;
}

/** Like `fetchHistory`, for `saveHistory`. The manifests that `folder` already has are not fetched, and are left empty. */
export async function fetchNewHistory(folder: string, client: Pick<UserApiClient, 'userApi'>) {
  const known = savedTransitions(folder);
  const before = known.slice(0, -1);
  const isComplete = known.every((_, index) => existsSync(join(folder, manifestName(index + 1))));
  if (before.length === 0 || !isComplete) return fetchHistory(client);
  const page = await client.userApi.getManifests({ firstGeneration: BigInt(known.length) });
  // Each transition is a hash of all earlier ones, so one comparison covers them.
  if (hex(page.transitionHashes[0] ?? new Uint8Array()) !== known.at(-1))
    return fetchHistory(client);
  return fetchHistory(client, {
    ...page,
    manifests: [...before.map(() => new Uint8Array()), ...page.manifests],
    transitionHashes: [...before.map((id) => Buffer.from(id, 'hex')), ...page.transitionHashes],
  });
}

/** Saves the history to the folder. Manifests that are already saved are not rewritten. */
export async function saveHistory(folder: string, response: GetManifestsResponse) {
  makeFolder(folder);
  const known = savedTransitions(folder);
  const ids = response.transitionHashes.map(hex);
  const manifests: string[] = [];
  for (const [index, manifest] of response.manifests.entries()) {
    const name = manifestName(index + 1);
    const isSaved = known[index] === ids[index] && existsSync(join(folder, name));
    manifests.push(isSaved ? join(folder, name) : await writeTo(folder, name, manifest));
  }
  const latest = await writeTo(folder, 'latest', response.latest);
  const transitions = await writeTo(folder, 'transitions', `${ids.join('\n')}\n`);
  return { manifests, transitions, latest, ...(await writeAuthority(folder, response)) };
}

/** Returns the saved transitions, oldest first, or an empty list. */
export function savedTransitions(folder: string): readonly string[] {
  const path = join(folder, 'transitions');
  return existsSync(path) ? readFileSync(path, 'utf8').split('\n').filter(Boolean) : [];
}

/**
 * Reads the saved history in order to restore it. Throws MESH_ERR_CLI_INPUT if it is incomplete.
 */
export function readSavedHistory(folder: string) {
  const transitions = savedTransitions(folder);
  const manifests = transitions.map((_, index) => join(folder, manifestName(index + 1)));
  const latest = join(folder, 'latest');
  const missing = [latest, ...manifests].find((path) => !existsSync(path));
  if (transitions.length === 0 || missing !== undefined)
    throw deployError(
      'MESH_ERR_CLI_INPUT',
      `Cannot read the history in ${folder}: ${missing ?? 'transitions'} is missing.`,
      { hint: 'Specify the folder written by `mesh coordinator verify`.' },
    );
  return {
    latest: new Uint8Array(readFileSync(latest)),
    manifests: manifests.map((path) => new Uint8Array(readFileSync(path))),
  };
}

/** Maximum bytes of manifests per request, leaving room for the other fields. */
const PART_BYTES_MAX = 2 * 1024 * 1024;
const PART_MANIFESTS_MAX = 256;

/** Restores a Coordinator's history, in batches of manifests. */
export async function restoreHistory(
  { userApi }: Pick<UserApiClient, 'userApi'>,
  { latest, manifests }: ReturnType<typeof readSavedHistory>,
  secrets: () => { readonly seed: Uint8Array<ArrayBuffer>; readonly salt: Uint8Array<ArrayBuffer> },
): Promise<void> {
  let previousTransitionHash: Uint8Array = new Uint8Array();
  for (let at = 0; at < manifests.length;) {
    const part: Uint8Array<ArrayBuffer>[] = [];
    let bytes = 0;
    while (at < manifests.length && part.length < PART_MANIFESTS_MAX) {
      const next = manifests[at] ?? new Uint8Array();
      if (part.length > 0 && bytes + next.length > PART_BYTES_MAX) break;
      bytes += next.length;
      part.push(next);
      at++;
    }
    const request = { manifests: part, previousTransitionHash, latest, ...secrets() };
    ({ transitionHash: previousTransitionHash } = await userApi.restoreHistory(request));
  }
}

const publicKeyOf = (certificate: Buffer | Uint8Array): Buffer =>
  new X509Certificate(certificate).publicKey.export({ type: 'spki', format: 'der' });

/** Checks that the root's key matches the saved one. If none is saved yet, any key is accepted. */
export function checkRoot(
  { rootCaCert }: Pick<GetManifestsResponse, 'rootCaCert'>,
  knownPath: string,
): void {
  if (!existsSync(knownPath)) return;
  if (publicKeyOf(readFileSync(knownPath)).equals(publicKeyOf(rootCaCert))) return;
  throw new Error(`The root's key differs from the one in ${knownPath}.`);
}

/* Seed shares: one file per owner, never overwritten. */

const SUFFIX = '.share';
const ID_CHARS = 16;

/** Returns the paths of the shares in a folder, or an empty list if the folder does not exist. */
export const sharesIn = (folder: string): readonly string[] =>
  existsSync(folder)
    ? readdirSync(folder)
        .filter((name) => name.endsWith(SUFFIX))
        .map((name) => join(folder, name))
    : [];

/**
 * Returns the share encrypted for this key (SubjectPublicKeyInfo), if the folder has exactly one.
 */
export function shareFor(folder: string, owner: Uint8Array): string | undefined {
  const id = hash('sha256', owner).slice(0, ID_CHARS);
  const found = sharesIn(folder).filter((path) => path.startsWith(join(folder, id)));
  return found.length === 1 ? found[0] : undefined;
}

/**
 * If seed shares exist but the Coordinator is empty, it has lost its history, and a first manifest
 * would start a different mesh in its place. Throws MESH_ERR_CLI_USAGE in that case.
 */
export async function assertNoEarlierMesh(folder: string, client: UserApiClient): Promise<void> {
  if (sharesIn(folder).length === 0) return;
  const { state } = await client.userApi.getStatus({});
  if (state !== 'empty') return;
  throw deployError(
    'MESH_ERR_CLI_USAGE',
    `Cannot set a first manifest: ${folder} contains the seed share of a mesh whose history is lost.`,
    {
      hint:
        'Restore that mesh with `mesh coordinator recover --history FOLDER`. ' +
        'To start a new mesh, specify another folder for its shares with --out.',
    },
  );
}

/**
 * Saves the seed shares from a SetManifest response. All shares of a mesh decrypt to the same seed,
 * so an existing file is kept; a share of another mesh gets a different name. Shares are encrypted,
 * but the files are still private.
 */
export async function saveShares(
  folder: string,
  response: Pick<SetManifestResponse, 'seedShares' | 'rootCaCert'>,
) {
  const isSameMesh = isRootOf(folder, response.rootCaCert);
  const mesh = isSameMesh ? '' : `-${hash('sha256', response.rootCaCert).slice(0, 8)}`;
  const saved: { readonly owner: string; readonly path: string }[] = [];
  for (const { ownerKey, ciphertext } of response.seedShares) {
    const owner = hash('sha256', ownerKey);
    const name = `${owner.slice(0, ID_CHARS)}${mesh}${SUFFIX}`;
    const path = join(folder, name);
    if (!existsSync(path)) await writeTo(folder, name, ciphertext, 0o600);
    saved.push({ owner, path });
  }
  return saved;
}

function isRootOf(folder: string, rootCaCert: Uint8Array): boolean {
  try {
    checkRoot({ rootCaCert }, join(folder, 'root-ca.pem'));
    return true;
  } catch {
    // The file holds a different root or is not a certificate. Either way, it does not belong to
    // these shares.
    return false;
  }
}

/*
 * Files for offline signing: they carry a manifest to the computer with the owner's key, and the
 * signature back.
 */

const transition = z.string().refine((text) => text === '' || isDigest(text));

/** The manifest to sign, in a form that the signer can read. */
const preparedSchema = z.strictObject({
  kind: z.literal('ManifestToSign'),
  version: z.literal(1),
  /** The transition to replace; empty for the first manifest. */
  previous: transition,
  /** The manifest's exact text. */
  manifest: z.string(),
});

const signatureSchema = z.strictObject({
  kind: z.literal('ManifestSignature'),
  version: z.literal(1),
  previous: transition,
  ownerKey: z.base64(),
  ownerSignature: z.base64(),
});

export type PreparedManifest = z.output<typeof preparedSchema>;
export type ManifestSignature = z.output<typeof signatureSchema>;

function read<Schema extends z.ZodType>(path: string, schema: Schema, hint: string) {
  try {
    return schema.parse(JSON.parse(readSavedText(path)));
  } catch (cause) {
    const found = `${path} is not the kind of file that this command expects.`;
    throw deployError('MESH_ERR_CLI_INPUT', found, { cause, hint });
  }
}

/** Reads a prepared manifest. Throws MESH_ERR_CLI_INPUT. */
export const readPrepared = (path: string): PreparedManifest =>
  read(
    path,
    preparedSchema,
    'Create the file with `mesh coordinator set-manifest FILE --prepare OUT`.',
  );

/** Reads a manifest signature. Throws MESH_ERR_CLI_INPUT. */
export const readSignature = (path: string): ManifestSignature =>
  read(path, signatureSchema, 'Create the file with `mesh coordinator sign FILE`.');

/* Output files: written atomically, and private where necessary. */

/** Creates the folder with mode 0700 if it is missing. Throws MESH_ERR_CLI_OUTPUT. */
export function makeFolder(folder: string): void {
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  } catch (cause) {
    const found = errorMessage(cause);
    throw deployError('MESH_ERR_CLI_OUTPUT', `Cannot create the folder ${folder}: ${found}.`, {
      cause,
    });
  }
}

/** Writes a file (default mode 0644) and resolves to its path. Throws MESH_ERR_CLI_OUTPUT. */
export async function writeTo(
  folder: string,
  name: string,
  content: string | Uint8Array,
  mode = 0o644,
): Promise<string> {
  const path = join(folder, name);
  try {
    await writeFileAtomic(path, content, { mode });
    return path;
  } catch (cause) {
    throw deployError('MESH_ERR_CLI_OUTPUT', `Cannot write ${path}.`, { cause });
  }
}

/** Writes the root and mesh CA certificates as PEM. */
export async function writeAuthority(
  folder: string,
  { rootCaCert, meshCaCert }: { readonly rootCaCert: Uint8Array; readonly meshCaCert: Uint8Array },
) {
  return {
    rootCa: await writeTo(folder, 'root-ca.pem', pemOf(rootCaCert)),
    meshCa: await writeTo(folder, 'mesh-ca.pem', pemOf(meshCaCert)),
  };
}
