/** Locates the programs that start an app, which may be outside the default PATH of instances. */
import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import { processError } from '../../machines/workload/process-errors.ts';
import { FOLDER_PLACEHOLDER, SITE_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
import { PATH_DEFAULT, resolveProgram } from './process/program.ts';
import { readStart } from './spore/file-identity.ts';
import { BEFORE_PROGRAM } from './start-line.ts';
import { has, inFolder, textIn, type FoundStart, type Runtime } from './start/found.ts';
import { chooseNode, foldersOfUser } from './start/node-version.ts';
import { languagesOf, missingIn, nodeToolOf, notInstalled } from './start/packages.ts';
import { IN_WORKSPACE, packageIn, scriptOf, workspaceRoot } from './workspace.ts';

const PLAIN = /^[A-Za-z0-9_][\w.+-]*$/;
const SHEBANG_BYTES = 128;

/**
 * Adds folders from the user's PATH (such as those of nvm, pyenv or cargo) to the manifest's PATH
 * if a program is found only there. Throws MESH_ERR_PROCESS_PROGRAM_MISSING, or
 * MESH_ERR_PROCESS_NOT_EXECUTABLE if every installed Node is older than `engines` in package.json
 * requires.
 */
export const withPrograms = (folder: string, found: FoundStart): FoundStart =>
  withFolders(folder, found, { isOnlyServer: true });

/**
 * Like `withPrograms`, for a multi-server mesh. Servers are usually set up alike, so the local
 * paths are tried first on each. A program missing here is not an error, because the app may run on
 * another server.
 */
export const withLikelyPrograms = (folder: string, found: FoundStart): FoundStart =>
  withFolders(folder, found, { isOnlyServer: false });

function withFolders(
  folder: string,
  found: FoundStart,
  { isOnlyServer }: { readonly isOnlyServer: boolean },
): FoundStart {
  const { runtime = {}, name } = found.manifest;
  const start = startOf(folder, runtime, name, workspaceRoot);
  const files = start.programs.flatMap((program) => {
    try {
      return fileOf(program, start);
    } catch (error) {
      if (!/_(PROGRAM_MISSING|NOT_EXECUTABLE)$/.test(codeOf(error) ?? '')) throw error;
      // In a shell command the word may be a builtin, so it is not necessarily missing.
      if (isOnlyServer && !start.isShell) throw withProgramHint(error, program, start.cwd);
      return [];
    }
  });
  if (runtime.args?.includes(SITE_PLACEHOLDER) === true) return found;
  const known = start.path.split(':');
  const added = [...new Set(files.map((file) => dirname(file)))].filter(
    (one) => !known.includes(one),
  );
  const notes = [...(found.notes ?? [])];
  if (isOfNode(start, files)) {
    const { file, unmet } = chooseNode(start, nodeOn(start));
    const message = `package.json requires Node ${unmet?.wanted}, but this server has ${unmet?.versions}`;
    if (unmet?.newer !== undefined) notes.push(`${message}. Trying ${unmet.newer}.`);
    else if (unmet !== undefined)
      throw processError('MESH_ERR_PROCESS_NOT_EXECUTABLE', `Starting ${name}: ${message}.`, {
        hint: `Install a matching Node and put it on your PATH, or change "engines" in package.json.`,
      });
    // Put it first, because package executables run with the first Node on PATH.
    if (!isFirst(file, [...added, ...known])) added.unshift(dirname(file));
  }
  const noted = notes.length === 0 ? found : { ...found, notes };
  if (added.length === 0) return noted;
  const PATH = [...new Set(added), runtime.env?.['PATH'] ?? PATH_DEFAULT].join(':');
  return {
    ...noted,
    from: `${found.from} (with ${[...new Set(added)].join(', ')})`,
    manifest: { ...found.manifest, runtime: { ...runtime, env: { ...runtime.env, PATH } } },
  };
}

/**
 * Returns a PATH with the app's required Node first, or undefined if that Node is already first.
 * The package may come from a computer with Node in a different location.
 */
export function pathWithNode(folder: string, runtime: Runtime): string | undefined {
  if (runtime.args?.includes(SITE_PLACEHOLDER) === true) return undefined;
  // An app in a workspace is always packed from its workspace root, so its patterns are not needed.
  const start = startOf(folder, runtime, '', (cwd) => (cwd === folder ? undefined : folder));
  if (!isOfNode(start, start.programs)) return undefined;
  const { file } = chooseNode(start, nodeOn(start));
  if (isFirst(file, start.path.split(':'))) return undefined;
  return `${dirname(file)}:${runtime.env?.['PATH'] ?? PATH_DEFAULT}`;
}

interface Start {
  readonly instance: string;
  readonly cwd: string;
  /** The workspace root, or `cwd` if there is none. */
  readonly root: string;
  readonly path: string;
  readonly isShell: boolean;
  /** The programs specified without a path. */
  readonly programs: readonly string[];
  readonly words: readonly string[];
}

function startOf(
  folder: string,
  { command = '', args = [], env }: Runtime,
  instance: string,
  rootOf: typeof workspaceRoot,
): Start {
  const isInWorkspace = command === 'sh' && args[1] === IN_WORKSPACE;
  const cwd = isInWorkspace ? join(folder, args[2] ?? '') : folder;
  const line = isInWorkspace ? args.slice(3) : [command, ...args];
  const isShell = line[0] === 'sh' && line[1] === '-c';
  const commands = isShell ? (line[2] ?? '').split(/[;&|]+/) : line.slice(0, 1);
  const programs = commands.map((one) => one.replace(BEFORE_PROGRAM, '').split(' ')[0] ?? '');
  const shared = rootOf(cwd);
  const own = (env?.['PATH'] ?? PATH_DEFAULT).replaceAll(FOLDER_PLACEHOLDER, folder);
  return {
    instance,
    cwd,
    root: shared ?? cwd,
    path: shared === undefined ? own : `${own}:${shared}/node_modules/.bin`,
    isShell,
    programs: programs.filter((one) => PLAIN.test(one)),
    words: line.flatMap((one) => one.split(/\s+/)),
  };
}

/** Resolves a command to a file, falling back to the user's own folders. */
function fileOf(command: string, { instance, path, cwd }: Start): string {
  try {
    return resolveProgram({ instance, command, path, cwd });
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_PROCESS_PROGRAM_MISSING') throw error;
    const files = searchFoldersOfUser(cwd).map((one) => join(one, command));
    const file = files.find((one) => existsSync(one));
    if (file === undefined) throw error;
    return file;
  }
}

const nodesOn = (folders: readonly string[]): string[] =>
  folders.map((one) => join(one, 'node')).filter((file) => existsSync(file));

const nodeOn = ({ path }: Start): string => nodesOn(path.split(':'))[0] ?? process.execPath;

const isFirst = (node: string, folders: readonly string[]): boolean => nodesOn(folders)[0] === node;

/**
 * Assumes that any command in a Node project may start Node, because pnpm wraps each executable in
 * a shell script.
 */
const isOfNode = ({ cwd }: Start, files: readonly string[]): boolean =>
  files.some((file) => basename(file) === 'node' || isScriptOfNode(file)) ||
  (has(cwd, 'package.json') && !files.some((file) => NOT_NODE.test(basename(file))));

const NOT_NODE = /^(?:bun|deno|python[\d.]*|php|java|dotnet|ruby|bundle|rackup)$/;

const isScriptOfNode = (file: string): boolean =>
  file.startsWith('/') && /^#!.*\bnode\b/.test(readStart(file, SHEBANG_BYTES).toString('latin1'));

/** Adds a specific hint to a "program missing" error. */
function withProgramHint(cause: unknown, program: string, folder: string): unknown {
  if (!(cause instanceof CodedError) || !cause.code.endsWith('_MISSING')) return cause;
  if (/^python3\.\d+$/.test(program))
    return processError('MESH_ERR_PROCESS_PROGRAM_MISSING', cause.message, {
      hint: `The virtual environment was created for that Python version. Install it, or recreate the environment.`,
    });
  if (NOT_NODE.test(program)) return cause;
  const [missing] = [...languagesOf(program), 'node' as const].flatMap(
    (one) => missingIn(folder, one) ?? [],
  );
  if (missing !== undefined) return notInstalled(folder, missing);
  const packageJson = packageIn(folder);
  if (scriptOf(packageJson, 'start')?.split(/\s+/).includes(program) !== true) return cause;
  if (program === 'yarn' || program === 'pnpm')
    return processError('MESH_ERR_PROCESS_PROGRAM_MISSING', cause.message, {
      hint: `The start script calls ${program}. Install it (npm install -g ${program}), or put the command that starts the server in a Procfile: web: PROGRAM ARGUMENTS`,
    });
  // The author probably has it installed globally, or it was omitted as a development dependency.
  const install = `${nodeToolOf(folder)} add PACKAGE`;
  return processError('MESH_ERR_PROCESS_PROGRAM_MISSING', cause.message, {
    hint: `Install the package that provides ${program} in the app folder: ${inFolder(folder, install)}`,
  });
}

/**
 * Lists the virtual environment's Python first, because the user's may be a version manager shim.
 */
function searchFoldersOfUser(folder: string): string[] {
  const homes = ['.venv', 'venv'].flatMap(
    (name) => /^home *= *(\/.*)$/m.exec(textIn(folder, `${name}/pyvenv.cfg`))?.[1] ?? [],
  );
  return [...homes, ...foldersOfUser()];
}
