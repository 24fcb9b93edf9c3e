/**
 * Runs the five checks on a spore, optionally extracting its program or copying the file in the
 * same pass.
 */
import {
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  fsyncSync,
  lstatSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import type { SporeCheck, SporeReport } from '../../../actors/workload/ports/spore.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import {
  parseSporeManifest,
  type SporeManifest,
} from '../../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import {
  SPORE_CHECKS,
  isTrustedBy,
  policyViolations,
  type SporeCheckName,
  type SporePolicy,
  type TrustEntry,
} from '../../../machines/workload/spore-rules.ts';
import { parseStrictJsonBytes } from '../../../machines/workload/strict-json.ts';
import { writeFailure } from '../../system/durable.ts';
import { verifyEd25519 } from '../../system/ed25519.ts';
import type { Progress } from '../../system/pool/task.worker.ts';
import { tooLarge } from './file-identity.ts';
import { BINARY_NAME, PARTIAL_NAME } from './layout.ts';
import {
  SporeFile,
  openContainer,
  partsOf,
  readContent,
  type Container,
  type FolderPart,
} from './reader.ts';
import { keyId, signedBytes } from './signing.ts';

export interface VerifyPayload {
  readonly path: string;
  readonly expectedDigest?: Digest;
  /**
   * The trusted keys. If omitted, the trust check passes, as for a repository that leaves it to the
   * runtime.
   */
  readonly trusted?: readonly TrustEntry[];
  /** The app that the spore will run as. Default: the manifest's name. */
  readonly app?: string;
  readonly policy: SporePolicy;
  /** Inflate only if signature, trust and policy allow it. */
  readonly isStrict: boolean;
  /** The file was verified before and is unchanged, so only the manifest is checked. */
  readonly isKnown?: boolean;
  readonly sporeBytesMax: number;
  readonly binaryBytesMax: number;
  /** A private folder, created if needed, that receives `binary` if all checks pass. */
  readonly extractTo?: string;
  /** The caller will unpack and verify the folder's files. */
  readonly isUnpacked?: boolean;
  /** A new file that receives the spore's bytes as they are read, and is then synced. */
  readonly copyTo?: string;
}

export interface VerifyResult extends SporeReport {
  /** The extracted binary, mode 0500. */
  readonly binaryPath?: string;
  /** The parts that the caller must unpack. */
  readonly parts?: readonly FolderPart[];
}

/** Throws MESH_ERR_SPORE_UNREADABLE, _TOO_LARGE, _WRITE or _NO_SPACE; verdicts are in the result. */
export async function run(payload: VerifyPayload, progress: Progress): Promise<VerifyResult> {
  const { extractTo, copyTo } = payload;
  try {
    if (extractTo !== undefined) return await extract(payload, extractTo, progress);
    if (copyTo === undefined) return await verify(payload, progress, {});
    return await withNewFile(copyTo, async (copyFd) => {
      const report = await verify(payload, progress, { copyFd });
      fsyncSync(copyFd);
      return report;
    });
  } catch (cause) {
    throw writeFailure(`Writing ${extractTo ?? copyTo ?? 'nothing'}`, cause);
  }
}

/** Null means that the check passed. A missing entry means that it was not reached. */
type Verdicts = { [Name in SporeCheckName]?: CodedError | null };

/**
 * The output written to `fd` (the program) and `copyFd` (the spore) is complete and verified only
 * if the report is `ok`.
 */
