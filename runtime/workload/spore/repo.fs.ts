import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import type {
  PutOptions,
  Repo,
  StoredSpore,
  TrustStore,
} from '../../../actors/workload/ports/spore.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { isDigest, type Digest } from '../../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import type { SporePolicy, TrustEntry } from '../../../machines/workload/spore-rules.ts';
import { syncFolder, writeFailure } from '../../system/durable.ts';
import type { PackedSpore } from './pack.ts';
import { RepoFolder } from './repo-folder.fs.ts';
import { removeLeftovers, tempName } from './repo-temp.fs.ts';
import { verifyKnown, sizeLimits, takeSpore, unpackParts } from './verify.ts';

export interface RepoOptions {
  /**
   * If set, only keys trusted for some app may publish. Otherwise any valid signature is accepted,
   * and trust is checked when the spore runs.
   */
  readonly trust?: TrustStore;
  /**
   * Limits what may be stored. Default: anything within the default size limit. Security fields are
   * not checked.
   */
  readonly policy?: SporePolicy;
}

/** The size of the digest and manifest caches. The oldest entries are evicted. */
const REMEMBERED_MAX = 4096;

const SUFFIX = '.spore';
/**
 * Opens a repository of `<digest>.spore` files, which several processes may share. Creates the
 * folder and removes files left half-written by dead processes.
 */
export async function createRepo(
  dir: string,
  pool: WorkerPool,
  options: RepoOptions = {},
): Promise<Repo> {
  await guarded(`Opening the repo ${dir}`, async () => {
    await mkdir(dir, { recursive: true, mode: 0o700 });
    removeLeftovers(dir);
  });
  return new FsRepo(dir, pool, options);
}

/**
 * Stores the spore that `pack` writes. It is not verified here, because this process just created
 * it and it is verified before it runs. Rejects with the errors of `pack`, or with
 * MESH_ERR_REPO_DENIED or _IO.
 */
export async function storePacked(
  dir: string,
  pack: (outPath: string) => Promise<PackedSpore>,
): Promise<Digest> {
  const temp = join(dir, tempName());
  return guarded(`Storing in ${dir}`, async () => {
    await mkdir(dir, { recursive: true, mode: 0o700 });
    removeLeftovers(dir);
    try {
      const { digest } = await pack(temp);
      const path = join(dir, `${digest}${SUFFIX}`);
      // Keep an existing identical file, so that a mesh that has verified it need not do so again.
      if (!new RepoFolder(dir).protect(digest)) await rename(temp, path);
      await syncFolder(dir);
      return digest;
    } finally {
      await rm(temp, { force: true });
    }
  });
}

class FsRepo implements Repo {
  readonly #dir: string;
  readonly #pool: WorkerPool;
  readonly #options: RepoOptions;
  readonly #checked = new Map<Digest, string | undefined>();
  readonly #manifests = new Map<Digest, SporeManifest>();
  readonly #checking = new Map<Digest, Promise<void>>();

  constructor(dir: string, pool: WorkerPool, options: RepoOptions) {
    this.#dir = dir;
    this.#pool = pool;
    this.#options = options;
  }

