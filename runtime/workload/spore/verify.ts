/** Verifies, extracts and unpacks spores on the threads of a pool. */
import { hash, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rename, rm } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import type { WorkerPool, WorkerTask } from '../../../actors/pool/ports.ts';
import type { SporeReport, TrustStore } from '../../../actors/workload/ports/spore.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { sporeError, type SporeErrorCode } from '../../../machines/workload/spore-errors.ts';
import { FOLDER_BYTES_MAX } from '../../../machines/workload/spore-limits.ts';
import {
  isTrustedBy,
  policyViolations,
  type SporePolicy,
} from '../../../machines/workload/spore-rules.ts';
import { writeFailure } from '../../system/durable.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import type { FolderPayload } from './folder-unpack.worker.ts';
import { BINARY_NAME, PARTIAL_NAME } from './layout.ts';
import type { FolderPart } from './reader.ts';
import type { VerifyPayload, VerifyResult } from './spore-verify.worker.ts';
import {
  serialized,
  joinFacts,
  moveInPlace,
  partialIn,
  removeTree,
  type FileFacts,
} from './unpacked.fs.ts';

/** Verifies a spore and writes nothing. */
const verifyTask: WorkerTask<VerifyPayload, VerifyResult> = {
  name: 'spore-verify',
  module: workerModule('./spore-verify', import.meta.url),
  idempotent: true,
};

/** Verifies a spore, and extracts or copies what it verifies to files that must not exist yet. */
const takeTask: typeof verifyTask = { ...verifyTask, name: 'spore-take', idempotent: false };

const manifestTask: typeof verifyTask = { ...verifyTask, name: 'manifest-verify', isSmall: true };

const unpacker = {
  module: workerModule('./folder-unpack', import.meta.url),
  idempotent: false,
};
const checkTask: WorkerTask<FolderPayload, boolean> = { ...unpacker, name: 'folder-check' };
const partTask: WorkerTask<FolderPayload, FileFacts> = { ...unpacker, name: 'folder-unpack' };
export const finishTask: WorkerTask<FolderPayload, void> = {
  ...unpacker,
  name: 'folder-finish',
};
export const copyTask: WorkerTask<FolderPayload, void> = { ...unpacker, name: 'folder-copy' };

interface VerifyOptions {
  readonly trust: TrustStore;
  /** The app that the spore will run as. Default: the name in its manifest. */
  readonly app?: string;
  readonly policy?: SporePolicy;
  /** The digest that the file must have; default any. */
  readonly expectedDigest?: Digest;
  /** Called with the number of bytes read so far. */
  readonly onProgress?: (done: number, total: number) => void;
  readonly signal?: AbortSignal;
}

interface ExtractOptions extends VerifyOptions {
  readonly expectedDigest: Digest;
  /**
   * Created with mode 0700. An existing folder must be owned by this user, private, and contain no
   * binary.
   */
  readonly destDir: string;
}

interface UnpackOptions extends ExtractOptions {
  /** The manifest of `expectedDigest`, if its signature has been verified. Restarting an instance then needs no second check. */
  readonly verified?: SporeManifest;
}

type VerifyRequest = Omit<VerifyPayload, 'isStrict'>;

/**
 * Runs the five checks and returns a report. An invalid spore gives a failed report, not an error.
 * Rejects with MESH_ERR_SPORE_UNREADABLE, MESH_ERR_SPORE_TOO_LARGE, or a trust store or worker pool
 * error.
 */
export async function verifySpore(
  pool: WorkerPool,
  path: string,
  options: VerifyOptions,
): Promise<SporeReport> {
  const request = await verifyPayloadOf(path, options);
  return pool.run(verifyTask, { ...request, isStrict: false }, taskOptions(options));
}

/** Inflates nothing unless signature, trust and policy allow it. Rejects with the code of the first failed check. */
export async function takeSpore(pool: WorkerPool, request: VerifyRequest, options: TaskOptions) {
  const result = await pool.run(takeTask, { ...request, isStrict: true }, taskOptions(options));
  return { ...result, manifest: passed(request.path, result) };
}

/**
 * Verifies a spore and extracts exactly the verified bytes to `destDir`/binary with mode 0500.
 * Nothing is left behind on failure. Rejects like `takeSpore`, or with MESH_ERR_SPORE_WRITE or
 * _NO_SPACE.
 */
export async function extractSpore(pool: WorkerPool, path: string, options: ExtractOptions) {
  const request = { ...(await verifyPayloadOf(path, options)), extractTo: options.destDir };
  try {
    const { manifest } = await takeSpore(pool, request, options);
    return { binaryPath: join(options.destDir, BINARY_NAME), manifest };
  } catch (error) {
    // A worker that was terminated mid-task could not clean up.
    await rm(join(options.destDir, PARTIAL_NAME), { force: true });
    throw error;
  }
}

/**
 * Like `extractSpore`, for a folder. Atomically creates `destDir` with the read-only files under
 * `app`. An existing unmodified folder is reused. Concurrent calls for one folder unpack it only
 * once.
 */
