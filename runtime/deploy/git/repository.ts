/**
 * Bare repositories in the state directory, one for each app deployed with `git push`. HEAD points
 * to the deployed branch, which is also the branch that a clone checks out.
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { execute } from '../../system/execute.ts';
import { ensureHome } from '../../system/home.ts';
import { withFileLock } from '../../system/sqlite/file-lock.sqlite.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { deployError } from '../errors.ts';

const SUFFIX = '.git';
const BRANCH_DEFAULT = 'main';
const GIT_TIMEOUT_MS = 60_000;
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;
/** The size limit of one push, as Git sends it. */
export const PACK_BYTES_MAX = 2 * 1024 ** 3;

/** The Git config keys that store the options of `mesh git create`. */
export const SETTINGS = { build: 'mesh.build', host: 'mesh.host' } as const;

const folderOf = (home: string): string => join(home, 'git');

export const repositoryOf = (home: string, app: string): string =>
  join(folderOf(home), app + SUFFIX);

export const repositoriesIn = (home: string): string[] =>
  existsSync(folderOf(home))
    ? readdirSync(folderOf(home))
        .filter((name) => name.endsWith(SUFFIX))
        .map((name) => name.slice(0, -SUFFIX.length))
        .toSorted()
    : [];

/**
 * Returns the app for a repository path: `shop`, `/shop.git` or a full path. Returns undefined if
 * the name is not a valid app name.
 */
export function appOfRepository(path: string): string | undefined {
  const app = basename(path, SUFFIX);
  return isName(app) ? app : undefined;
}

/** Returns the path of git. Throws MESH_ERR_PROCESS_PROGRAM_MISSING. */
export function gitProgram(): string {
  const program = programOnPath('git');
  if (program !== null) return program;
  throw processError('MESH_ERR_PROCESS_PROGRAM_MISSING', '`git` is not installed on this server.', {
    hint: 'Install it: apt-get install git',
  });
}

/**
 * The options for running git in a repository. They switch off this server's Git settings and any
 * pushed `refs/replace`, which could change the files of a commit or the format of the repository.
 */
export function gitOptions(repository: string) {
  const others = Object.entries(process.env).filter(([name]) => !name.startsWith('GIT_'));
  const env = {
    ...Object.fromEntries(others),
    GIT_DIR: repository,
    // The user's settings and attributes are looked up in these two folders.
    HOME: '/dev/null',
    XDG_CONFIG_HOME: '/dev/null',
    GIT_CONFIG_NOSYSTEM: '1',
    GIT_ATTR_NOSYSTEM: '1',
    GIT_NO_REPLACE_OBJECTS: '1',
    GIT_DEFAULT_HASH: 'sha1',
  };
  return { env };
}

/**
 * Runs git and resolves to its output without the trailing newline. Rejects with git's error if it
 * fails.
 */
export async function git(repository: string, ...args: readonly string[]): Promise<string> {
  const options = {
    ...gitOptions(repository),
    timeout: GIT_TIMEOUT_MS,
    maxBuffer: OUTPUT_BYTES_MAX,
  };
  return (await execute(gitProgram(), args, options)).stdout.trimEnd();
}

/**
 * Like `git`, but resolves to undefined on exit code 1 or 128, as for a missing setting or branch.
 */
export const gitMaybe = (repository: string, ...args: readonly string[]) =>
  git(repository, ...args).catch((error: { readonly code?: unknown }) => {
    if (error.code === 1 || error.code === 128) return undefined;
    throw error;
  });

export const branchOf = async (repository: string): Promise<string> =>
  (await git(repository, 'symbolic-ref', 'HEAD')).replace('refs/heads/', '');

interface RepositoryOptions {
  readonly branch?: string | undefined;
  readonly build?: string | undefined;
  readonly host?: string | undefined;
}

/**
 * Creates the repository if needed. Omitted options keep their current values. Rejects with
 * MESH_ERR_CLI_USAGE for an invalid name.
 */
export async function openRepository(
  home: string,
  app: string,
  options: RepositoryOptions = {},
): Promise<string> {
  if (!isName(app)) throw deployError('MESH_ERR_CLI_USAGE', `"${app}" is not a valid app name.`);
  ensureHome(home);
  mkdirSync(folderOf(home), { recursive: true, mode: 0o700 });
  // Git fails instead of waiting if another process is initializing or configuring the repository.
  const locked = await withFileLock(folderOf(home), GIT_TIMEOUT_MS, () =>
    setUp(home, app, options),
  );
  if (locked) return locked.result;
  throw deployError('MESH_ERR_CLI_TIMED_OUT', `Timed out waiting for ${folderOf(home)}.lock.`, {
    hint: 'Try again when the other push has finished.',
  });
}

async function setUp(
  home: string,
  app: string,
  { branch, ...settings }: RepositoryOptions,
): Promise<string> {
  const repository = repositoryOf(home, app);
  if (
    branch !== undefined &&
    (await gitMaybe(repository, 'check-ref-format', '--branch', branch)) === undefined
  )
    throw deployError('MESH_ERR_CLI_USAGE', `"${branch}" is not a valid branch name.`);
  const isNew = !existsSync(join(repository, 'HEAD'));
  if (isNew) await git(repository, 'init', '--quiet', '--bare', '--template=');
  chmodSync(repository, 0o700);
  const head = branch ?? (isNew ? BRANCH_DEFAULT : undefined);
  if (head !== undefined) await git(repository, 'symbolic-ref', 'HEAD', `refs/heads/${head}`);
  // Git itself receives a push with this server's settings, which may name other hooks.
  await git(repository, 'config', 'core.hooksPath', 'hooks');
  // Validate incoming objects, and allow force pushes.
  await git(repository, 'config', 'receive.fsckObjects', 'true');
  await git(repository, 'config', 'receive.denyNonFastForwards', 'false');
  await git(repository, 'config', 'receive.maxInputSize', String(PACK_BYTES_MAX));
  // CI systems push from shallow clones.
  await git(repository, 'config', 'receive.shallowUpdate', 'true');
  // Store each push as the pack that was received, because a few small deltas can expand to any size.
  await git(repository, 'config', 'receive.unpackLimit', '1');
  for (const [name, value] of Object.entries(settings))
    if (value !== undefined)
      await git(repository, 'config', SETTINGS[name as keyof typeof SETTINGS], value);
  // Make `git archive` export every file unchanged, whatever .gitattributes says.
  mkdirSync(join(repository, 'info'), { recursive: true });
  writeFileSync(join(repository, 'info/attributes'), '* -export-ignore -export-subst\n');
  return repository;
}

export function removeRepository(home: string, app: string): void {
  const repository = repositoryOf(home, app);
  if (!isName(app) || !existsSync(repository))
    throw deployError('MESH_ERR_CLI_USAGE', `There is no repository for the app "${app}".`, {
      hint: 'List them with `mesh git ls`.',
    });
  rmSync(repository, { recursive: true });
}

/** Signals a process group, if it still exists. */
export function killGroup(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-pid, signal);
  } catch (error) {
    if (codeOf(error) !== 'ESRCH') throw error;
  }
}
