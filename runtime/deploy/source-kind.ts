import { spawnSync } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { readStart } from '../workload/spore/file-identity.ts';
import { KIND_BYTES, looksLikeSpore } from '../workload/spore/file-kind.ts';
import { findStartOfFile } from '../workload/start-command.ts';

const TAR_TIMEOUT_MS = 120_000;
/** A tar header has its magic number at this offset. */
const TAR_MAGIC_AT = 257;

/** Returns skopeo's name for the kind of container image, or undefined if `source` is not one. */
export function imageTransport(source: string) {
  if (source.startsWith('docker://')) return 'docker';
  if (!existsSync(source)) return undefined;
  const has = (name: string): boolean => existsSync(join(source, name));
  if (!statSync(source).isFile())
    return has('oci-layout') && has('index.json') && !has('mesh.json') ? 'oci' : undefined;
  const start = Buffer.from(readStart(source, TAR_MAGIC_AT + 5)).toString('latin1');
  if (!start.endsWith('ustar') && !start.startsWith('\x1f\x8b')) return undefined;
  const tar = spawnSync('tar', ['-tf', resolve(source)], {
    encoding: 'latin1',
    timeout: TAR_TIMEOUT_MS,
  });
  const names = tar.output?.[1] ?? '';
  if (/^(?:\.\/)?manifest\.json$/m.test(names)) return 'docker-archive';
  // An archive that was cut off has only its first entries.
  return /^(?:\.\/)?(?:oci-layout$|blobs\/sha256\/|[0-9a-f]{64}[./])/m.test(names)
    ? 'oci-archive'
    : undefined;
}

export const isImageSource = (source: string): boolean => imageTransport(source) !== undefined;

/** True for a folder or program, which must be packed first. Anything else must be a spore. */
export function isSource(path: string): boolean {
  if (statSync(path).isDirectory()) return true;
  const isSpore = looksLikeSpore(path, readStart(path, KIND_BYTES));
  return !isSpore && findStartOfFile(path, '') !== undefined;
}
