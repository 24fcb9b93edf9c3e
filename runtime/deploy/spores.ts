/**
 * Packs, verifies, extracts and stores spores, for the CLI and for scripts. Documented in `runtime/spore-calls.ts`. Each
 * function creates a worker pool for the call unless the caller passes one.
 */
import { existsSync, mkdirSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import type { WorkerPool } from '../../actors/pool/ports.ts';
import type { SporeReport, StoredSpore } from '../../actors/workload/ports/spore.ts';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import {
  parseManifestSource,
  type SporeManifest,
  type SporeManifestSource,
} from '../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { MANIFEST_BYTES_MAX } from '../../machines/workload/spore-limits.ts';
import { parseStrictJson } from '../../machines/workload/strict-json.ts';
import { homePaths } from '../system/home.ts';
import { createWorkerPool } from '../system/pool/worker-pool.piscina.ts';
import { plainJson, savedText } from '../system/saved-text.ts';
import { appNameOf } from '../workload/folder-manifest.ts';
import { readSmallFile, readStart } from '../workload/spore/file-identity.ts';
import {
  KIND_BYTES,
  describeFile,
  looksLikeJson,
  looksLikeSpore,
} from '../workload/spore/file-kind.ts';
import { readKey } from '../workload/spore/keys.fs.ts';
import { packSpore as packProgram, type PackedSpore } from '../workload/spore/pack.ts';
import { createRepo } from '../workload/spore/repo.fs.ts';
import { createTrustStore } from '../workload/spore/trust.fs.ts';
import { APP_FOLDER } from '../workload/spore/unpacked.fs.ts';
import * as verifier from '../workload/spore/verify.ts';
import type { HomeOptions, ProgressOptions } from './deploy-context.ts';
import { isDigestOrPrefix, publishedDigest } from './digests.ts';
import { deployError } from './errors.ts';
import { packSource, publishFile, sporeNameOf } from './publish.ts';
import { scriptCall } from './script-call.ts';

async function withPool<Result>(
  given: WorkerPool | undefined,
  work: (pool: WorkerPool) => Promise<Result>,
): Promise<Result> {
  const pool = given ?? createWorkerPool();
  try {
    return await work(pool);
  } finally {
    if (pool !== given) await pool.close();
  }
}

export interface PackSporeOptions extends ProgressOptions {
  /** A folder, a script or a program. */
  readonly source: string;
  /** The path of the private key that signs the spore. */
  readonly key: string;
  /** A manifest, or the path of one. Default: the folder's `mesh.json`, or a detected start command. */
  readonly manifest?: string | SporeManifestSource | undefined;
  /** The file to write, which is replaced if it exists. Default: `NAME-VERSION.spore` in the working directory. */
  readonly out?: string | undefined;
  /**
   * The time in the signed manifest, such as `2026-01-02T03:04:05Z`. Default: when the newest file was changed, or the
   * current time for a single file with `manifest`.
   */
  readonly createdAt?: string | undefined;
}

/** A package manifest requires RFC 3339 in UTC with whole seconds. */
export const isCreationTime = (text: string): boolean =>
  /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/.test(text) && !Number.isNaN(Date.parse(text));

export const packSpore = (options: PackSporeOptions, pool?: WorkerPool): Promise<PackedSpore> =>
  scriptCall('packSpore', options, ['source', 'key'], () =>
    withPool(pool, (pool) => pack(options, pool)),
  );

async function pack(options: PackSporeOptions, pool: WorkerPool): Promise<PackedSpore> {
  const { source: path, out: outPath, createdAt, onProgress, signal } = options;
  const key = readKey(options.key);
  if (createdAt !== undefined && !isCreationTime(createdAt))
    throw deployError(
      'MESH_ERR_CLI_USAGE',
      `createdAt must be a time such as 2026-01-02T03:04:05Z, not "${createdAt}".`,
    );
  const isFolder = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  if (!isFolder && looksLikeSpore(path, readStart(path, KIND_BYTES)))
    throw deployError('MESH_ERR_CLI_USAGE', `${basename(path)} is already a package.`, {
      hint: `Publish it with \`mesh publish ${shellWord(path)}\`.`,
    });
  const given =
    typeof options.manifest === 'string' ? readManifestJson(options.manifest) : options.manifest;
  if (given !== undefined) parseManifestSource(given, isFolder ? 'folder' : 'program');
  const manifest = given as SporeManifestSource | undefined;
  if (manifest === undefined || isFolder) {
    const app = appNameOf(resolve(path)) ?? 'app';
    const what = { app, path, manifest, key, outPath, createdAt };
    return packSource({ pool, onProgress, signal }, what);
  }
  // A single file, which the manifest refers to as `{binary}`.
  return packProgram(pool, {
    manifest,
    binaryPath: path,
    key,
    outPath: outPath ?? sporeNameOf(manifest),
    createdAt: createdAt ?? `${new Date().toISOString().slice(0, 19)}Z`,
    onProgress: (doneBytes, totalBytes) =>
      onProgress?.({ type: 'packing.progressed', path, doneBytes, totalBytes }),
    ...(signal && { signal }),
  }).finally(() => onProgress?.({ type: 'packing.ended', path }));
}

/** Reads a manifest file, and reports the file's actual type if it is not JSON. */
function readManifestJson(path: string): unknown {
  const bytes = readSmallFile(path, MANIFEST_BYTES_MAX);
  const json = plainJson(savedText(bytes, path, { isLenient: true }));
  const content = /^\s*\{/.test(json) ? Buffer.from(json) : bytes;
  if (!looksLikeJson(path, content))
    throw sporeError(
      'MESH_ERR_SPORE_JSON',
      `${path} is ${describeFile(path, content)}, not a manifest.`,
      {
        hint: 'Specify a JSON manifest with --manifest.',
      },
    );
  return parseStrictJson(plainJson(savedText(bytes, path)));
}

export interface SporeFileOptions extends HomeOptions, ProgressOptions {
  /** The path of a spore. */
  readonly file: string;
}

export interface VerifySporeOptions extends SporeFileOptions {
  /** The app that the signer must be trusted for. Default: the name in the manifest. */
  readonly app?: string | undefined;
  /** The digest that the file must have, or the first digits of a published digest. Default: any. */
  readonly digest?: string | undefined;
}

const bytesReporter =
  (
    { file: path, onProgress }: SporeFileOptions,
    type: `${'verifying' | 'extracting'}.progressed`,
  ) =>
  (doneBytes: number, totalBytes: number): void =>
    onProgress?.({ type, path, doneBytes, totalBytes });

async function checksOf(options: VerifySporeOptions, pool: WorkerPool) {
  const { home, app, digest, signal } = options;
  return {
    trust: createTrustStore(homePaths(home).trust),
    onProgress: bytesReporter(options, 'verifying.progressed'),
    ...(app !== undefined && { app }),
    ...(digest !== undefined && { expectedDigest: await digestOf(home, digest, pool) }),
    ...(signal && { signal }),
  };
}

/** A prefix is resolved against the published spores, because a prefix alone proves too little. */
function digestOf(home: string, given: string, pool: WorkerPool) {
  if (isDigestOrPrefix(given)) return publishedDigest({ home, pool }, given);
  throw deployError('MESH_ERR_CLI_USAGE', `Expected a digest in lower-case hex, got "${given}".`);
}

export const verifySpore = (options: VerifySporeOptions, pool?: WorkerPool): Promise<SporeReport> =>
  scriptCall('verifySpore', options, ['home', 'file'], () =>
    withPool(pool, async (pool) =>
      verifier.verifySpore(pool, options.file, await checksOf(options, pool)),
    ),
  );

export interface ExtractSporeOptions extends VerifySporeOptions {
  /** The folder to create. It must not exist. */
  readonly to: string;
}

/** A spore's location and its verified contents. */
export interface LocatedSpore {
  readonly path: string;
  readonly digest: string;
  readonly manifest: SporeManifest;
}

export const extractSpore = (options: ExtractSporeOptions): Promise<LocatedSpore> =>
  scriptCall('extractSpore', options, ['home', 'file', 'to'], () =>
    withPool(undefined, async (pool) => {
      const { file } = options;
      const destDir = resolve(options.to);
      if (existsSync(destDir))
        throw deployError('MESH_ERR_CLI_OUTPUT', `Cannot extract ${file}: ${destDir} exists.`, {
          hint: 'Specify a folder that does not exist yet.',
        });
      const checks = await checksOf(options, pool);
      const report = await verifier.verifySpore(pool, file, checks);
      const manifest = verifier.passed(file, report);
      const { digest } = report;
      const onProgress = bytesReporter(options, 'extracting.progressed');
      const target = { ...checks, onProgress, expectedDigest: digest, destDir };
      mkdirSync(dirname(destDir), { recursive: true });
      if (manifest.integrity.files === undefined) {
        const { binaryPath } = await verifier.extractSpore(pool, file, target);
        return { path: binaryPath, digest, manifest };
      }
      await verifier.unpackSpore(pool, file, target);
      return { path: join(destDir, APP_FOLDER), digest, manifest };
    }),
  );

export const publishSpore = (options: SporeFileOptions, pool?: WorkerPool) =>
  scriptCall('publishSpore', options, ['home', 'file'], () =>
    withPool(pool, async (pool): Promise<{ readonly digest: string }> => ({
      digest: await publishFile({ ...options, pool }, options.file),
    })),
  );

export const listSpores = (options: HomeOptions): Promise<readonly StoredSpore[]> =>
  scriptCall('listSpores', options, ['home'], async () => {
    const { repo } = homePaths(options.home);
    if (!existsSync(repo)) return [];
    return withPool(undefined, async (pool) => (await createRepo(repo, pool)).ls());
  });

export interface FindSporeOptions extends HomeOptions {
  /** The digest of a published spore, or its first digits. */
  readonly digest: string;
}

export const findSpore = (options: FindSporeOptions, pool?: WorkerPool): Promise<LocatedSpore> =>
  scriptCall('findSpore', options, ['home', 'digest'], () =>
    withPool(pool, async (pool) => {
      const digest = await digestOf(options.home, options.digest, pool);
      const repo = await createRepo(homePaths(options.home).repo, pool);
      return { path: await repo.path(digest), digest, manifest: await repo.manifest(digest) };
    }),
  );

export interface SporeOptions extends HomeOptions, ProgressOptions {
  /** The path of a spore, or the digest of a published spore. Its signer must be trusted in `home`. */
  readonly spore: string;
}

/** Verifies a spore file or a published spore. Returns the file's path and the report. */
export const checkSpore = ({ spore, ...options }: SporeOptions, pool?: WorkerPool) =>
  withPool(pool, async (pool) => {
    const isPublished = !existsSync(spore) && isDigestOrPrefix(spore);
    const file = isPublished ? (await findSpore({ ...options, digest: spore }, pool)).path : spore;
    return { file, report: await verifySpore({ ...options, file }, pool) };
  });

/** Like `checkSpore`, but rejects with the code of the first failed check. */
export async function trustedSpore(options: SporeOptions): Promise<LocatedSpore> {
  const { home, spore, onProgress, signal } = options;
  const { file, report } = await checkSpore({ home, spore, onProgress, signal });
  return { path: file, digest: report.digest, manifest: verifier.passed(file, report) };
}
