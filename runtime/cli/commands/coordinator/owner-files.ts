/**
 * What the owner of a mesh keeps of it, in a folder that `verify` and `set-manifest` write:
 *
 *     manifest-1.json …   every manifest that was set, by generation
 *     transitions         their transitions, one a line
 *     latest              the latest transition, signed by the seed
 *     root-ca.pem mesh-ca.pem
 *
 * With a seed share it restores a history that was lost, and an older history is told by it.
 */
import { X509Certificate, createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { isDigest } from '../../../../machines/kernel/ids.ts';
import { pemOf } from '../../../coordinator/attested-tls/tls-identity.ts';
import type { UserApiClient } from '../../../coordinator/rpc/client.ts';
import type {
  GetManifestsResponse,
  SetManifestResponse,
} from '../../../coordinator/rpc/generated/user-api.ts';
import { writeFileAtomic } from '../../../system/durable.ts';
import { readSavedText } from '../../../system/saved-text.ts';
import { cliError } from '../../errors.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const manifestName = (generation: number): string => `manifest-${String(generation)}.json`;

/** The whole history, however many answers it takes. */
export async function wholeHistory({ userApi }: Pick<UserApiClient, 'userApi'>) {
  let whole = await userApi.getManifests({ firstGeneration: 1n });
  while (whole.manifests.length < whole.generation) {
    const firstGeneration = BigInt(whole.manifests.length + 1);
    const next = await userApi.getManifests({ firstGeneration });
    // Set meanwhile: what was read belongs to the same chain, of which the new end counts.
    if (next.manifests.length === 0) break;
    const manifests = [...whole.manifests, ...next.manifests];
    const transitionHashes = [...whole.transitionHashes, ...next.transitionHashes];
    whole = { ...next, manifests, transitionHashes, firstGeneration: 1n };
  }
  return whole;
}

/** Writes it down; content that is there already stays. */
export async function keepMesh(folder: string, answer: GetManifestsResponse) {
  makeFolder(folder);
  const known = keptTransitions(folder);
  const ids = answer.transitionHashes.map(hex);
  const manifests: string[] = [];
  for (const [index, manifest] of answer.manifests.entries()) {
    const name = manifestName(index + 1);
    const isKept = known[index] === ids[index] && existsSync(join(folder, name));
    manifests.push(isKept ? join(folder, name) : await writeTo(folder, name, manifest));
  }
  const latest = await writeTo(folder, 'latest', answer.latest);
  const transitions = await writeTo(folder, 'transitions', `${ids.join('\n')}\n`);
  return { manifests, transitions, latest, ...(await writeAuthority(folder, answer)) };
}

/** Transitions that were written down, the first one first; none where the folder has none. */
export function keptTransitions(folder: string): readonly string[] {
  const path = join(folder, 'transitions');
  return existsSync(path) ? readFileSync(path, 'utf8').split('\n').filter(Boolean) : [];
}

/** What is written down, to restore a history with. MESH_ERR_CLI_INPUT for a folder that has no whole one. */
export function readKeptMesh(folder: string) {
  const transitions = keptTransitions(folder);
  const manifests = transitions.map((_, index) => join(folder, manifestName(index + 1)));
  const latest = join(folder, 'latest');
  const missing = [latest, ...manifests].find((path) => !existsSync(path));
  if (transitions.length === 0 || missing !== undefined)
    throw cliError(
      'MESH_ERR_CLI_INPUT',
      `Reading the history in ${folder}: ${missing ?? 'transitions'} is missing.`,
      { hint: 'Name the folder that `mesh coordinator verify` has written.' },
    );
  return {
    latest: new Uint8Array(readFileSync(latest)),
    manifests: manifests.map((path) => new Uint8Array(readFileSync(path))),
  };
}

/** As many bytes of manifests as one request takes with the rest. */
const PART_BYTES_MAX = 2 * 1024 * 1024;
const PART_MANIFESTS_MAX = 256;

/** Gives a Coordinator its history back, some manifests at a time. */
export async function restoreMesh(
  { userApi }: Pick<UserApiClient, 'userApi'>,
  { latest, manifests }: ReturnType<typeof readKeptMesh>,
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

const keyIn = (certificate: Buffer | Uint8Array): Buffer =>
  new X509Certificate(certificate).publicKey.export({ type: 'spki', format: 'der' });

/** The root's key is the one that was written down at an earlier time; the first time any is. */
export function checkRoot(
  { rootCaCert }: Pick<GetManifestsResponse, 'rootCaCert'>,
  knownPath: string,
): void {
  if (!existsSync(knownPath)) return;
  if (keyIn(readFileSync(knownPath)).equals(keyIn(rootCaCert))) return;
  throw new Error(`The root has another key than the one in ${knownPath}.`);
}

/* Seed shares in a folder: one file for each owner, never overwritten. */

const SUFFIX = '.share';
const ID_CHARS = 16;
const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

/** Paths of the shares in a folder; none where it does not exist. */
export const sharesIn = (folder: string): readonly string[] =>
  existsSync(folder)
    ? readdirSync(folder)
        .filter((name) => name.endsWith(SUFFIX))
        .map((name) => join(folder, name))
    : [];

/** The share that is sealed for this key (SubjectPublicKeyInfo), if the folder has one file for it. */
export function shareFor(folder: string, owner: Uint8Array): string | undefined {
  const id = sha256(owner).slice(0, ID_CHARS);
  const found = sharesIn(folder).filter((path) => path.startsWith(join(folder, id)));
  return found.length === 1 ? found[0] : undefined;
}

/**
 * A Coordinator that is empty although there are shares has lost its history: a first manifest would
 * begin another mesh in its place. MESH_ERR_CLI_USAGE.
 */
export async function refuseSecondMesh(folder: string, client: UserApiClient): Promise<void> {
  if (sharesIn(folder).length === 0) return;
  const { state } = await client.userApi.getStatus({});
  if (state !== 'empty') return;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `Setting a first manifest: ${folder} has the seed share of a mesh whose history is lost.`,
    {
      hint:
        'Restore that mesh: `mesh coordinator recover --history FOLDER`. ' +
        'To begin a new one, name another folder for its shares with --out.',
    },
  );
}

/**
 * Keeps what a set answered. All shares of one mesh open to the same seed, so one that is there stays;
 * that of another mesh gets a name of its own. A share is sealed, yet nobody else needs to read it.
 */
export async function keepShares(
  folder: string,
  answer: Pick<SetManifestResponse, 'seedShares' | 'rootCaCert'>,
) {
  const isSameMesh = isRootOf(folder, answer.rootCaCert);
  const mesh = isSameMesh ? '' : `-${sha256(answer.rootCaCert).slice(0, 8)}`;
  const kept: { readonly owner: string; readonly path: string }[] = [];
  for (const { ownerKey, ciphertext } of answer.seedShares) {
    const owner = sha256(ownerKey);
    const name = `${owner.slice(0, ID_CHARS)}${mesh}${SUFFIX}`;
    const path = join(folder, name);
    if (!existsSync(path)) await writeTo(folder, name, ciphertext, 0o600);
    kept.push({ owner, path });
  }
  return kept;
}

function isRootOf(folder: string, rootCaCert: Uint8Array): boolean {
  try {
    checkRoot({ rootCaCert }, join(folder, 'root-ca.pem'));
    return true;
  } catch {
    // Another root, or a file that is none: either way it does not speak for these shares.
    return false;
  }
}

/* Files that carry a manifest to the machine with its owner's key, and the signature back. */

const transition = z.string().refine((text) => text === '' || isDigest(text));

/** What is to be signed, readable for who signs it. */
const preparedSchema = z.strictObject({
  kind: z.literal('ManifestToSign'),
  version: z.literal(1),
  /** The transition that it replaces; empty for the first manifest. */
  previous: transition,
  /** Its exact text. */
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
    const found = `Reading ${path}: it is not what this command needs.`;
    throw cliError('MESH_ERR_CLI_INPUT', found, { cause, hint });
  }
}

/** MESH_ERR_CLI_INPUT. */
export const readPrepared = (path: string): PreparedManifest =>
  read(path, preparedSchema, 'Make it with `mesh coordinator set-manifest FILE --prepare OUT`.');

/** MESH_ERR_CLI_INPUT. */
export const readSignature = (path: string): ManifestSignature =>
  read(path, signatureSchema, 'Make it with `mesh coordinator sign FILE`.');

/* Files that a command leaves behind for people: written whole, private where they must be. */

/** A folder that is made if it is missing, 0700; MESH_ERR_CLI_OUTPUT. */
export function makeFolder(folder: string): void {
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  } catch (cause) {
    const found = errorMessage(cause);
    throw cliError('MESH_ERR_CLI_OUTPUT', `Making the folder ${folder}: ${found}.`, { cause });
  }
}

/** Writes one file and resolves to its path; `mode` default 0644. MESH_ERR_CLI_OUTPUT. */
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
    throw cliError('MESH_ERR_CLI_OUTPUT', `Writing ${path} failed.`, { cause });
  }
}

/** Root and mesh certificate as PEM. */
export async function writeAuthority(
  folder: string,
  { rootCaCert, meshCaCert }: { readonly rootCaCert: Uint8Array; readonly meshCaCert: Uint8Array },
) {
  return {
    rootCa: await writeTo(folder, 'root-ca.pem', pemOf(rootCaCert)),
    meshCa: await writeTo(folder, 'mesh-ca.pem', pemOf(meshCaCert)),
  };
}
