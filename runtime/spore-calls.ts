/**
 * The exported functions for keys, trust, spores and the repo. Each loads its implementation on first use, which the CLI
 * shares. A function that takes a `signal` rejects with MESH_ERR_CALL_ABORTED if the signal stops it.
 */
import type { SporeReport, StoredSpore } from '../actors/workload/ports/spore.ts';
import type { TrustEntry } from '../machines/workload/spore-rules.ts';
import type { DeployTarget, HomeOptions } from './deploy/deploy-context.ts';
import type { DeploySporeOptions } from './deploy/deploy-spore.ts';
import type {
  GenerateKeyOptions,
  SigningKey,
  TrustKeyOptions,
  UntrustKeyOptions,
} from './deploy/keys.ts';
import type {
  ExtractSporeOptions,
  FindSporeOptions,
  LocatedSpore,
  PackSporeOptions,
  SporeFileOptions,
  VerifySporeOptions,
} from './deploy/spores.ts';
import type { DeploymentProgress } from './mesh/control/mesh-control.ts';
import { forScript } from './script-hints.ts';
import { fromScript } from './script-options.ts';
import type { PackedSpore } from './workload/spore/pack.ts';

export type { SporeCheck, SporeReport, StoredSpore } from '../actors/workload/ports/spore.ts';
export type { SporeManifest, SporeManifestSource } from '../machines/workload/manifest.schema.ts';
export type { TrustEntry } from '../machines/workload/spore-rules.ts';
export type { DeploySporeOptions } from './deploy/deploy-spore.ts';
export type {
  GenerateKeyOptions,
  SigningKey,
  TrustKeyOptions,
  UntrustKeyOptions,
} from './deploy/keys.ts';
export type {
  ExtractSporeOptions,
  FindSporeOptions,
  LocatedSpore,
  PackSporeOptions,
  SporeFileOptions,
  SporeOptions,
  VerifySporeOptions,
} from './deploy/spores.ts';
export type { PackedSpore } from './workload/spore/pack.ts';

/**
 * Creates an Ed25519 key pair for signing spores, like `mesh keygen`: `NAME.key` (mode 0600) and `NAME.pub`.
 *
 * Rejects with MESH_ERR_KEY_EXISTS instead of overwriting a file, unless `reuse` is set, and with MESH_ERR_KEY_NAME for an invalid name.
 *
 * @example
 * const { keyPath, publicKeyPath } = await generateKey({ name: 'ci' });
 */
export const generateKey = async (options: GenerateKeyOptions): Promise<SigningKey> =>
  (await import('./deploy/keys.ts'))
    .generateKey(fromScript('generateKey', options))
    .catch(forScript);

/**
 * Trusts the spores that a key signs, like `mesh trust add`. Idempotent. A running mesh sees the change
 * immediately.
 *
 * Rejects with MESH_ERR_KEY_UNREADABLE or MESH_ERR_KEY_MALFORMED, and with MESH_ERR_TRUST_CONFLICT if another key
 * has the same name.
 *
 * @example
 * await trustKey({ home: '.mesh', publicKey: 'ci.pub', app: 'shop' });
 */
export const trustKey = async (options: TrustKeyOptions): Promise<TrustEntry> =>
  (await import('./deploy/keys.ts')).trustKey(fromScript('trustKey', options)).catch(forScript);

/**
 * Lists the trusted keys in the order they were added, like `mesh trust ls`.
 */
export const listTrustedKeys = async (options: HomeOptions): Promise<readonly TrustEntry[]> =>
  (await import('./deploy/keys.ts'))
    .listTrustedKeys(fromScript('listTrustedKeys', options))
    .catch(forScript);

/**
 * Stops trusting a key, like `mesh trust rm`, and resolves to the removed entries. Instances that the key signed
 * keep running, but cannot restart.
 *
 * Rejects with MESH_ERR_TRUST_UNKNOWN if no such key is trusted.
 */
export const untrustKey = async (options: UntrustKeyOptions): Promise<readonly TrustEntry[]> =>
  (await import('./deploy/keys.ts')).untrustKey(fromScript('untrustKey', options)).catch(forScript);

