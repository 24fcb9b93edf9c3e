/** Resolves digests typed by users: either a full digest or the prefix that tables print. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { isDigest, type Digest } from '../../machines/kernel/ids.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { restrictedUser } from '../mesh/access/current-user.ts';
import { mayView } from '../mesh/access/permissions.ts';
import { connectControl } from '../mesh/control/client.ts';
import { homePaths } from '../system/home.ts';
import { isListening } from '../system/socket/is-listening.ts';
import { readUnverifiedManifest } from '../workload/spore/pieces.ts';
import { createRepo } from '../workload/spore/repo.fs.ts';
import type { DeployContext } from './deploy-context.ts';
import { deployError } from './errors.ts';

/** A prefix shorter than four digits is more likely a mistyped word. */
const PREFIX = /^[0-9a-f]{4,63}$/;
/** The maximum number of candidates listed in an error. */
const LISTED_MAX = 10;

export const isDigestOrPrefix = (given: string): boolean => isDigest(given) || PREFIX.test(given);

/**
 * Returns the digest in `known` that starts with `given`, or undefined if there is none. A full
 * digest is returned unchanged. Throws MESH_ERR_CLI_USAGE, listing the candidates, if the prefix is
 * ambiguous.
 */
export async function expandDigest(
  given: string,
  known: readonly string[],
  describe: (digest: string) => string | Promise<string> = () => '',
): Promise<string | undefined> {
  if (isDigest(given)) return given;
  const candidates = known.filter((digest) => digest.startsWith(given));
  if (candidates.length < 2) return candidates[0];
  const shown = await Promise.all(
    candidates.slice(0, LISTED_MAX).map(async (digest) => `${digest} ${await describe(digest)}`),
  );
  const hidden = candidates.length - shown.length;
  const more = hidden > 0 ? `, and ${String(hidden)} more` : '';
  throw deployError(
    'MESH_ERR_CLI_USAGE',
    `${given} matches several digests: ${shown.map((one) => one.trim()).join(', ')}${more}.`,
    { hint: 'Type more digits of the digest.', details: { candidates } },
  );
}

/**
 * Lists the digests deployed anywhere in a multi-server mesh, because each server stores only the
 * spores it has needed.
 */
async function deployedElsewhere(home: string): Promise<readonly string[]> {
  const { server, socket } = homePaths(home);
  if (!existsSync(server) || !(await isListening(socket))) return [];
  const apps = await connectControl(home).apps();
  return apps.flatMap(({ deployments }) => deployments.map(({ digest }) => digest));
}

/**
 * Resolves a prefix to the digest of a published spore. Throws MESH_ERR_REPO_UNKNOWN if none
 * matches. A full digest is not looked up.
 */
export async function publishedDigest(
  { home, pool }: DeployContext,
  given: string,
): Promise<Digest> {
  if (isDigest(given)) return given;
  const repo = await createRepo(homePaths(home).repo, pool);
  const user = restrictedUser();
  // A limited user must not learn the digests of other apps from an ambiguous prefix.
  const isVisible = (digest: Digest): boolean =>
    user === undefined ||
    mayView(
      user,
      String(readUnverifiedManifest(join(homePaths(home).repo, `${digest}.spore`))?.name),
    );
  const stored = (await repo.ls())
    .map(({ digest }) => digest)
    .filter((digest) => digest.startsWith(given) && isVisible(digest));
  const known = [...new Set([...stored, ...(await deployedElsewhere(home))])];
  const found = await expandDigest(given, known, async (digest) => {
    try {
      const { name, version } = await repo.manifest(digest as Digest);
      return `(${name} ${version})`;
    } catch (error) {
      return `(${codeOf(error) ?? 'unreadable'})`;
    }
  });
  if (found !== undefined) return found as Digest;
  throw sporeError(
    'MESH_ERR_REPO_UNKNOWN',
    `No published spore has a digest that begins with ${given}.`,
  );
}
