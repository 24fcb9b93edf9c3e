/** Handles a push to an app's repository: deploys the main branch and only stores the others. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { byteCount } from '../../../machines/kernel/quantities.ts';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { type Origin } from '../../../machines/workload/plan.ts';
import { FILES_MAX, FOLDER_BYTES_MAX } from '../../../machines/workload/spore-limits.ts';
import { connectControl } from '../../mesh/control/client.ts';
import { tryLock } from '../../system/sqlite/file-lock.sqlite.ts';
import { note, type ProgressOptions } from '../deploy-context.ts';
import { deployError } from '../errors.ts';
import { formatPaths } from '../excluded-files.ts';
import { assertDiskSpace, pushTooLarge, availableBytes, sizeOnDisk } from '../push-limits.ts';
import { build, clearBuildDirs, createBuildDirs } from './build.ts';
import { findLfsPointers, removeUnsafeFiles } from './pushed-files.ts';
import {
  SETTINGS,
  branchOf,
  git,
  gitMaybe,
  gitOptions,
  gitProgram,
  repositoryOf,
} from './repository.ts';

/** Longer than any deployment and its build. */
const LOCK_TIMEOUT_MS = 3_600_000;
const LOCK_POLL_MS = 200;
/** Git updates the branch within milliseconds after its hook exits. */
const TAKEN_TIMEOUT_MS = 2_000;

/** One call of Git's `update` hook. */
export interface Push extends Pick<ProgressOptions, 'onProgress'> {
  readonly home: string;
  readonly app: string;
  readonly ref: string;
  /** The commit that the ref pointed to before the push. */
  readonly old: string;
  readonly commit: string;
}

/** The built files of a commit. They exist only until `deploy` has settled. */
export interface Checkout {
  readonly folder: string;
  readonly origin: Origin;
  /** The time of the commit, because its files were written just now. */
  readonly createdAt: string;
  /** The paths in the commit. */
  readonly committed: readonly string[];
  /** The hosts of `mesh git create --host`, if the app is new. */
  readonly host: string | undefined;
}

/** Resolves to whether the deployment succeeded. */
type Deploy = (checkout: Checkout) => Promise<boolean>;