  async put(file: string, { unpackTo, ...options }: PutOptions = {}): Promise<Digest> {
    const temp = join(this.#dir, tempName());
    return guarded(`Storing ${file} in ${this.#dir}`, async () => {
      try {
        const request = { ...this.#verifyPayload(file), ...(await this.#trusted()) };
        const payload = { ...request, copyTo: temp, isUnpacked: unpackTo !== undefined };
        const { digest, manifest, parts = [] } = await takeSpore(this.#pool, payload, options);
        if (unpackTo !== undefined && parts.length > 0)
          await unpackParts(this.#pool, {
            path: temp,
            manifest,
            parts,
            partial: unpackTo,
            ...options,
          });
        new RepoFolder(this.#dir).protect(digest);
        await rename(temp, this.#pathOf(digest));
        await syncFolder(this.#dir);
        remember(this.#checked, digest, await identityOf(this.#pathOf(digest)));
        remember(this.#manifests, digest, manifest);
        return digest;
      } finally {
        await rm(temp, { force: true });
      }
    });
  }

  async path(digest: Digest): Promise<string> {
    const path = this.#pathOf(digest);
    return guarded(`Looking up ${digest} in ${this.#dir}`, async () => {
      const identity = await identityOf(path);
      if (identity === undefined) throw unknown(digest, this.#dir);
      if (this.#checked.get(digest) === identity) return path;
      // Concurrent callers share one pass over the file.
      const check = this.#checking.get(digest) ?? this.#check(digest, path, identity);
      this.#checking.set(digest, check);
      await check.finally(() => this.#checking.delete(digest));
      return path;
    });
  }

  async manifest(digest: Digest): Promise<SporeManifest> {
    const path = await this.path(digest);
    const known = this.#manifests.get(digest);
    if (known) return known;
    // Trust was checked when the spore was stored, and is checked again when it runs.
    const request = { ...this.#verifyPayload(path), expectedDigest: digest };
    const manifest = await verifyKnown(this.#pool, request);
    remember(this.#manifests, digest, manifest);
    return manifest;
  }

  async ls(): Promise<readonly StoredSpore[]> {
    return guarded(`Listing ${this.#dir}`, async () => {
      const digests = (await readdir(this.#dir)).map(digestOf).filter((name) => name !== undefined);
      const stored = await Promise.all(
        digests.toSorted().map(async (digest) => {
          const found = await statOf(this.#pathOf(digest));
          return found && { digest, bytes: Number(found.size), storedAtMs: Number(found.mtimeMs) };
        }),
      );
      return stored.filter((spore) => spore !== undefined);
    });
  }

  async rm(digest: Digest): Promise<void> {
    const path = this.#pathOf(digest);
    await guarded(`Removing ${digest} from ${this.#dir}`, async () => {
      await rm(path).catch((cause: unknown) => {
        throw codeOf(cause) === 'ENOENT' ? unknown(digest, this.#dir) : cause;
      });
      new RepoFolder(this.#dir).unprotect(digest);
      await syncFolder(this.#dir);
    });
    this.#checked.delete(digest);
    this.#manifests.delete(digest);
  }

  async gc(
    keep: ReadonlySet<Digest>,
    options: { readonly minAgeMs?: number } = {},
  ): Promise<readonly Digest[]> {
    const newestMs = Date.now() - (options.minAgeMs ?? 0);
    const stored = await this.ls();
    const removed = stored
      .filter(({ digest, storedAtMs }) => !keep.has(digest) && storedAtMs <= newestMs)
      .map(({ digest }) => digest);
    for (const digest of removed)
      await this.rm(digest).catch((error: unknown) => {
        // Another process already removed it.
        if (codeOf(error) !== 'MESH_ERR_REPO_UNKNOWN') throw error;
      });
    return removed;
  }

  #pathOf(digest: Digest): string {
    if (!isDigest(digest)) throw unknown(digest, this.#dir);
    return join(this.#dir, `${digest}${SUFFIX}`);
  }

  async #check(digest: Digest, path: string, identity: string): Promise<void> {
    const found = await this.#pool.hashFile(path);
    if (found.digest !== digest)
      throw sporeError(
        'MESH_ERR_REPO_CORRUPT',
        `Looking up ${digest} in ${this.#dir}: the stored file has SHA-256 ${found.digest}.`,
      );
    remember(this.#checked, digest, identity);
  }

  #verifyPayload(path: string) {
    const { policy = {} } = this.#options;
    return {
      path,

      // Security settings are checked by the agent that runs the spore, not when it is stored.
      policy: { lsmProfiles: 'any' as const, readOnlyFs: true, root: true, ...policy },
      ...sizeLimits(policy),
    };
  }

  /** A key trusted for any app may publish, because the app is not yet known. */
  async #trusted(): Promise<{ readonly trusted?: readonly TrustEntry[] }> {
    const entries = await this.#options.trust?.list();
    return entries
      ? { trusted: entries.map(({ id, publicKey, name }) => ({ id, publicKey, name })) }
      : {};
  }
}

function remember<Value>(known: Map<Digest, Value>, digest: Digest, value: Value): void {
  known.delete(digest);
  const [oldest = digest] = known.keys();
  if (known.size >= REMEMBERED_MAX) known.delete(oldest);
  known.set(digest, value);
}

function digestOf(fileName: string): Digest | undefined {
  if (!fileName.endsWith(SUFFIX)) return undefined;
  const stem = fileName.slice(0, -SUFFIX.length);
  return isDigest(stem) ? stem : undefined;
}

async function statOf(path: string) {
  try {
    return await stat(path, { bigint: true });
  } catch (cause) {
    if (codeOf(cause) === 'ENOENT') return undefined;
    throw cause;
  }
}

/** Changes whenever the file is written to or replaced; `undefined` if there is none. */
async function identityOf(path: string): Promise<string | undefined> {
  const found = await statOf(path);
  return found && `${found.ino}:${found.size}:${found.mtimeNs}:${found.ctimeNs}`;
}

const unknown = (digest: string, dir: string): CodedError =>
  sporeError('MESH_ERR_REPO_UNKNOWN', `Looking up "${digest.slice(0, 80)}" in ${dir}: not found.`);

const DENIED = new Set(['EACCES', 'EPERM', 'EROFS']);

async function guarded<Result>(attempted: string, act: () => Promise<Result>): Promise<Result> {
  try {
    return await act();
  } catch (cause) {
    const isCoded = cause instanceof CodedError;
    if (isCoded && cause.code !== 'MESH_ERR_SPORE_WRITE') throw cause;
    const errno = isCoded ? cause.details?.['errno'] : codeOf(cause);
    const code = DENIED.has(String(errno)) ? 'MESH_ERR_REPO_DENIED' : 'MESH_ERR_REPO_IO';
    throw isCoded
      ? sporeError(code, `${attempted} failed.`, { cause })
      : writeFailure(attempted, cause, code);
  }
}
