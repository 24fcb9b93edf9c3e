/**
 * Reads hardware attestation reports through the kernel's configfs (Linux, Documentation/ABI/testing/
 * configfs-tsm-report; since 6.7):
 *
 *     mkdir REPORT            creates a request; fails with ENXIO if there is no such hardware
 *     inblob                  takes up to 64 bytes, which the report is bound to
 *     outblob, auxblob        return the report and, on SEV-SNP, the host's certificates
 *     generation              counts writes, which reveals a write by another process
 *     provider                sev_guest or tdx_guest
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { attestError } from '../../../machines/coordinator/attest-errors.ts';

const TSM_FOLDER = '/sys/kernel/config/tsm/report';

/** The kind of attestation hardware. */
export type TsmProvider = 'sev_guest' | 'tdx_guest';

/** A report as returned by the kernel. */
export interface TsmReport {
  readonly provider: TsmProvider;
  /** An SEV-SNP report, or a TDX quote. */
  readonly report: Uint8Array;
  /** The host's certificates on SEV-SNP; may be empty. */
  readonly auxiliary: Uint8Array;
}

/** The file operations used, which specs can replace. */
export interface TsmFiles {
  mkdir(path: string): Promise<unknown>;
  rmdir(path: string): Promise<void>;
  read(path: string): Promise<Uint8Array>;
  write(path: string, bytes: Uint8Array): Promise<void>;
}

const SYSTEM_FILES: TsmFiles = {
  mkdir: (path) => mkdir(path),
  rmdir: (path) => rmdir(path),
  read: (path) => readFile(path),
  // Write once, because the kernel commits the whole value when the file is closed.
  write: (path, bytes) => writeFile(path, bytes, { flag: 'r+' }),
};

export interface TsmOptions {
  /** Default `TSM_FOLDER`. */
  readonly folder?: string;
  readonly files?: TsmFiles;
}

/** Transient errors, which mean that the secure processor or the host's quoting service is busy. */
const TRANSIENT = new Set(['EBUSY', 'EAGAIN', 'EINTR', 'ETIMEDOUT']);
const TRIES = 5;
const PAUSE_MS = 100;

const isProvider = (text: string): text is TsmProvider =>
  text === 'sev_guest' || text === 'tdx_guest';

/**
 * Detects this server's attestation hardware. Returns `undefined` if there is none or it is
 * unsupported.
 */
export async function tsmProvider(options: TsmOptions = {}): Promise<TsmProvider | undefined> {
  try {
    return await withRequest(options, async (request, files) => providerOf(request, files));
  } catch (error) {
    const code = codeOf(error) ?? '';
    if (['ENOENT', 'ENXIO', 'ENOTDIR', 'MESH_ERR_ATTEST_HARDWARE'].includes(code)) return undefined;
    throw error;
  }
}

/**
 * Requests a report bound to 64 bytes of report data. Rejects with MESH_ERR_ATTEST_HARDWARE if the
 * kernel or hardware fails, or with the signal's reason.
 */
export async function readTsmReport(
  reportData: Uint8Array,
  signal: AbortSignal,
  options: TsmOptions = {},
): Promise<TsmReport> {
  for (let tries = 1; ; tries++) {
    signal.throwIfAborted();
    try {
      return await withRequest(options, (request, files) => ask(request, files, reportData));
    } catch (cause) {
      if (tries < TRIES && TRANSIENT.has(codeOf(cause) ?? '')) {
        await pause(PAUSE_MS * tries, undefined, { signal });
        continue;
      }
      if (codeOf(cause) === 'MESH_ERR_ATTEST_HARDWARE') throw cause;
      throw hardwareError(`the kernel returned ${codeOf(cause) ?? String(cause)}`, cause);
    }
  }
}

async function ask(request: string, files: TsmFiles, reportData: Uint8Array): Promise<TsmReport> {
  const provider = await providerOf(request, files);
  const before = await numberIn(request, files);
  await files.write(join(request, 'inblob'), reportData);
  const report = await files.read(join(request, 'outblob'));
  const auxiliary = await files.read(join(request, 'auxblob')).catch((error: unknown) => {
    // TDX has no auxblob file.
    if (codeOf(error) === 'ENOENT') return new Uint8Array();
    throw error;
  });
  if ((await numberIn(request, files)) !== before + 1)
    throw hardwareError(
      'another process wrote to the request, so the report may be bound to other data',
    );
  return { provider, report, auxiliary };
}

async function withRequest<Result>(
  { folder = TSM_FOLDER, files = SYSTEM_FILES }: TsmOptions,
  use: (request: string, files: TsmFiles) => Promise<Result>,
): Promise<Result> {
  const request = join(folder, `mesh-${randomBytes(8).toString('hex')}`);
  await files.mkdir(request);
  try {
    return await use(request, files);
  } finally {
    await files.rmdir(request);
  }
}

const textIn = async (path: string, files: TsmFiles): Promise<string> =>
  Buffer.from(await files.read(path))
    .toString('latin1')
    .trim();

const numberIn = async (request: string, files: TsmFiles): Promise<number> =>
  Number(await textIn(join(request, 'generation'), files));

async function providerOf(request: string, files: TsmFiles): Promise<TsmProvider> {
  const provider = await textIn(join(request, 'provider'), files);
  if (isProvider(provider)) return provider;
  throw hardwareError(`unknown provider ${provider.slice(0, 64)}`);
}

const hardwareError = (found: string, cause?: unknown): Error =>
  attestError(
    'MESH_ERR_ATTEST_HARDWARE',
    `Cannot get an attestation report from the hardware: ${found}.`,
    { cause },
  );