/** Builds a push to the deployed branch and passes it to `deploy`, one push at a time. Other refs are only stored. */
export async function receivePush(options: Push, deploy: Deploy): Promise<void> {
  const { home, app, ref, old, commit } = options;
  const repository = repositoryOf(home, app);
  const isDeleted = /^0+$/.test(commit);
  const branch = ref.replace(/^refs\/(?:heads|tags)\//, '');
  if (!isDeleted && ref === 'refs/heads/master' && (await isUnborn(repository)))
    await git(repository, 'symbolic-ref', 'HEAD', ref);
  const deployed = await branchOf(repository);
  if (isDeleted || ref !== `refs/heads/${deployed}`) {
    if (isDeleted) return;
    note(options, `${branch} was stored but not deployed: only ${deployed} is deployed.`);
    if (await isUnborn(repository))
      note(options, `To deploy it: git push REMOTE ${shellWord(`${branch}:${deployed}`)}`);
    return;
  }
  await assertIsCommit(repository, commit, ref);
  const lock = await acquireDeployLock(options, repository);
  try {
    await assertBranchUnchanged(repository, ref, old);
    if (await deployCommit(options, repository, deploy))
      writeFileSync(join(repository, DEPLOYED_FILE), commit);
  } finally {
    lock.release();
  }
}

/**
 * True if the deployed branch is the default, `main`, and has no commits yet. The user's main
 * branch may then be `master`.
 */
const isUnborn = async (repository: string): Promise<boolean> =>
  (await branchOf(repository)) === 'main' &&
  (await gitMaybe(repository, 'rev-parse', '--verify', '--quiet', 'refs/heads/main')) === undefined;

/** Git refuses to point a branch at an annotated tag, but only after its hook has run. */
async function assertIsCommit(repository: string, object: string, ref: string): Promise<void> {
  const type = await git(repository, 'cat-file', '-t', object);
  if (type === 'commit') return;
  throw deployError(
    'MESH_ERR_CLI_INPUT',
    `Git cannot store a ${type} as a branch, so nothing was deployed.`,
    {
      hint: `Push the commit of the tag: git push REMOTE ${shellWord(`TAG^{}:${ref}`)}`,
    },
  );
}

async function acquireDeployLock(options: ProgressOptions, repository: string) {
  const deadline = performance.now() + LOCK_TIMEOUT_MS;
  for (let isFirst = true; ; isFirst = false) {
    const lock = tryLock(join(repository, 'mesh-deploy.lock'));
    if (lock !== undefined) return lock;
    if (isFirst) note(options, 'Waiting for another push to finish deploying.');
    if (performance.now() > deadline)
      throw deployError('MESH_ERR_CLI_TIMED_OUT', 'Another push is still being deployed.');
    await pause(LOCK_POLL_MS);
  }
}

/** The file that records the last deployed commit, to which Git is about to move the branch. */
const DEPLOYED_FILE = 'mesh-deployed';

async function assertBranchUnchanged(repository: string, ref: string, old: string): Promise<void> {
  const taken = join(repository, DEPLOYED_FILE);
  const present = async (): Promise<string> =>
    (await gitMaybe(repository, 'rev-parse', '--verify', '--quiet', ref)) ??
    old.replaceAll(/./g, '0');
  const deadline = performance.now() + TAKEN_TIMEOUT_MS;
  while (existsSync(taken) && readFileSync(taken, 'utf8') !== (await present())) {
    // The previous push was interrupted before Git updated the branch.
    if (performance.now() > deadline) rmSync(taken);
    else await pause(LOCK_POLL_MS);
  }
  if ((await present()) === old) return;
  throw deployError('MESH_ERR_CLI_INPUT', 'Someone else pushed to this branch in the meantime.', {
    hint: 'Pull their changes and push again: git pull --rebase',
  });
}

async function deployCommit(options: Push, repository: string, deploy: Deploy): Promise<boolean> {
  const { home, app, commit } = options;
  const [subject = '', committedAt = ''] = (
    await git(repository, 'log', '--no-walk', '--format=%s%n%cI', commit)
  ).split('\n');
  const entries = await listCommit(repository, commit);
  assertNoSubmodules(entries);
  // This fails before the build if the mesh is not running.
  const isNew = !(await isDeployed(home, app));
  const host = isNew ? await gitMaybe(repository, 'config', SETTINGS.host) : undefined;
  const { env } = await connectControl(home).settings(app);
  const dirs = createBuildDirs(home, app);
  const clear = (): void => clearBuildDirs(dirs);
  process.once('exit', clear);
  try {
    // The files are written twice: for the build, and for the app.
    assertDiskSpace('The commit', 2 * sizeOnDisk(bytesOf(entries), entries.length), dirs.files);
    await unpack(repository, commit, dirs.files);
    removeEscapingLinks(options, dirs.files);
    assertNoLfsPointers(dirs.files);
    await build(options, dirs, await gitMaybe(repository, 'config', SETTINGS.build), env);
    removeEscapingLinks(options, dirs.files);
    // A repository created by the build could specify any file on this server as its ignore file.
    rmSync(join(dirs.files, '.git'), { recursive: true, force: true });
    const origin: Origin = { commit, subject, isChanged: false };
    const createdAt = `${new Date(committedAt).toISOString().slice(0, 19)}Z`;
    const committed = entries.map(({ path }) => path);
    return await deploy({ folder: dirs.files, origin, createdAt, committed, host });
  } catch (error) {
    throw withoutBuildPath(error, dirs.files);
  } finally {
    process.off('exit', clear);
    clear();
  }
}

/**
 * Strips the temporary build folder from paths in an error, because it means nothing to the pusher.
 */
function withoutBuildPath(error: unknown, folder: string): unknown {
  if (!(error instanceof CodedError)) return error;
  const text = JSON.stringify(error.toJSON())
    .replaceAll(`cd ${shellWord(folder)} && `, '')
    .replaceAll(`${folder}/`, '');
  return CodedError.fromJSON(JSON.parse(text.replaceAll(folder, 'the pushed code')));
}

async function isDeployed(home: string, app: string): Promise<boolean> {
  try {
    return (await connectControl(home).history(app)).length > 0;
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') return false;
    throw error;
  }
}

/** Extracts all files of the commit, with the commit time as their modification time. */
async function unpack(repository: string, commit: string, folder: string): Promise<void> {
  const archive = spawn(gitProgram(), ['archive', '--format=tar', commit], gitOptions(repository));
  const tar = spawn('tar', ['-x', '--no-same-owner', '-C', folder], {
    env: { ...process.env, TAR_OPTIONS: '' },
  });
  const stderrChunks: Buffer[] = [];
  for (const { stderr } of [archive, tar])
    stderr.on(
      'data',
      (bytes: Buffer) => void (stderrChunks.length < 100 && stderrChunks.push(bytes)),
    );
  const exits = Promise.all([archive, tar].map((child) => once(child, 'close')));
  // Attributes such as `ident` make the files larger than the commit says.
  const bytesMax = Math.min(sizeOnDisk(FOLDER_BYTES_MAX, FILES_MAX), availableBytes(folder));
  let bytes = 0;
  async function* limited(chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      if ((bytes += chunk.length) > bytesMax) return;
      yield chunk;
    }
  }
  // Ignore pipe errors: the process that fails reports its own reason on stderr.
  await pipeline(archive.stdout, limited, tar.stdin).catch(() => undefined);
  const statuses = await exits;
  if (bytes > bytesMax) throw pushTooLarge('The unpacked commit', byteCount(bytesMax));
  if (statuses.every(([status]) => status === 0)) return;
  throw deployError('MESH_ERR_CLI_OUTPUT', 'The files of the commit could not be written.', {
    cause: new Error(Buffer.concat(stderrChunks).toString('utf8').trim()),
    hint: 'Check whether the disk on the server is full (df -h), then push again.',
  });
}