export const unpackSpore = (pool: WorkerPool, path: string, options: UnpackOptions) =>
  serialized(options.destDir, async (): Promise<SporeManifest> => {
    const { destDir, verified } = options;
    const request = await verifyPayloadOf(path, options);
    if (await pool.run(checkTask, { task: 'check', folder: destDir }, taskOptions(options)))
      return verified && isAllowed(verified, request)
        ? verified
        : verifyKnown(pool, request, options);
    const { manifest, parts = [] } = await takeSpore(
      pool,
      { ...request, isUnpacked: true },
      options,
    );
    const partial = partialIn(dirname(destDir));
    try {
      await mkdir(partial, { recursive: true, mode: 0o700 });
      await unpackParts(pool, { path, manifest, parts, partial, ...options });
      // The existing folder was modified. Move it aside, because instances may still be using it.
      if (existsSync(destDir)) await rename(destDir, `${destDir}.${randomUUID()}`);
      moveInPlace(partial, destDir);
    } catch (cause) {
      throw writeFailure(`Unpacking ${path}`, cause);
    } finally {
      await removeTree(partial);
    }
    return manifest;
  });

/** Trust and policy can change at any time, so they are checked at each start. */
function isAllowed(
  manifest: SporeManifest,
  { trusted = [], app = manifest.name, policy }: VerifyRequest,
): boolean {
  const key = Buffer.from(manifest.integrity.public_key, 'base64').toString('hex');
  return isTrustedBy(trusted, key, app) && policyViolations(manifest, policy).length === 0;
}

interface Unpacking {
  readonly path: string;
  readonly manifest: SporeManifest;
  readonly parts: readonly FolderPart[];
  readonly partial: string;
  readonly signal?: AbortSignal;
}

/**
 * Unpacks and verifies a spore's files into `partial`, after all other checks have passed. Throws
 * MESH_ERR_SPORE_DIGEST or the worker's errors.
 */
export async function unpackParts(
  pool: WorkerPool,
  { path, manifest, parts, partial, signal }: Unpacking,
): Promise<void> {
  const limits = signal ? { signal } : {};
  const read: FileFacts[] = [];
  let next = 0;
  const takeParts = async (): Promise<void> => {
    for (let nth = next++; nth < parts.length; nth = next++) {
      const payload = { task: 'part', path, part: parts[nth] as FolderPart, partial } as const;
      read[nth] = await pool.run(partTask, payload, limits);
    }
  };
  const threads = Array.from({ length: availableParallelism() }, takeParts);
  try {
    await Promise.all(threads);
  } finally {
    next = parts.length;
    // Wait for threads that may still be writing.
    await Promise.allSettled(threads);
  }
  const { lines, links, stamps } = joinFacts(read);
  if (hash('sha256', lines) !== manifest.integrity.binary_sha256)
    throw sporeError('MESH_ERR_SPORE_DIGEST', `${path}: The files do not match the signed hash.`);

  await pool.run(finishTask, { task: 'finish', partial, links, stamps }, limits);
}

/** Checks only the manifest of a spore whose content was verified before and is unchanged. Throws the first failed check. */
export async function verifyKnown(
  pool: WorkerPool,
  request: VerifyRequest,
  options: TaskOptions = {},
): Promise<SporeManifest> {
  const report = await pool.run(
    manifestTask,
    { ...request, isStrict: true, isKnown: true },
    taskOptions(options),
  );
  return passed(request.path, report);
}

/**
 * Returns the manifest, or throws the most informative failed check. UNCHECKED results only follow
 * from other failures.
 */
export function passed(path: string, report: SporeReport): SporeManifest {
  const failed = report.checks.filter((check) => !check.ok);
  const first = failed.find((check) => check.code !== 'MESH_ERR_SPORE_UNCHECKED') ?? failed[0];
  if (!first) return report.manifest as SporeManifest;
  const code = (first.code ?? 'MESH_ERR_SPORE_UNCHECKED') as SporeErrorCode;
  const message = first.message ?? first.name;
  // This error's message already names the file.
  const isNamed = code === 'MESH_ERR_SPORE_CONTAINER';
  throw sporeError(code, isNamed ? message : `${path}: ${message}`, {
    details: { check: first.name, digest: report.digest },
  });
}

/** Builds the worker payload for the spore at `path`. */
async function verifyPayloadOf(path: string, options: VerifyOptions): Promise<VerifyRequest> {
  const { app, policy = {}, expectedDigest } = options;
  const trusted = await options.trust.list();
  return {
    path,
    trusted,
    policy,
    ...sizeLimits(policy),
    ...(app === undefined ? {} : { app }),
    ...(expectedDigest === undefined ? {} : { expectedDigest }),
  };
}

/** A policy may lower the limit, and raise it up to what the format allows. */
export function sizeLimits(policy: SporePolicy): { sporeBytesMax: number; binaryBytesMax: number } {
  const binaryBytesMax = policy.binaryBytesMax ?? FOLDER_BYTES_MAX;
  return { binaryBytesMax, sporeBytesMax: binaryBytesMax + binaryBytesMax / 1024 + 1024 * 1024 };
}

type TaskOptions = Pick<VerifyOptions, 'onProgress' | 'signal'>;

const taskOptions = ({ onProgress, signal }: TaskOptions) => ({
  ...(onProgress ? { onProgress } : {}),
  ...(signal ? { signal } : {}),
});
