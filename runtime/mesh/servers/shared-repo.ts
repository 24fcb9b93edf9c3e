import { randomBytes } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Repo } from '../../../actors/workload/ports/spore.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isDigest, type Digest } from '../../../machines/kernel/ids.ts';
import type { ServerLinks } from './server-links.ts';

const PULL_TIMEOUT_MS = 10 * 60_000;
const RESPONSE_TIMEOUT_MS = 10_000;

export interface SharedRepoParts {
  readonly repo: Repo;
  /** A local directory for downloads in progress. */
  readonly folder: string;
  readonly links: Pick<ServerLinks, 'call'>;
  readonly trust: { sync(): Promise<unknown> };
  readonly others: () => readonly string[];
}

/**
 * Wraps a repo so that missing packages are fetched from other servers. They are verified like
 * locally published ones: digest, signature and trust.
 */
export function shareRepo({ repo, folder, links, trust, others }: SharedRepoParts): Repo {
  const pulls = new Map<Digest, Promise<boolean>>();

  const pullFrom = async (server: string, digest: Digest): Promise<boolean> => {
    const file = join(folder, `${randomBytes(8).toString('hex')}.spore`);
    const signal = AbortSignal.timeout(PULL_TIMEOUT_MS);
    try {
      const response = await links.call(server, `/spores/${digest}`, {
        timeoutMs: RESPONSE_TIMEOUT_MS,
        signal,
      });
      await pipeline(response, createWriteStream(file, { flags: 'wx', mode: 0o600 }), { signal });
      return (await repo.put(file)) === digest;
    } finally {
      await rm(file, { force: true });
    }
  };

  const pull = async (digest: Digest): Promise<boolean> => {
    let failure: unknown;
    // The signing key may have been added a moment ago.
    await trust.sync().catch((error: unknown) => {
      failure = error;
    });
    for (const server of others().toSorted(() => Math.random() - 0.5))
      try {
        if (await pullFrom(server, digest)) return true;
      } catch (error) {
        // Try the next server. A rejected spore is a more useful error than a missing one.
        if (!codeOf(error)?.startsWith('MESH_ERR_MACHINE_')) failure = error;
      }
    if (failure !== undefined) throw failure;
    return false;
  };

  const withPull = async <Result>(digest: Digest, read: () => Promise<Result>): Promise<Result> => {
    try {
      return await read();
    } catch (error) {
      if (codeOf(error) !== 'MESH_ERR_REPO_UNKNOWN' || !isDigest(digest)) throw error;
      const pulled = pulls.get(digest) ?? pull(digest).finally(() => pulls.delete(digest));
      pulls.set(digest, pulled);
      if (!(await pulled)) throw error;
      return read();
    }
  };

  return {
    put: async (file, options) => {
      const digest = await repo.put(file, options);
      // The other servers are about to run this package.
      await trust.sync().catch(() => {
        // Without contact they cannot run it anyway, and the sync is retried when they fetch the
        // spore.
      });
      return digest;
    },
    path: (digest) => withPull(digest, () => repo.path(digest)),
    manifest: (digest) => withPull(digest, () => repo.manifest(digest)),
    ls: () => repo.ls(),
    rm: (digest) => repo.rm(digest),
    gc: (keep, options) => repo.gc(keep, options),
  };
}
