/** Completes and signs the manifest of a package. Both writers of the format use it. */
import {
  parseManifestSource,
  parseSporeManifest,
} from '../../../machines/workload/manifest.schema.ts';
import { MANIFEST_BYTES_MAX } from '../../../machines/workload/spore-limits.ts';
import { canonicalJsonBytes } from '../../system/canonical-json.ts';
import { tooLarge, type ListedFile } from './file-identity.ts';
import { signManifest, type KeyFile } from './signing.ts';

export interface ToSign {
  readonly manifest: unknown;
  readonly files: readonly ListedFile[];
  readonly key: KeyFile;
  readonly createdAt: string;
}

export const sizeOf = (files: readonly ListedFile[]): number =>
  files.reduce((sum, file) => sum + file.bytes, 0);

/** Returns the signed manifest for content with this hash, and its serialized bytes. */
export function signed(options: ToSign, kind: 'program' | 'folder', sha256: string) {
  const { files, key, createdAt } = options;
  const integrity = {
    ...(kind === 'folder' && { files: files.length }),
    binary_sha256: sha256,
    binary_size: sizeOf(files),
    created_at: createdAt,
    public_key: Buffer.from(key.publicKey).toString('base64'),
  };
  const source = parseManifestSource(options.manifest, kind);
  const manifest = parseSporeManifest(signManifest({ ...source, integrity }, key));
  const text = Buffer.from(canonicalJsonBytes(manifest));
  if (text.length > MANIFEST_BYTES_MAX)
    throw tooLarge('the manifest', text.length, MANIFEST_BYTES_MAX);
  return { manifest, text };
}