async function verify(
  payload: VerifyPayload,
  onProgress: Progress,
  { fd, copyFd }: { readonly fd?: number; readonly copyFd?: number },
): Promise<VerifyResult> {
  const { path, sporeBytesMax, expectedDigest, isKnown, isUnpacked } = payload;
  using file = new SporeFile(path, { onProgress, copyFd });
  if (file.bytes > sporeBytesMax) throw tooLarge(path, file.bytes, sporeBytesMax);
  let verdicts: Verdicts = {};
  let manifest: SporeManifest | undefined;
  let parts: FolderPart[] = [];

  /** Returns undefined if strict mode forbids inflating. */
  const checkContent = async (container: Container, { integrity }: SporeManifest) => {
    const { binary_sha256: sha256, binary_size: bytes, files } = integrity;
    const what = container.isFolder ? 'the folder' : 'the binary';
    const count = container.isFolder ? container.entries.length : undefined;
    if (bytes !== container.bytes || files !== count) {
      const [actual, expected] =
        files === count ? ['', ''] : [` in ${count ?? 1} files`, ` in ${files ?? 1}`];
      return digestError(
        `${what} has ${container.bytes} bytes${actual}, but the signed manifest says ${bytes}${expected}`,
      );
    }
    if (payload.isStrict && Object.values(verdicts).some(Boolean)) return undefined;
    if (container.isFolder && isUnpacked) {
      parts = partsOf(container);
      return null;
    }
    const found = await readContent(file, container, fd);
    return found === sha256
      ? null
      : digestError(`${what} has SHA-256 ${found}, but the signed manifest says ${sha256}`);
  };

  try {
    const container = openContainer(file, payload.binaryBytesMax, isKnown);
    manifest = parseSporeManifest(parseStrictJsonBytes(container.manifest));
    verdicts = checkManifest(manifest, payload);
    const content = isKnown ? null : await checkContent(container, manifest);
    if (content !== undefined) verdicts = { ...verdicts, format: null, digest: content };
  } catch (error) {
    // A disk failure says nothing about the spore.
    if (!(error instanceof CodedError) || error.code === 'MESH_ERR_SPORE_UNREADABLE') throw error;
    verdicts.format = error;
  }
  const digest = isKnown && expectedDigest !== undefined ? expectedDigest : file.digest();
  if (expectedDigest !== undefined && digest !== expectedDigest)
    verdicts.digest = digestError(`the spore has SHA-256 ${digest}, expected ${expectedDigest}`);
  const checks = SPORE_CHECKS.map((name): SporeCheck => {
    if (verdicts[name] === null) return { name, ok: true };
    const { code, message } =
      verdicts[name] ??
      sporeError('MESH_ERR_SPORE_UNCHECKED', `The ${name} check was not reached.`);
    return { name, ok: false, code, message };
  });
  return {
    ok: checks.every((check) => check.ok),
    digest,
    bytes: file.bytes,
    ...(manifest && !verdicts.format && { manifest }),
    checks,
    ...(isUnpacked && { parts }),
  };
}

function checkManifest(manifest: SporeManifest, payload: VerifyPayload): Verdicts {
  const { trusted, app = manifest.name, policy } = payload;
  const publicKey = Buffer.from(manifest.integrity.public_key, 'base64');
  const signature = Buffer.from(manifest.integrity.signature, 'base64');
  const title = `spore ${manifest.name} ${manifest.version}`;
  const isTrusted = trusted === undefined || isTrustedBy(trusted, publicKey.toString('hex'), app);
  const untrusted = `The key ${keyId(publicKey)} of ${title} is not trusted for ${app}.`;
  const violations = policyViolations(manifest, policy);
  const forbidden = `The policy does not allow ${title}: ${violations.join('; ')}.`;
  return {
    signature: verifyEd25519(publicKey, signedBytes(manifest), signature)
      ? null
      : sporeError('MESH_ERR_SPORE_SIGNATURE', `The signature of ${title} is not valid.`),
    trust: isTrusted ? null : sporeError('MESH_ERR_SPORE_UNTRUSTED', untrusted),
    policy: violations.length === 0 ? null : sporeError('MESH_ERR_SPORE_POLICY', forbidden),
  };
}

const digestError = (what: string): CodedError =>
  sporeError('MESH_ERR_SPORE_DIGEST', `The content was changed: ${what}.`);

async function extract(
  payload: VerifyPayload,
  folder: string,
  progress: Progress,
): Promise<VerifyResult> {
  const isNew = makePrivateFolder(folder);
  const partial = join(folder, PARTIAL_NAME);
  const binaryPath = join(folder, BINARY_NAME);
  let isDone = false;
  try {
    if (existsSync(binaryPath)) throw writeError(folder, 'it already contains a binary');
    const report = await withNewFile(partial, async (fd) => {
      const report = await verify(payload, progress, { fd });
      if (report.ok) fchmodSync(fd, 0o500);
      return report;
    });
    if (!report.ok) return report;
    renameSync(partial, binaryPath);
    isDone = true;
    return { ...report, binaryPath };
  } finally {
    if (!isDone) rmSync(isNew ? folder : partial, { recursive: true, force: true });
  }
}

async function withNewFile<Result>(
  path: string,
  use: (fd: number) => Promise<Result>,
): Promise<Result> {
  const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
  const fd = openSync(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, 0o600);
  try {
    return await use(fd);
  } finally {
    closeSync(fd);
  }
}

/**
 * Returns true if the folder was created. An existing folder must be owned by this user and closed
 * to all others.
 */
function makePrivateFolder(folder: string): boolean {
  mkdirSync(dirname(folder), { recursive: true, mode: 0o700 });
  if (!existsSync(folder)) {
    mkdirSync(folder, { mode: 0o700 });
    return true;
  }
  const stat = lstatSync(folder);
  const isOwn = stat.uid === (process.getuid?.() ?? stat.uid);
  if (!stat.isDirectory() || !isOwn || (stat.mode & 0o077) !== 0)
    throw writeError(folder, 'it is not a private folder owned by this user');
  return false;
}

const writeError = (folder: string, what: string) =>
  sporeError('MESH_ERR_SPORE_WRITE', `Extracting to ${folder}: ${what}.`);
