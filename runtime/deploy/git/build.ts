/**
 * Installs and builds what was pushed, as `git push` brings sources alone. The commands are the pusher's, so they run as
 * apps do: as a user of their own, in a sandbox where the machine has one.
 */
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { logLineText } from '../../../machines/kernel/terminal-text.ts';
import { homeIdOf, homePaths } from '../../system/home.ts';
import { appUser } from '../../workload/process/app-user.ts';
import { commandLineOf } from '../../workload/process/processes.execa.ts';
import { PATH_DEFAULT } from '../../workload/process/program.ts';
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

/** A large program is compiled in minutes. */
const BUILD_TIMEOUT_MS = 1_800_000;
/** How a shell says that there is no such program. */
const NOT_FOUND = 127;

/** What one push is unpacked to and built in. */
export interface Workplace {
  readonly app: string;
  readonly files: string;
  /** Caches of package managers, kept for the next push. */
  readonly home: string;
  readonly temp: string;
  readonly passwd: string;
  /** Null where apps have no users of their own. */
  readonly user: number | null;
  readonly hidden: readonly string[];
  readonly readable: readonly string[];
}

/** Beside the folders of instances, as the sandbox of an app has it. */
const placeOf = (home: string, app: string): string => join(homePaths(home).instances, '@git', app);

/** By a program that follows no link which somebody puts there meanwhile. */
const remove = (...paths: readonly string[]): void =>
  void execFileSync('rm', ['-rf', '--', ...paths]);

export const removeWorkplace = (home: string, app: string): void => remove(placeOf(home, app));

export function makeWorkplace(home: string, app: string): Workplace {
  const { instances } = homePaths(home);
  const place = placeOf(home, app);
  const user = appUser(homeIdOf(home), `@git/${app}`);
  mkdirSync(place, { recursive: true, mode: 0o711 });
  const at = (name: string): string => join(place, name);
  const workplace = { files: at('files'), home: at('home'), temp: at('tmp'), passwd: at('passwd') };
  remove(workplace.files, workplace.temp);
  for (const folder of [workplace.files, workplace.temp, workplace.home])
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  const boundary = ['package.json', 'signed-modules.cjs'].map((name) => join(instances, name));
  return {
    app,
    user,
    ...workplace,
    hidden: [home, dirname(instances)],
    readable: [...boundary, workplace.passwd].filter((path) => existsSync(path)),
  };
}

export const clearWorkplace = ({ files, temp }: Workplace): void => remove(files, temp);

/** How each tool installs all packages, those that an app runs with, and how the others go. */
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

/** As `npm install` and `npm run build` by hand; none where packages were pushed, or there are none. */
function nodeCommands(folder: string): readonly string[] {
  if (has(folder, 'node_modules')) return [];
  const about = packageIn(folder);
  const hasPackages =
    Object.keys({ ...about.dependencies, ...about.devDependencies }).length > 0 ||
    workspacesOf(folder).length > 0;
  const tool = lockedToolOf(folder);
  const [all, needed, prune] = INSTALLS[tool ?? 'unlocked'];
  if (scriptOf(about, 'build') === undefined) return hasPackages ? [needed] : [];
  return [
    ...(hasPackages ? [all] : []),
    `${tool ?? 'npm'} run build`,
    ...(hasPackages && prune !== undefined ? [prune] : []),
  ];
}

/** What `mesh run` would tell its user to install or build in the folder. */
function missingCommands(folder: string, app: string): readonly string[] {
  try {
    const { from } = findStart(folder, app);
    return languagesOf(from).flatMap((language) => missingIn(folder, language)?.install ?? []);
  } catch (error) {
    const { install } = (error as { details?: { readonly install?: unknown } }).details ?? {};
    if (typeof install === 'string') return [install];
    // What else is wrong is said when it is packed.
    if (codeOf(error)?.startsWith('MESH_ERR_') !== true) throw error;
  }
  return [];
}

/** `command`: in place of what is found. MESH_ERR_CLI_INPUT where one fails, or its program is missing. */
export async function build(
  options: ProgressOptions,
  place: Workplace,
  command?: string,
): Promise<void> {
  const { files, app, user } = place;
  const found = command === undefined ? nodeCommands(files) : [command];
  // A program in another language may have a package.json for its scripts and styles.
  const others = command === undefined ? missingCommands(files, app) : [];
  const isOfNode = (one: string): boolean => languagesOf(one).includes('node');
  const commands = [...others.filter((one) => !isOfNode(one)), ...found];
  if (commands.length === 0) return;
  if (user !== null) {
    const others = existsSync('/etc/passwd') ? readFileSync('/etc/passwd', 'utf8') : '';
    writeFileSync(place.passwd, `${others}${app}:x:${user}:${user}::${place.home}:/bin/sh\n`, {
      mode: 0o644,
    });
    await give(user, [files, place.home, place.temp]);
  }
  for (const one of commands) await runIn(options, place, one);
  // Nobody else may change what is packed as this user.
  if (user !== null) await give(process.getuid?.() ?? 0, [files]);
}

const give = (user: number, folders: readonly string[]) =>
  promisify(execFile)('chown', ['-hR', `${user}:${user}`, '--', ...folders]);

async function runIn(options: ProgressOptions, place: Workplace, command: string): Promise<void> {
  const { app, files, home, temp, passwd, user, hidden, readable } = place;
  const own = [process.env['PATH'] ?? PATH_DEFAULT, dirname(process.execPath)].join(':');
  const line = await commandLineOf(
    {
      instance: `${app}-build`,
      command: 'sh',
      args: ['-c', command],
      env: {
        PATH: own,
        HOME: home,
        TMPDIR: temp,
        LANG: 'C.UTF-8',
        CI: 'true',
        npm_config_audit: 'false',
        npm_config_fund: 'false',
        npm_config_update_notifier: 'false',
        // Else Plug'n'Play leaves the packages in the home folder, which is not packed.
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
    // The group, as a shell does not pass it on.
    if (child.pid !== undefined) killGroup(child.pid);
  };
  const deadline = setTimeout(end, BUILD_TIMEOUT_MS);
  // What it left in the background would keep the streams open.
  child.once('exit', end);
  process.once('exit', end);
  for (const stream of [child.stdout, child.stderr])
    createInterface({ input: stream }).on('line', (text) =>
      note(options, `  ${logLineText(text)}`),
    );
  const [status, signal] = (await once(child, 'close')) as [number | null, string | null];
  clearTimeout(deadline);
  process.off('exit', end);
  if (status === 0) return;
  const how = signal === null ? `exited with code ${String(status)}` : `was ended by ${signal}`;
  throw deployError('MESH_ERR_CLI_INPUT', `Building ${app} failed: \`${command}\` ${how}.`, {
    hint:
      status === NOT_FOUND
        ? 'Install that program on this machine, or deploy from one that has it: mesh --host USER@MACHINE run APP FOLDER'
        : `Correct it and push again. Another command: mesh git create ${app} --build COMMAND`,
  });
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch (error) {
    // All of it has ended.
    if (codeOf(error) !== 'ESRCH') throw error;
  }
}
