/** Commands that add one entry to the manifest file and, with `--set`, to the active manifest. */
import { createHash } from 'node:crypto';
import { existsSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readManifest } from '../../../../actors/coordinator/read-history.ts';
import {
  parseMeshManifest,
  type MeshManifest,
} from '../../../../machines/coordinator/mesh-manifest.schema.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { createTlsIdentity } from '../../../coordinator/attested-tls/tls-identity.ts';
import { coordinatorPaths } from '../../../coordinator/coordinator-identity.ts';
import { allowing, manifestText } from '../../../coordinator/manifest-template.ts';
import {
  generateOwnerKey,
  ownerKeyPath,
  publicBytesOf,
  readOwnerKey,
  type Owner,
} from '../../../coordinator/owner-keys.ts';
import type { UserApiClient } from '../../../coordinator/rpc/client.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { writeFileAtomic } from '../../../system/durable.ts';
import { homePaths } from '../../../system/home.ts';
import { createRepo } from '../../../workload/spore/repo.fs.ts';
import { createTrustStore } from '../../../workload/spore/trust.fs.ts';
import { verifySpore } from '../../../workload/spore/verify.ts';
import type { Invocation, Run } from '../../command.ts';
import { isDigestOrBeginning, publishedDigest } from '../../../deploy/digests.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../option-values.ts';
import { shortDigest } from '../../output/format.ts';
import { withPool } from '../../worker-pool.ts';
import { keptTransitions } from './owner-files.ts';
import { ownerKeyOf, setAndKeep } from './set-manifest.ts';
import { addressOf, commandFor, connectTo, folderOf, prove, readManifestFile } from './target.ts';

/** Returns the manifest with the entry added, or `undefined` if it already has the entry. */
type Change = (manifest: MeshManifest) => MeshManifest | undefined;

/**
 * Adds a policy for a package, given as a file or as the digest of a published package. Throws
 * MESH_ERR_CLI_VERIFICATION_FAILED if the package fails verification.
 */
export const allow: Run = async (invocation) => {
  const { args, out } = invocation;
  const given = args['file'] ?? '';
  const path = manifestPathOf(invocation);
  const { manifest } = readManifestFile(path);
  const { digest, app } = await verified(given, invocation.home);
  const change: Change = (one) => allowing(one, { digest, app });
  const { isNew, transition, next } = await amend(invocation, manifest, change, ['allow', given]);
  const result = { manifest: path, identity: digest, app, isNew };
  out.data({ ...result, ...(transition && { transition }) }, () => digest);
  out.note(`${path} ${isNew ? 'now' : 'already'} allows ${app} (${shortDigest(digest)}). ${next}`);
};

async function verified(given: string, home: string) {
  const paths = homePaths(home);
  const isPublished = !existsSync(given) && isDigestOrBeginning(given);
  const digest = isPublished
    ? await withPool((pool) => publishedDigest({ home, pool }, given))
    : undefined;
  const report = await withPool(async (pool) => {
    const file = digest ? await (await createRepo(paths.repo, pool)).path(digest) : given;
    return verifySpore(pool, file, { trust: createTrustStore(paths.trust) });
  });
  if (report.ok && report.manifest) return { digest: report.digest, app: report.manifest.name };
  throw cliError(
    'MESH_ERR_CLI_VERIFICATION_FAILED',
    `${given} was not added, because it failed verification.`,
    { hint: `For details, run \`mesh verify ${shellWord(given)}\`.`, details: { report } },
  );
}

/**
 * Adds an owner, and generates the owner's key if the folder has none. Throws MESH_ERR_CLI_USAGE or
 * MESH_ERR_KEY_*.
 */
export const addOwner: Run = async (invocation) => {
  const { args, out } = invocation;
  const kind = args['kind'] ?? '';
  if (kind !== 'seed-share' && kind !== 'workload')
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `The kind of owner must be "seed-share" or "workload", not "${kind}".`,
    );
  const owner: Owner = `${kind}-owner`;
  const path = manifestPathOf(invocation);
  const { manifest } = readManifestFile(path);
  const folder = resolve(args['folder'] ?? coordinatorPaths(folderOf(invocation)).keys);
  const key = ownerKeyPath(folder, owner);
  if (!existsSync(key)) {
    // Remove the public half of a lost key. The manifest still has a copy.
    rmSync(join(folder, `${owner}.pub`), { force: true });
    await generateOwnerKey(folder, owner);
  }
  const change = withOwner(owner, publicBytesOf(readOwnerKey(key, owner)));
  const again = ['add-owner', kind, folder];
  const { isNew, transition, next } = await amend(invocation, manifest, change, again);
  out.data({ manifest: path, key, isNew, ...(transition && { transition }) }, () => key);
  out.note(
    `${path} ${isNew ? 'now' : 'already'} lists the key ${key}. Keep a copy of the key elsewhere. ${next}`,
  );
};

function withOwner(owner: Owner, publicKey: Uint8Array): Change {
  const [field, entry] =
    owner === 'workload-owner'
      ? (['workloadOwnerKeyDigests', createHash('sha256').update(publicKey).digest('hex')] as const)
      : (['seedShareOwnerKeys', Buffer.from(publicKey).toString('base64')] as const);
  return (manifest) =>
    manifest[field].includes(entry)
      ? undefined
      : parseMeshManifest({ ...manifest, [field]: [...manifest[field], entry] });
}

const manifestPathOf = (invocation: Invocation): string =>
  resolve(text(invocation.options['manifest']) ?? join(folderOf(invocation), 'manifest.json'));

