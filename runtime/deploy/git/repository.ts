/**
 * Bare repositories in the state folder, one for each app that is deployed by `git push`. HEAD names the branch that is
 * deployed, as it names the one that a clone gets.
 */
import { execFile } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { isName } from '../../../machines/kernel/ids.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { ensureHome } from '../../system/home.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { deployError } from '../errors.ts';

const ENDING = '.git';
const BRANCH_DEFAULT = 'main';
const GIT_TIMEOUT_MS = 60_000;
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;

/** What `mesh git create` may be told, as keys of the repository's own configuration. */
export const SETTINGS = { build: 'mesh.build', host: 'mesh.host' } as const;

const folderOf = (home: string): string => join(home, 'git');

export const repositoryOf = (home: string, app: string): string =>
  join(folderOf(home), app + ENDING);

export const repositoriesIn = (home: string): string[] =>
  existsSync(folderOf(home))
    ? readdirSync(folderOf(home))
        .filter((name) => name.endsWith(ENDING))
        .map((name) => name.slice(0, -ENDING.length))
        .toSorted()
    : [];

/** The app whose repository a client names: `shop`, `/shop.git` or the whole path. Undefined for no name of an app. */
export function appOfRepository(path: string): string | undefined {
  const app = basename(path, ENDING);
  return isName(app) ? app : undefined;
}

/** MESH_ERR_PROCESS_PROGRAM_MISSING. */
export function gitProgram(): string {
  const program = programOnPath('git');
  if (program !== null) return program;
  throw processError('MESH_ERR_PROCESS_PROGRAM_MISSING', 'There is no program `git` here.', {
    hint: 'Install it: apt-get install git',
  });
}

/** What `git` prints, without the last newline; rejects with what it says where it fails. */
export async function git(repository: string, ...args: readonly string[]): Promise<string> {
  const options = { cwd: repository, timeout: GIT_TIMEOUT_MS, maxBuffer: OUTPUT_BYTES_MAX };
  return (await promisify(execFile)(gitProgram(), args, options)).stdout.trimEnd();
}

/** As `git`, undefined where it says no, as for a setting or a branch that is not there. */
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

/** Makes it where it is missing; what is not said of one that is there stays. MESH_ERR_CLI_USAGE. */
export async function openRepository(
  home: string,
  app: string,
  { branch, ...settings }: RepositoryOptions = {},
): Promise<string> {
  if (!isName(app))
    throw deployError('MESH_ERR_CLI_USAGE', `"${app}" cannot be the name of an app.`);
  ensureHome(home);
  mkdirSync(folderOf(home), { recursive: true, mode: 0o700 });
  const repository = repositoryOf(home, app);
  if (
    branch !== undefined &&
    (await gitMaybe(home, 'check-ref-format', '--branch', branch)) === undefined
  )
    throw deployError('MESH_ERR_CLI_USAGE', `"${branch}" cannot be the name of a branch.`);
  const isNew = !existsSync(join(repository, 'HEAD'));
  if (isNew) await git(home, 'init', '--quiet', '--bare', repository);
  chmodSync(repository, 0o700);
  const head = branch ?? (isNew ? BRANCH_DEFAULT : undefined);
  if (head !== undefined) await git(repository, 'symbolic-ref', 'HEAD', `refs/heads/${head}`);
  // What comes from outside is checked; a branch is kept as it is pushed, also after a change of history.
  await git(repository, 'config', 'receive.fsckObjects', 'true');
  await git(repository, 'config', 'receive.denyNonFastForwards', 'false');
  for (const [name, value] of Object.entries(settings))
    if (value !== undefined)
      await git(repository, 'config', SETTINGS[name as keyof typeof SETTINGS], value);
  // All files, whatever an archive of the sources would leave out.
  mkdirSync(join(repository, 'info'), { recursive: true });
  writeFileSync(join(repository, 'info/attributes'), '* -export-ignore -export-subst\n');
  return repository;
}

export function removeRepository(home: string, app: string): void {
  const repository = repositoryOf(home, app);
  if (!isName(app) || !existsSync(repository))
    throw deployError('MESH_ERR_CLI_USAGE', `There is no repository of an app "${app}".`, {
      hint: 'List them with `mesh git ls`.',
    });
  rmSync(repository, { recursive: true });
}
