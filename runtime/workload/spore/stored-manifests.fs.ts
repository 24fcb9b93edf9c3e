/**
 * Reads manifests for work that cannot wait, such as routing the first request. `Repo.manifest` first
 * hashes the whole package, which can take seconds. A package is verified when it is stored and again
 * before it runs, so this checks only the manifest's CRC-32.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { Repo } from '../../../actors/workload/ports/spore.ts';
import { isDigest } from '../../../machines/kernel/ids.ts';
import {
  parseSporeManifest,
  type SporeManifest,
} from '../../../machines/workload/manifest.schema.ts';
import { MANIFEST_BYTES_MAX } from '../../../machines/workload/spore-limits.ts';
import { readStart } from './file-identity.ts';
import { LOCAL_CRC_OFFSET, MANIFEST_OFFSET } from './layout.ts';

const CACHED_MAX = 1_024;

/** Returns undefined if the package is missing or damaged. */
export function peekManifest(path: string): SporeManifest | undefined {
  try {
    const header = readStart(path, MANIFEST_OFFSET);
    const bytes = Math.min(header.readUInt32LE(LOCAL_CRC_OFFSET + 4), MANIFEST_BYTES_MAX);
    const text = readStart(path, MANIFEST_OFFSET + bytes).subarray(MANIFEST_OFFSET);
    if (crc32(text) !== header.readUInt32LE(LOCAL_CRC_OFFSET)) return undefined;
    return parseSporeManifest(JSON.parse(text.toString()));
  } catch {
    // The repository reports what is wrong with the package.
    return undefined;
  }
}

/** For a package in `dir`, the manifest arrives before the event loop can accept a connection. */
export function storedManifests(dir: string, repo: Repo): Pick<Repo, 'manifest'> {
  const cache = new Map<string, SporeManifest>();
  return {
    async manifest(digest) {
      const path = join(dir, `${digest}.spore`);
      const found =
        isDigest(digest) && existsSync(path) && (cache.get(digest) ?? peekManifest(path));
      // The repository fetches a missing package from another server.
      if (!found) return repo.manifest(digest);
      if (cache.size >= CACHED_MAX) cache.clear();
      cache.set(digest, found);
      return found;
    },
  };
}
