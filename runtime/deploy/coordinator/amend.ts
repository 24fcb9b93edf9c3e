/** Adds one entry to the active manifest and to the owner's file. Documented in `runtime/coordinator-calls.ts`. */
import { join } from 'node:path';
import { inspect, isDeepStrictEqual } from 'node:util';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { shortDigest } from '../../../machines/kernel/ids.ts';
import { withWorkload, manifestText } from '../../coordinator/manifest-template.ts';
import type { UserApiClient } from '../../coordinator/rpc/client.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { note, warn } from '../deploy-context.ts';
import { deployError } from '../errors.ts';
import { scriptCall } from '../script-call.ts';
import type { SporeOptions } from '../spores.ts';
import {
  connectTo,
  attest,
  readManifestFile,
  workloadOwnerKey,
  type CoordinatorTarget,
} from './connection.ts';
import { withOwnerLock, finishChange, manifestPathIn, setAndRecord } from './owner-manifest.ts';
import { activeManifestOf, setAndSave, type ActiveManifest } from './set-manifest.ts';

/** Returns the manifest with the entry added, or `undefined` if it already has the entry. */
export type Change = (manifest: MeshManifest) => MeshManifest | undefined;

export interface AmendOptions extends CoordinatorTarget {
  /** The path of the owner's manifest, which gets the same entry. Default: `manifest.json` in `folder`. */
  readonly manifest?: string | undefined;
  /** The path of a workload owner's key. Default: the key in `folder`. */
  readonly key?: string | undefined;
}

export interface AllowSporeOptions extends AmendOptions, SporeOptions {
  /**
   * How many builds of the app stay allowed, including this one. The most recently allowed builds stay. The others get no
   * new certificates, so keep those that run or that you may roll back to. Default: all, until the manifest is full.
   */
  readonly keep?: number | undefined;
}

export interface AllowedSpore {
  readonly app: string;
  readonly digest: string;
  /** The transition and generation of the active manifest, which now lists the spore. */
  readonly transition: string;
  readonly generation: number;
}

export const allowSpore = (options: AllowSporeOptions): Promise<AllowedSpore> =>
  scriptCall('allowSpore', options, ['home', 'folder', 'spore'], async () => {
    const { trustedSpore } = await import('../spores.ts');
    const { digest, manifest } = await trustedSpore(options);
    const workload = { digest, app: manifest.name };
    const { change, reportRemoved } = allowChange(workload, options);
    const { transition, generation } = await amendActive(options, change);
    reportRemoved();
    return { ...workload, transition, generation };
  });

/** Returns the change that allows a build, and a function that reports the builds that its last call removed. */
export function allowChange(
  workload: { readonly digest: string; readonly app: string },
  options: Pick<AllowSporeOptions, 'keep' | 'onProgress'>,
) {
  const { keep } = options;
  if (keep !== undefined && !(Number.isInteger(keep) && keep >= 1))
    throw deployError(
      'MESH_ERR_CLI_USAGE',
      `keep must be an integer of at least 1, got ${inspect(keep)}.`,
    );
  let removed: string[] = [];
  const change: Change = (before) => {
    const after = withWorkload(before, workload, keep);
    removed = Object.entries(before.policies)
      .filter(([digest]) => after && !Object.hasOwn(after.policies, digest))
      .map(([digest, { name }]) => `${name} ${shortDigest(digest)}`);
    return after;
  };
  const reportRemoved = (): void => {
    if (removed.length === 0) return;
    const builds = removed.length > 3 ? `${removed.length} builds` : removed.join(', ');
    if (keep !== undefined) note(options, `No longer allowed: ${builds}.`);
    else warn(options, `The manifest is full, so it no longer allows the oldest: ${builds}.`);
  };
  return { change, reportRemoved };
}

/** Returns the active manifest, or undefined if none has been set. */
export const activeManifestIfAny = async (
  client: UserApiClient,
): Promise<ActiveManifest | undefined> =>
  (await client.userApi.getStatus({})).state === 'empty' ? undefined : activeManifestOf(client);

/** How often a change is applied again if another owner has set a manifest in the meantime. */
const CONFLICT_RETRIES = 5;

/**
 * Applies only this change to the active manifest, and then to the owner's file. The whole file is set only if no manifest
 * has been set yet. The last call of `change` receives the active manifest.
 */
export const amendActive = (options: AmendOptions, change: Change) =>
  withOwnerLock(options.folder, async () => {
    for (let retries = CONFLICT_RETRIES; ; retries--)
      try {
        return await amendOnce(options, change);
      } catch (error) {
        if (retries === 0 || codeOf(error) !== 'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT')
          throw error;
      }
  });

async function amendOnce(options: AmendOptions, change: Change) {
  const { folder, onProgress, manifest: path = manifestPathIn(folder) } = options;
  let { manifest } = readManifestFile(path);
  await using client = await connectTo(options, workloadOwnerKey(folder, options.key));
  await attest(client, change(manifest) ?? manifest);
  const active = await activeManifestIfAny(client);
  if (active && (await finishChange(path, Buffer.from(active.text)))) ({ manifest } = active);
  const changed = change(manifest);
  const wanted = changed ?? manifest;
  const next = active ? change(active.manifest) : wanted;
  const bytes = Buffer.from(next ? manifestText(next) : (active?.text ?? ''));
  const previous = active?.transition ?? '';
  const shares = join(folder, 'seed-shares');
  const setNext = async () =>
    next &&
    setAndSave(client, { folder, shares, manifest: bytes, policies: [], previous, onProgress });
  // Verification compares bytes, so a file that differs only in order or layout gets the active manifest's.
  const isInStep = isDeepStrictEqual(wanted, next ?? active?.manifest);
  const set = isInStep ? await setAndRecord(path, bytes, setNext) : await setNext();
  // The step that can be rejected comes first, so that a failure leaves the file unchanged.
  if (changed && !isInStep) await writeFileAtomic(path, manifestText(changed));
  const { transition = '', generation = 0 } = set ?? active ?? {};
  const hasNewShares = set && active?.manifest.seedShareOwnerKeys.length !== set.shares.length;
  return {
    transition,
    generation,
    isFileChanged: changed !== undefined,
    isSet: set !== undefined,
    newShares: hasNewShares ? set.shares : [],
  };
}
