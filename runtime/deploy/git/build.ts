/**
 * Installs dependencies and builds pushed code, because `git push` delivers only sources. The
 * pusher controls the commands, so they run like apps: as a dedicated user, and in a sandbox if the
 * server supports one.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { chmod } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { logLineText } from '../../../machines/kernel/terminal-text.ts';
import { execute } from '../../system/execute.ts';
import { homeIdOf, homePaths } from '../../system/home.ts';
import { openCopier } from '../../workload/data/copier.ts';
import { hiddenKeys } from '../../workload/hidden-keys.fs.ts';
import { appUser } from '../../workload/process/app-user.ts';
import { commandLineOf } from '../../workload/process/processes.execa.ts';
import { PATH_DEFAULT } from '../../workload/process/program.ts';
import { findSandbox } from '../../workload/process/sandbox.ts';
import { removeAppFilesSync } from '../../workload/remove-app-files.ts';
import { findStart } from '../../workload/start-command.ts';
import { has } from '../../workload/start/found.ts';
import {
  languagesOf,
  lockedToolOf,
  missingIn,
  type NodeTool,
} from '../../workload/start/packages.ts';
import { packageIn, scriptOf, workspacesOf } from '../../workload/workspace.ts';
import { note, type ProgressOptions } from '../deploy-context.ts';
import { deployError } from '../errors.ts';
import { killGroup } from './repository.ts';

/** Large programs take minutes to compile. */
const BUILD_TIMEOUT_MS = 1_800_000;
/** How long to wait for the remaining output after a command has exited. */
const OUTPUT_TIMEOUT_MS = 2_000;
/** The shell's exit code for "command not found". */
const NOT_FOUND = 127;
/** These would change which tools run, or make them leave out what a build needs. */
const NOT_FOR_BUILDS = new Set(['NODE_ENV', 'NODE_OPTIONS', 'PATH']);
/** The address of another app is filled in only when an instance starts. */
const ADDRESS = /\{address:|\$\{?MESH_SERVICE_/;

type Variables = Readonly<Record<string, string>>;

interface Step {
  readonly command: string;
  /** Only a build gets the app's variables. An install runs the scripts of other people's packages. */
  readonly isBuild?: boolean;
}

/** The directories in which a push is unpacked and built. */
export interface BuildDirs {
  readonly app: string;
  readonly files: string;
  /** Holds package manager caches, which are kept for the next push. */
  readonly home: string;
  readonly temp: string;
  readonly passwd: string;
  /** Holds the copy of the built files while it is made. */
  readonly staging: string;
  /** Null if apps do not run as dedicated users. */
  readonly user: number | null;
  readonly hidden: readonly string[];
  readonly hiddenFiles: readonly string[];
  readonly readable: readonly string[];
}

/**
 * Builds are placed next to the instance folders, which is the layout that the app sandbox expects.
 */
const buildRootOf = (home: string, app: string): string =>
  join(homePaths(home).instances, '@git', app);

const remove = (...paths: readonly string[]): void => paths.forEach(removeAppFilesSync);

export const removeBuildDirs = (home: string, app: string): void => remove(buildRootOf(home, app));

export function createBuildDirs(home: string, app: string): BuildDirs {
  const { instances } = homePaths(home);
  const root = buildRootOf(home, app);
  const user = appUser(homeIdOf(home), `@git/${app}`);
  mkdirSync(root, { recursive: true, mode: 0o711 });
  const at = (name: string): string => join(root, name);
  const dirs = { files: at('files'), home: at('home'), temp: at('tmp'), passwd: at('passwd') };
  const staging = at('staging');
  remove(dirs.files, dirs.temp, staging);
  for (const folder of [dirs.files, dirs.temp, dirs.home])
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  const boundary = ['package.json', 'signed-modules.cjs'].map((name) => join(instances, name));
  const state = [home, dirname(instances)];
  const keys = user === null ? hiddenKeys(home, 'build', state) : { folders: [], files: [] };
  return {
    app,
    user,
    ...dirs,
    staging,
    hidden: [...keys.folders, ...state],
    hiddenFiles: keys.files,
    readable: [...boundary, dirs.passwd].filter((path) => existsSync(path)),
  };
}

export const clearBuildDirs = ({ files, temp, staging }: BuildDirs): void =>
  remove(files, temp, staging);

/**
 * Each tool's commands to install all packages, install production packages, and prune development
 * packages.
 */
const INSTALLS: Readonly<Record<NodeTool | 'unlocked', readonly [string, string, string?]>> = {
  npm: ['npm ci', 'npm ci --omit=dev', 'npm prune --omit=dev'],
  unlocked: ['npm install', 'npm install --omit=dev', 'npm prune --omit=dev'],
  pnpm: [
    'pnpm install --frozen-lockfile',
    'pnpm install --frozen-lockfile --prod',
    'pnpm prune --prod',
  ],
  yarn: ['yarn install --frozen-lockfile', 'yarn install --frozen-lockfile'],
  bun: ['bun install --frozen-lockfile', 'bun install --frozen-lockfile --production'],
};

/**
 * Returns the install and build commands. Returns none if node_modules was pushed or there is
 * nothing to do.
 */
function nodeCommands(folder: string): readonly Step[] {
  if (has(folder, 'node_modules')) return [];
  const packageJson = packageIn(folder);
  const hasPackages =
    Object.keys({ ...packageJson.dependencies, ...packageJson.devDependencies }).length > 0 ||
    workspacesOf(folder).length > 0;
  const tool = lockedToolOf(folder);
  const [all, needed, prune] = INSTALLS[tool ?? 'unlocked'];
  if (scriptOf(packageJson, 'build') === undefined) return hasPackages ? [{ command: needed }] : [];
  return [
    ...(hasPackages ? [{ command: all }] : []),
    { command: `${tool ?? 'npm'} run build`, isBuild: true },
    ...(hasPackages && prune !== undefined ? [{ command: prune }] : []),
  ];
}

/** Returns the install or build commands that `mesh run` would suggest for the folder. */
function missingCommands(folder: string, app: string): readonly Step[] {
  try {
    const { from } = findStart(folder, app);
    const installs = languagesOf(from).flatMap((one) => missingIn(folder, one)?.install ?? []);
    return installs.map((command) => ({ command }));
  } catch (error) {
    const { install, isBuild } = (error as { details?: Record<string, unknown> }).details ?? {};
    if (typeof install === 'string') return [{ command: install, isBuild: isBuild === true }];
    // Other problems are reported when the folder is packed.
    if (codeOf(error)?.startsWith('MESH_ERR_') !== true) throw error;
  }
  return [];
}

/**
 * Builds the pushed files. `command` overrides the detected commands. `variables` are the app's
 * variables, without its secrets. Rejects with MESH_ERR_CLI_INPUT if a command fails or is not
 * installed.
 */
export async function build(
  options: ProgressOptions,
  dirs: BuildDirs,
  command?: string,
  variables: Variables = {},
): Promise<void> {
  const { files, app, user } = dirs;
  const found = command === undefined ? nodeCommands(files) : [{ command, isBuild: true }];
  // A program in another language may have a package.json for its scripts and styles.
  const others = command === undefined ? missingCommands(files, app) : [];
  const isNodeCommand = (one: Step): boolean => languagesOf(one.command).includes('node');
  const commands = [...others.filter((one) => !isNodeCommand(one)), ...found];
  if (commands.length === 0) return;

  if (user !== null) {
    const others = existsSync('/etc/passwd') ? readFileSync('/etc/passwd', 'utf8') : '';
    writeFileSync(dirs.passwd, `${others}${app}:x:${user}:${user}::${dirs.home}:/bin/sh\n`, {
      mode: 0o644,
    });
    await chownTree(user, [files, dirs.home, dirs.temp]);
  }
  const forBuilds = Object.entries(variables).filter(
    ([name, value]) => !NOT_FOR_BUILDS.has(name) && !ADDRESS.test(value),
  );
  for (const one of commands)
    await runIn(options, dirs, one.command, one.isBuild ? Object.fromEntries(forBuilds) : {});
  if (user === null) return;
  if ((await findSandbox()).bwrap === null) return replaceWithCopy(dirs);
  // The build's processes have exited with their sandbox, but it may have opened its directory.
  await chmod(files, 0o700);
  await chownTree(process.getuid?.() ?? 0, [files]);
}

/**
 * Without a sandbox, a process can outlive the build and keep its directories open. The mesh packs
 * a copy that is made with the build's rights, and that no such process can reach.
 */
async function replaceWithCopy({ app, files, staging, user, hidden }: BuildDirs): Promise<void> {
  await using copier = await openCopier({ from: files, permissions: { user, hidden }, staging });
  await copier.call('scan');
  const [changed] = await copier.call('update', 'paused', []);
  if (changed !== undefined)
    throw deployError(
      'MESH_ERR_CLI_INPUT',
      `Building ${app} failed: ${logLineText(changed)} changed after the build had finished.`,
      { hint: 'Make the build wait for its background processes, then push again.' },
    );
  remove(files);
  await copier.moveTo(files);
}

const chownTree = (user: number, folders: readonly string[]) =>
  execute('chown', ['-hR', `${user}:${user}`, '--', ...folders]);

async function runIn(
  options: ProgressOptions,
  dirs: BuildDirs,
  command: string,
  variables: Variables,
): Promise<void> {
  const { app, files, home, temp, passwd, user, hidden, hiddenFiles, readable } = dirs;
  const searchPath = [process.env['PATH'] ?? PATH_DEFAULT, dirname(process.execPath)].join(':');
  const line = await commandLineOf(
    {
      instance: `${app}-build`,
      command: 'sh',
      args: ['-c', command],
      env: {
        ...variables,
        PATH: searchPath,
        HOME: home,
        TMPDIR: temp,
        LANG: 'C.UTF-8',
        CI: 'true',
        npm_config_audit: 'false',
        npm_config_fund: 'false',
        npm_config_update_notifier: 'false',
        // Otherwise Plug'n'Play keeps the packages in the home folder, which is not packed.
        YARN_ENABLE_GLOBAL_CACHE: 'false',
      },
      cwd: files,
      token: 'build',
      logPath: '/dev/null',
      onRuntimeDeath: 'kill',
      isAttached: true,
      confinement: {
        user,
        hidden,
        hiddenFiles,
        readable: [...readable, ...(user === null ? [] : [passwd])],
        writable: [files, home, temp],
        temp,
        passwd: user === null ? null : passwd,
        data: null,
      },
    },
    { prlimit: null, groups: null },
  );

  note(options, `$ ${command}`);
  const child = spawn(line.file, line.args, {
    env: line.env,
    cwd: line.cwd,
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });

  const end = (): void => {
    // Kill the whole group, because a shell does not forward signals.
    if (child.pid !== undefined) killGroup(child.pid, 'SIGKILL');
  };
  const deadline = setTimeout(end, BUILD_TIMEOUT_MS);
  // Background processes left by the command would keep the streams open.
  child.once('exit', () => {
    end();
    // Without a sandbox, a process that has left the group survives.
    setTimeout(
      () => [child.stdout, child.stderr].forEach((stream) => stream.destroy()),
      OUTPUT_TIMEOUT_MS,
    ).unref();
  });
  // Runs first, so that the build has stopped before its files are removed.
  process.prependOnceListener('exit', end);

  for (const stream of [child.stdout, child.stderr])
    createInterface({ input: stream }).on('line', (text) =>
      note(options, `  ${logLineText(text)}`),
    );
  const [status, signal] = (await once(child, 'close')) as [number | null, string | null];
  clearTimeout(deadline);
  process.off('exit', end);
  if (status === 0) return;

  const reason = signal === null ? `exited with code ${String(status)}` : `was killed by ${signal}`;
  throw deployError('MESH_ERR_CLI_INPUT', `Building ${app} failed: \`${command}\` ${reason}.`, {
    hint:
      status === NOT_FOUND
        ? 'Install that program on this server, or deploy from a computer that has it: mesh --host USER@MACHINE run APP FOLDER'
        : `Fix the error and push again. To use a different build command: mesh git create ${app} --build COMMAND`,
  });
}
