/** Adds one entry to the active manifest and to the owner's file. Documented in `runtime/coordinator-calls.ts`. */
import { join } from 'node:path';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { allowing, manifestText } from '../../coordinator/manifest-template.ts';
import type { UserApiClient } from '../../coordinator/rpc/client.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { scriptCall } from '../script-call.ts';
import type { SporeOptions } from '../spores.ts';
import {
  connectTo,
  prove,
  readManifestFile,
  workloadOwnerKey,
  type CoordinatorTarget,
} from './connection.ts';
import { activeManifestOf, setAndKeep, type ActiveManifest } from './set-manifest.ts';

/** Returns the manifest with the entry added, or `undefined` if it already has the entry. */
export type Change = (manifest: MeshManifest) => MeshManifest | undefined;

export interface AmendOptions extends CoordinatorTarget {
  /** The path of the owner's manifest, which gets the same entry. Default: `manifest.json` in `folder`. */
  readonly manifest?: string | undefined;
  /** The path of a workload owner's key. Default: the key in `folder`. */
  readonly key?: string | undefined;
}

export interface AllowSporeOptions extends AmendOptions, SporeOptions {}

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
    const { transition, generation } = await amendActive(options, (one) => allowing(one, workload));
    return { ...workload, transition, generation };
  });

/** Returns the active manifest, or undefined if none has been set. */
export const activeManifestIfAny = async (
  client: UserApiClient,
): Promise<ActiveManifest | undefined> =>
  (await client.userApi.getStatus({})).state === 'empty' ? undefined : activeManifestOf(client);

/**
 * Applies only this change to the active manifest, and then to the owner's file. The whole file is set only if no manifest
 * has been set yet. The last call of `change` receives the active manifest.
 */
export async function amendActive(options: AmendOptions, change: Change) {
  const { folder, onProgress, manifest: path = join(folder, 'manifest.json') } = options;
  const { manifest } = readManifestFile(path);
  const changed = change(manifest);
  const wanted = changed ?? manifest;
  await using client = await connectTo(options, workloadOwnerKey(folder, options.key));
  await prove(client, wanted);
  const active = await activeManifestIfAny(client);
  const next = active ? change(active.manifest) : wanted;
  const set =
    next &&
    (await setAndKeep(client, {
      folder,
      shares: join(folder, 'seed-shares'),
      manifest: new TextEncoder().encode(manifestText(next)),
      policies: [],
      previous: active?.transition ?? '',
      onProgress,
    }));
  // The step that can be rejected comes first, so that a failure leaves the file unchanged.
  if (changed) await writeFileAtomic(path, manifestText(changed));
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