const CLONE_HINT = 'Deploy from a clone that has them: mesh --host USER@MACHINE run APP FOLDER';

interface TreeEntry {
  readonly type: string;
  readonly bytes: number;
  readonly path: string;
}

const bytesOf = (entries: readonly TreeEntry[]): number =>
  entries.reduce((sum, { bytes }) => sum + bytes, 0);

/**
 * Lists the files and folders of a commit. Rejects with MESH_ERR_SPORE_TOO_LARGE, because a push of
 * a few kilobytes can refer to the same file or folder any number of times.
 */
async function listCommit(repository: string, commit: string): Promise<readonly TreeEntry[]> {
  const tooMany = (): Error =>
    pushTooLarge('The commit', `${FILES_MAX.toLocaleString('en')} files or folders`);
  const list = async (flags: string): Promise<readonly TreeEntry[]> => {
    const listing = await git(repository, 'ls-tree', flags, commit).catch((error: unknown) => {
      throw codeOf(error) === 'ERR_CHILD_PROCESS_STDIO_MAXBUFFER' ? tooMany() : error;
    });
    return Array.from(
      listing.matchAll(/\d+ (\w+) \w+(?: +(\S+))?\t([^\0]*)\0/gy),
      ([, type = '', size, path = '']) => ({ type, bytes: Number(size) || 0, path }),
    );
  };
  // Count first, because looking up the sizes takes ten times as long.
  const all = await list('-rtz');
  const folders = all.filter(({ type }) => type === 'tree').length;
  if (Math.max(folders, all.length - folders) > FILES_MAX) throw tooMany();
  const entries = await list('-rtzl');
  const bytes = bytesOf(entries);
  if (bytes > FOLDER_BYTES_MAX)
    throw pushTooLarge(`The commit (${byteCount(bytes)})`, byteCount(FOLDER_BYTES_MAX));
  return entries;
}

function assertNoSubmodules(entries: readonly TreeEntry[]): void {
  const modules = entries.filter(({ type }) => type === 'commit').map(({ path }) => path);
  if (modules.length === 0) return;
  throw deployError(
    'MESH_ERR_CLI_INPUT',
    `A push does not include the files of submodules: ${formatPaths(modules)}.`,
    { hint: CLONE_HINT },
  );
}

function assertNoLfsPointers(folder: string): void {
  const pointers = findLfsPointers(folder);
  if (pointers.length === 0) return;
  throw deployError(
    'MESH_ERR_CLI_INPUT',
    `A push does not include files stored in Git LFS: ${formatPaths(pointers)}.`,
    { hint: CLONE_HINT },
  );
}

/** A virtual environment's symlinks to this server's Python, which would not be packed anyway. */
const VENV_PYTHON = /(?:^|\/)\.?venv\/bin\/python[\d.]*$/;

function removeEscapingLinks(options: ProgressOptions, folder: string): void {
  const removed = removeUnsafeFiles(folder).filter((name) => !VENV_PYTHON.test(name));
  if (removed.length > 0)
    note(options, `Skipped because they point outside the pushed code: ${formatPaths(removed)}.`);
}
