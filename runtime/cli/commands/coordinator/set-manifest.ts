import { createHash, randomBytes } from 'node:crypto';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { isDigest } from '../../../../machines/kernel/ids.ts';
import { createTlsIdentity } from '../../../coordinator/attested-tls/tls-identity.ts';
import { coordinatorPaths } from '../../../coordinator/coordinator-identity.ts';
import { ownerKeyPath, readOwnerKey } from '../../../coordinator/owner-keys.ts';
import type { UserApiClient } from '../../../coordinator/rpc/client.ts';
import type { SetManifestResponse } from '../../../coordinator/rpc/generated/user-api.ts';
import { systemClock } from '../../../system/clock.system.ts';
import type { Invocation, Run } from '../../command.ts';
import { isDigestOrBeginning, wholeDigest } from '../../../deploy/digests.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../option-values.ts';
import { shortDigest } from '../../output/format.ts';
import type { Output } from '../../output/output.ts';
import {
  writeTo,
  readSignature,
  keepMesh,
  keptTransitions,
  wholeHistory,
  makeFolder,
  writeAuthority,
  keepShares,
  refuseSecondMesh,
  checkRoot,
  type ManifestSignature,
} from './owner-files.ts';
import {
  addressOf,
  commandFor,
  connectTo,
  folderOf,
  prove,
  readBytes,
  readManifestFile,
} from './target.ts';

/**
 * Sets a manifest on a Coordinator that the manifest itself lists, and saves the seed shares to
 * files.
 */
export const run: Run = async (invocation) => {
  const { args, options, out } = invocation;
  const folder = folderOf(invocation);
  const { bytes, manifest } = readManifestFile(args['file'] ?? '');
  const given = givenPrevious(invocation);
  const policies = (text(options['policies']) ?? '').split(',').filter(Boolean).map(readBytes);
  const address = await addressOf(invocation);
  const shares = resolve(text(options['out']) ?? join(folder, 'seed-shares'));
  const keyPath = ownerKeyOf(invocation, folder);
  const key = keyPath === undefined ? undefined : readOwnerKey(keyPath, 'workload-owner');
  const identity = key && createTlsIdentity(systemClock.now(), key);
  await using client = await connectTo(address, identity);
  await prove(client, manifest);
  const signaturePath = text(options['signature']);
  const signature = signaturePath === undefined ? undefined : readSignature(signaturePath);
  const prepared = text(options['prepare']);
  const previous =
    signature?.previous ??
    (prepared !== undefined && given === ''
      ? await latestOf(client)
      : await previousOf(given, client));
  if (prepared !== undefined) {
    const toSign = {
      kind: 'ManifestToSign',
      version: 1,
      previous,
      manifest: String(Buffer.from(bytes)),
    };
    const path = resolve(prepared);
    await writeTo(dirname(path), basename(path), `${JSON.stringify(toSign, null, 2)}\n`);
    out.data({ prepared: path, previous: previous || null }, () => path);
    out.note(
      `Copy this file to the computer with the owner's key, and run: mesh coordinator sign ${shellWord(basename(path))} --key FILE`,
    );
    return;
  }
  const done = previous === '' ? await setBefore(client, join(folder, 'verified'), bytes) : null;
  if (done !== null) {
    out.data({ ...done, shares: [] }, () => done.transition);
    out.note(`This manifest is already active as generation ${String(done.generation)}.`);
    return;
  }
  const { answer, authority, files } = await setAndKeep(client, {
    folder,
    shares,
    manifest: bytes,
    policies,
    previous,
    signature,
    out,
  });
  const transition = Buffer.from(answer.transitionHash).toString('hex');
  const result = { transition, generation: Number(answer.generation), ...authority, shares: files };
  out.data(result, () => transition);
  out.note(summary(invocation, answer, files, shares));
  if (manifest.workloadOwnerKeyDigests.length === 0)
    out.note('This manifest lists no workload owner, so it can never be replaced.');
  if (manifest.seedShareOwnerKeys.length === 0)
    out.note(
      'This manifest lists no seed share owner, so the mesh cannot be recovered once all of its Coordinators have stopped.',
    );
};

/**
 * Detects a repeated command: this owner already set these exact bytes, they are active, and the
 * seed shares are saved.
 */
async function setBefore(client: UserApiClient, kept: string, bytes: Uint8Array) {
  const transitions = keptTransitions(kept);
  const transition = transitions.at(-1);
  const generation = transitions.length;
  const file = join(kept, `manifest-${String(generation)}.json`);
  if (transition === undefined || !existsSync(file) || !readFileSync(file).equals(bytes))
    return null;
  const hasShares = existsSync(join(dirname(kept), 'seed-shares', 'root-ca.pem'));
  return hasShares && transition === (await latestOf(client)) ? { transition, generation } : null;
}

