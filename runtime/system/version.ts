import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

interface PackageManifest {
  readonly version: string;
  /** The commit that the package was built from. */
  readonly gitHead?: string;
}

const COMMIT_SHOWN = 8;
const GIT_TIMEOUT_MS = 2_000;

/** Reads this package's package.json, which is missing in a bundled program. */
function readManifest(): PackageManifest {
  try {
    const path = new URL(import.meta.resolve('mycelium-mesh/package.json'));
    return JSON.parse(readFileSync(path, 'utf8')) as PackageManifest;
  } catch {
    // The user cannot fix this, and nothing depends on the version.
    return { version: '0.0.0-bundled' };
  }
}

const { version, gitHead } = readManifest();

/** This package's version, from its package.json. */
export const VERSION = version;

/**
 * Returns the short commit hash of this build, or undefined if neither the build nor a Git clone
 * provides it.
 */
export function commit(): string | undefined {
  if (gitHead !== undefined) return gitHead.slice(0, COMMIT_SHOWN);
  try {
    const root = fileURLToPath(new URL('../..', import.meta.url));
    const options = { encoding: 'utf8', timeout: GIT_TIMEOUT_MS, stdio: 'pipe' } as const;
    const args = ['-C', root, 'ls-files', '--error-unmatch', 'runtime/system/version.ts'];
    // An installed package may be inside someone else's repository.
    execFileSync('git', args, options);
    const length = `--short=${COMMIT_SHOWN}`;
    return execFileSync('git', ['-C', root, 'rev-parse', length, 'HEAD'], options).trim();
  } catch {
    // There is no clone or no Git, so only the version identifies the release.
    return undefined;
  }
}

/**
 * Returns a string such as `0.2.0 (1a2b3c4d)`. The commit distinguishes builds of the same version.
 */
export function release(): string {
  const built = commit();
  return built === undefined ? VERSION : `${VERSION} (${built})`;
}