/**
 * Applies the change to the active manifest and to the owner's file. The last call of `change`
 * receives the active manifest.
 */
export async function amendInForce(invocation: Invocation, change: Change): Promise<void> {
  const { manifest } = readManifestFile(manifestPathOf(invocation));
  const options = { ...invocation.options, set: true };
  await amend({ ...invocation, options }, manifest, change, []);
}

interface Amended {
  /** Whether the file was changed. */
  readonly isNew: boolean;
  /** The transition hash of the active manifest, if `--set` was given. */
  readonly transition?: string;
  /** The next step for the user. */
  readonly next: string;
}

/** `again` holds this command's arguments, for the hint to repeat it with `--set`. */
async function amend(
  invocation: Invocation,
  manifest: MeshManifest,
  change: Change,
  again: readonly string[],
): Promise<Amended> {
  const path = manifestPathOf(invocation);
  const changed = change(manifest);
  const wanted = changed ?? manifest;
  // Do the step that can be rejected first, so that a failure leaves the file unchanged.
  const outcome =
    invocation.options['set'] === true
      ? await setChange(invocation, wanted, change)
      : { next: await nextStep(invocation, wanted, change, again) };
  if (changed) await writeFileAtomic(path, manifestText(changed));
  return { ...outcome, isNew: changed !== undefined };
}

interface ActiveManifest {
  readonly manifest: MeshManifest;
  readonly transition: string;
}

/** Returns the active manifest, or undefined if none has been set. */
async function activeManifestOf({ userApi }: UserApiClient): Promise<ActiveManifest | undefined> {
  if ((await userApi.getStatus({})).state === 'empty') return undefined;
  const { manifests, transitionHashes } = await userApi.getManifests({});
  const transition = Buffer.from(transitionHashes.at(-1) ?? []).toString('hex');
  return { manifest: readManifest(manifests.at(-1) ?? new Uint8Array()), transition };
}

/**
 * Asks the Coordinator for the active manifest. If it is unreachable, returns the last one that the
 * owner verified.
 */
async function lastKnown(invocation: Invocation): Promise<ActiveManifest | undefined> {
  try {
    await using client = await connectTo(await addressOf(invocation));
    return await activeManifestOf(client);
  } catch (error) {
    if (codeOf(error)?.startsWith('MESH_ERR_') !== true) throw error;
    const kept = join(folderOf(invocation), 'verified');
    const transitions = keptTransitions(kept);
    const transition = transitions.at(-1);
    if (transition === undefined) return undefined;
    const { manifest } = readManifestFile(join(kept, `manifest-${transitions.length}.json`));
    return { manifest, transition };
  }
}

/** Whether `outer` contains everything in `inner`. */
function contains(outer: unknown, inner: unknown): boolean {
  if (typeof outer !== 'object' || typeof inner !== 'object' || outer === null || inner === null)
    return outer === inner;
  if (Array.isArray(outer) && Array.isArray(inner))
    return inner.every((item) => outer.some((one) => isDeepStrictEqual(one, item)));
  return Object.entries(inner).every(([key, value]) => contains(Reflect.get(outer, key), value));
}

async function nextStep(
  invocation: Invocation,
  wanted: MeshManifest,
  change: Change,
  again: readonly string[],
): Promise<string> {
  const path = manifestPathOf(invocation);
  const active = await lastKnown(invocation);
  if (active === undefined) return `To apply it: ${commandFor(invocation, ['set-manifest', path])}`;
  if (change(active.manifest) === undefined)
    return 'The active manifest already includes this entry.';
  const set = commandFor(invocation, ['set-manifest', path, '--previous', active.transition]);
  if (contains(wanted, active.manifest)) return `To apply it: ${set}`;
  const file = invocation.options['manifest'] === undefined ? [] : ['--manifest', path];
  return [
    'The active manifest has entries that this file lacks.',
    `To add only this entry: ${commandFor(invocation, [...again, '--set', ...file])}`,
    `To replace the active manifest with the file: ${set}`,
  ].join('\n');
}

/**
 * Applies only this change to the active manifest. The whole file is used only if no manifest has
 * been set yet.
 */
async function setChange(invocation: Invocation, wanted: MeshManifest, change: Change) {
  const folder = folderOf(invocation);
  const keyPath = ownerKeyOf(invocation, folder);
  const key = keyPath === undefined ? undefined : readOwnerKey(keyPath, 'workload-owner');
  const identity = key && createTlsIdentity(systemClock.now(), key);
  await using client = await connectTo(await addressOf(invocation), identity);
  await prove(client, wanted);
  const active = await activeManifestOf(client);
  const next = active ? change(active.manifest) : wanted;
  if (next === undefined)
    return {
      transition: active?.transition ?? '',
      next: 'The active manifest already includes this entry.',
    };
  const { answer, files } = await setAndKeep(client, {
    folder,
    shares: join(folder, 'seed-shares'),
    manifest: new TextEncoder().encode(manifestText(next)),
    policies: [],
    previous: active?.transition ?? '',
    out: invocation.out,
  });
  const hasNewShares = active?.manifest.seedShareOwnerKeys.length !== files.length;
  const shares = hasNewShares ? files.map(({ path }) => `\nSeed share: ${path}`) : [];
  return {
    transition: Buffer.from(answer.transitionHash).toString('hex'),
    next: `The change is active as generation ${String(answer.generation)}.${shares.join('')}`,
  };
}