function givenPrevious({ options }: Invocation): string {
  const said = text(options['previous']) ?? '';
  if (said === '' || isDigestOrBeginning(said)) return said;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `--previous must be a transition hash in hex, not "${said}".`,
  );
}

/**
 * Returns the latest transition, which a newly prepared manifest replaces. Empty if no manifest is
 * set.
 */
async function latestOf({ userApi }: UserApiClient): Promise<string> {
  const { transitionHash } = await userApi.getStatus({});
  return Buffer.from(transitionHash).toString('hex');
}

/** Expands an abbreviated transition hash against the Coordinator's history. */
async function previousOf(given: string, client: UserApiClient): Promise<string> {
  if (given === '' || isDigest(given)) return given;
  const { transitionHashes } = await client.userApi.getManifests({});
  const known = transitionHashes.map((hash) => Buffer.from(hash).toString('hex'));
  const found = await wholeDigest(given, known);
  if (found !== undefined) return found;
  throw cliError('MESH_ERR_CLI_USAGE', `No transition hash starts with ${given}.`);
}

/**
 * Returns the key given with `--key`, or else the one in the folder, if any. The first manifest
 * needs no key.
 */
export function ownerKeyOf({ options }: Invocation, folder: string): string | undefined {
  const said = text(options['key']);
  if (said !== undefined) return said;
  const own = ownerKeyPath(coordinatorPaths(folder).keys, 'workload-owner');
  return existsSync(own) ? own : undefined;
}

function summary(
  invocation: Invocation,
  { generation, transitionHash }: SetManifestResponse,
  files: readonly { readonly path: string }[],
  folder: string,
): string {
  const transition = Buffer.from(transitionHash).toString('hex');
  const set = `Set the manifest: generation ${String(generation)}, transition ${shortDigest(transition)}.`;
  if (files.length === 0) return `${set} Certificates are in ${folder}.`;
  const lines = files.map(({ path }) => `  ${path}`);
  return [
    `${set} Give each seed share to its owner. They cannot be downloaded again:`,
    ...lines,
    `To replace it later: ${commandFor(invocation, ['set-manifest', 'FILE', '--previous', transition])}`,
  ].join('\n');
}

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

/** A manifest to set, and the folders in which to save the response. */
export interface ManifestToSet {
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
  readonly out: Output;
}

/**
 * Sets the manifest on a Coordinator that was already attested. Throws the RPC's errors and
 * MESH_ERR_CLI_OUTPUT.
 */
export async function setAndKeep(
  client: UserApiClient,
  { folder, shares, manifest, policies, previous, signature, out }: ManifestToSet,
) {
  makeFolder(shares);
  if (previous === '' && !existsSync(join(shares, PENDING))) await refuseSecondMesh(shares, client);
  const idempotencyKey = await idempotencyKeyOf(shares, sha256(manifest), previous);
  const answer = await client.userApi.setManifest({
    manifest,
    policies,
    previousTransitionHash: Buffer.from(previous, 'hex'),
    idempotencyKey,
    ...(signature && {
      ownerKey: Buffer.from(signature.ownerKey, 'base64'),
      ownerSignature: Buffer.from(signature.ownerSignature, 'base64'),
    }),
  });
  const files = await keepShares(shares, answer);
  if (files.length > 0) await client.userApi.confirmSeedShares({ idempotencyKey });
  const authority = await writeAuthority(shares, answer);
  await keepHistory(join(folder, 'verified'), client, out);
  rmSync(join(shares, PENDING), { force: true });
  return { answer, authority, files };
}

/**
 * Saves the history as `verify` does. Together with a seed share, the copy can restore a lost
 * history.
 */
async function keepHistory(kept: string, client: UserApiClient, out: Output): Promise<void> {
  try {
    const history = await wholeHistory(client);
    checkRoot(history, join(kept, 'root-ca.pem'));
    await keepMesh(kept, history);
  } catch (error) {
    // Not fatal: the manifest is already set.
    out.note(`Cannot save the history in ${kept}: ${String(error)} Run mesh coordinator verify.`);
  }
}

const PENDING = '.set-manifest';
const IDEMPOTENCY_BYTES = 32;

/**
 * Returns the same key for every retry of a request until it succeeds. If the response to the first
 * SetManifest is lost, this key is what retrieves its seed shares.
 */
async function idempotencyKeyOf(
  folder: string,
  manifest: string,
  previous: string,
): Promise<string> {
  const about = `${manifest}:${previous}:`;
  const path = join(folder, PENDING);
  const kept = existsSync(path) ? readFileSync(path, 'utf8') : '';
  if (kept.startsWith(about)) return kept.slice(about.length);
  const key = randomBytes(IDEMPOTENCY_BYTES).toString('hex');
  await writeTo(folder, PENDING, `${about}${key}`, 0o600);
  return key;
}