/**
 * Packs and signs a folder, script or program as a spore, like `mesh build`. The file is written atomically.
 *
 * Rejects with a MESH_ERR_KEY_* code for an unusable key, and with a MESH_ERR_SPORE_* code for an invalid manifest
 * or an unreadable source.
 *
 * @example
 * const { path, digest } = await packSpore({ source: './shop', key: 'ci.key' });
 */
export const packSpore = async (options: PackSporeOptions): Promise<PackedSpore> =>
  (await import('./deploy/spores.ts')).packSpore(fromScript('packSpore', options)).catch(forScript);

/**
 * Checks a spore's format, digest, signature, trust and policy, like `mesh verify`. A spore that fails a check
 * resolves to a report with `ok: false`, in which each failed check has an error code.
 *
 * Rejects with MESH_ERR_SPORE_UNREADABLE or MESH_ERR_SPORE_TOO_LARGE.
 *
 * @example
 * const { ok, checks } = await verifySpore({ home: '.mesh', file: 'shop-1.0.0.spore' });
 */
export const verifySpore = async (options: VerifySporeOptions): Promise<SporeReport> =>
  (await import('./deploy/spores.ts'))
    .verifySpore(fromScript('verifySpore', options))
    .catch(forScript);

/**
 * Verifies a spore and extracts it into a new folder, as an agent does before it starts an instance. `path` in the
 * result is `TO/app` for a folder, or `TO/binary` for a single program. The files are read-only.
 *
 * Rejects with the code of the first failed check, such as MESH_ERR_SPORE_UNTRUSTED, before anything is written,
 * and with MESH_ERR_CLI_OUTPUT if `to` exists.
 */
export const extractSpore = async (options: ExtractSporeOptions): Promise<LocatedSpore> =>
  (await import('./deploy/spores.ts'))
    .extractSpore(fromScript('extractSpore', options))
    .catch(forScript);

/**
 * Verifies a spore and stores it in the repo under its digest, like `mesh publish`. Idempotent.
 *
 * Rejects with the code of the first failed check, such as MESH_ERR_SPORE_UNTRUSTED.
 *
 * @example
 * const { digest } = await publishSpore({ home: '.mesh', file: 'shop-1.0.0.spore' });
 */
export const publishSpore = async (
  options: SporeFileOptions,
): Promise<{ readonly digest: string }> =>
  (await import('./deploy/spores.ts'))
    .publishSpore(fromScript('publishSpore', options))
    .catch(forScript);

/**
 * Lists the spores in the repo, sorted by digest.
 */
export const listSpores = async (options: HomeOptions): Promise<readonly StoredSpore[]> =>
  (await import('./deploy/spores.ts'))
    .listSpores(fromScript('listSpores', options))
    .catch(forScript);

/**
 * Returns the path and manifest of a spore in the repo, after checking the file against its digest.
 *
 * Rejects with MESH_ERR_REPO_UNKNOWN or MESH_ERR_REPO_CORRUPT.
 */
export const findSpore = async (options: FindSporeOptions): Promise<LocatedSpore> =>
  (await import('./deploy/spores.ts')).findSpore(fromScript('findSpore', options)).catch(forScript);

/**
 * Deploys a published spore, like `mesh run APP DIGEST`, and resolves when the deployment has succeeded. A new
 * digest for a running app starts a blue/green update. To publish the plan without waiting, call `mesh.run`.
 *
 * Rejects like `deployFolder`, and with MESH_ERR_REPO_UNKNOWN or MESH_ERR_FABRIC_BUDGET_EXCEEDED before the app is
 * changed.
 *
 * @example
 * await deploySpore(mesh, { app: 'shop', digest, min: 3, budget: { memoryMb: 1024 } });
 */
export const deploySpore = async (
  mesh: DeployTarget,
  options: DeploySporeOptions,
): Promise<DeploymentProgress> =>
  (await import('./deploy/deploy-spore.ts'))
    .deploySpore(mesh, fromScript('deploySpore', options))
    .catch(forScript);
