/** Commands that add one entry to the manifest file and, with `--set`, to the active manifest. */
import { hash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import {
  parseMeshManifest,
  POLICIES_MAX,
  type MeshManifest,
} from '../../../../machines/coordinator/mesh-manifest.schema.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { coordinatorPaths } from '../../../coordinator/coordinator-identity.ts';
import { manifestText } from '../../../coordinator/manifest-template.ts';
import {
  generateOwnerKey,
  ownerKeyPath,
  publicBytesOf,
  readOwnerKey,
  type Owner,
} from '../../../coordinator/owner-keys.ts';
import {
  activeManifestIfAny,
  allowChange,
  amendActive,
  type Change,
} from '../../../deploy/coordinator/amend.ts';
import { connectTo, readManifestFile } from '../../../deploy/coordinator/connection.ts';
import { savedTransitions } from '../../../deploy/coordinator/owner-files.ts';
import { checkSpore } from '../../../deploy/spores.ts';
import { withOwnerLock } from '../../../deploy/coordinator/owner-manifest.ts';
import { writeFileAtomic } from '../../../system/durable.ts';
import { generateIfMissing } from '../../../workload/spore/keys.fs.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { count, text } from '../../../library/commands/option-values.ts';
import { shortDigest } from '../../../library/commands/output/format.ts';
import { withPool } from '../../worker-pool.ts';
import { commandFor, folderOf, notePrinter, targetOf } from './target.ts';

/**
 * Adds a policy for a package, given as a file or as the digest of a published package. Throws
 * MESH_ERR_CLI_VERIFICATION_FAILED if the package fails verification.
 */
export const allow: Run = async (invocation) => {
  const { args, out } = invocation;
  const given = args['file'] ?? '';
  const path = manifestPathOf(invocation);
  readManifestFile(path);
  const { digest, app } = await verifySpore(given, invocation.home);
  const keep = count(invocation, 'keep', { min: 1, max: POLICIES_MAX });
  const { change, reportRemoved } = allowChange(
    { digest, app },
    { keep, onProgress: notePrinter(out) },
  );
  const repeatArgs = ['allow', given, ...(keep === undefined ? [] : ['--keep', String(keep)])];
  const { isNew, transition, next } = await amend(invocation, change, repeatArgs);
  reportRemoved();
  const result = { manifest: path, identity: digest, app, isNew };
  out.data({ ...result, ...(transition && { transition }) }, () => digest);
  out.note(`${path} ${isNew ? 'now' : 'already'} allows ${app} (${shortDigest(digest)}). ${next}`);
};

async function verifySpore(given: string, home: string) {
  const { report } = await withPool((pool) => checkSpore({ home, spore: given }, pool));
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
  readManifestFile(path);
  const folder = resolve(args['folder'] ?? coordinatorPaths(folderOf(invocation)).keys);
  const key = ownerKeyPath(folder, owner);
  await generateIfMissing(key, async () => {
    // Remove the public half of a lost key. The manifest still has a copy.
    rmSync(join(folder, `${owner}.pub`), { force: true });
    await generateOwnerKey(folder, owner);
  });
  const change = withOwner(owner, publicBytesOf(readOwnerKey(key, owner)));
  const repeatArgs = ['add-owner', kind, folder];
  const { isNew, transition, next } = await amend(invocation, change, repeatArgs);
  out.data({ manifest: path, key, isNew, ...(transition && { transition }) }, () => key);
  out.note(
    `${path} ${isNew ? 'now' : 'already'} lists the key ${key}. Keep a copy of the key elsewhere. ${next}`,
  );
};

function withOwner(owner: Owner, publicKey: Uint8Array): Change {
  const [field, entry] =
    owner === 'workload-owner'
      ? (['workloadOwnerKeyDigests', hash('sha256', publicKey)] as const)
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
export async function amendActiveManifest(invocation: Invocation, change: Change): Promise<void> {
  await setChange(invocation, change);
}

interface Amended {
  /** Whether the file was changed. */
  readonly isNew: boolean;
  /** The transition hash of the active manifest, if `--set` was given. */
  readonly transition?: string;
  /** The next step for the user. */
  readonly next: string;
}

/** `repeatArgs` holds this command's arguments, for the hint to repeat it with `--set`. */
async function amend(
  invocation: Invocation,
  change: Change,
  repeatArgs: readonly string[],
): Promise<Amended> {
  if (invocation.options['set'] === true) return setChange(invocation, change);
  return withOwnerLock(folderOf(invocation), async () => {
    const path = manifestPathOf(invocation);
    const { manifest } = readManifestFile(path);
    const next = await nextStep(invocation, change(manifest) ?? manifest, change, repeatArgs);
    const changed = change(manifest);
    if (changed) await writeFileAtomic(path, manifestText(changed));
    return { next, isNew: changed !== undefined };
  });
}

interface ActiveManifest {
  readonly manifest: MeshManifest;
  readonly transition: string;
}

/**
 * Asks the Coordinator for the active manifest. If it is unreachable, returns the last one that the
 * owner verified.
 */
async function lastKnownManifest(invocation: Invocation): Promise<ActiveManifest | undefined> {
  try {
    await using client = await connectTo(targetOf(invocation));
    return await activeManifestIfAny(client);
  } catch (error) {
    if (codeOf(error)?.startsWith('MESH_ERR_') !== true) throw error;
    const historyFolder = join(folderOf(invocation), 'verified');
    const transitions = savedTransitions(historyFolder);
    const transition = transitions.at(-1);
    if (transition === undefined) return undefined;
    const { manifest } = readManifestFile(
      join(historyFolder, `manifest-${transitions.length}.json`),
    );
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
  repeatArgs: readonly string[],
): Promise<string> {
  const path = manifestPathOf(invocation);
  const active = await lastKnownManifest(invocation);
  if (active === undefined) return `To apply it: ${commandFor(invocation, ['set-manifest', path])}`;
  if (change(active.manifest) === undefined)
    return 'The active manifest already includes this entry.';
  const set = commandFor(invocation, ['set-manifest', path, '--previous', active.transition]);
  if (contains(wanted, active.manifest)) return `To apply it: ${set}`;
  const file = invocation.options['manifest'] === undefined ? [] : ['--manifest', path];
  return [
    'The active manifest has entries that this file lacks.',
    `To add only this entry: ${commandFor(invocation, [...repeatArgs, '--set', ...file])}`,
    `To replace the active manifest with the file: ${set}`,
  ].join('\n');
}

async function setChange(invocation: Invocation, change: Change): Promise<Amended> {
  const options = {
    ...targetOf(invocation),
    manifest: manifestPathOf(invocation),
    key: text(invocation.options['key']),
    onProgress: notePrinter(invocation.out),
  };
  const { transition, generation, isFileChanged, isSet, newShares } = await amendActive(
    options,
    change,
  );
  const shares = newShares.map(({ path }) => `\nSeed share: ${path}`);
  const next = isSet
    ? `The change is active as generation ${String(generation)}.${shares.join('')}`
    : 'The active manifest already includes this entry.';
  return { isNew: isFileChanged, transition, next };
}
