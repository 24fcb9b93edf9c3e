/**
 * Starts a sandboxed program and a container for `mesh doctor`, through the code that starts
 * instances. Each resolves a host name and exits.
 */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import type { Processes } from '../../../actors/workload/ports/process.ts';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Confinement } from '../../../machines/workload/confinement.ts';
import { systemClock } from '../../system/clock.system.ts';
import { execute } from '../../system/execute.ts';
import type { HomePaths } from '../../system/home.ts';
import { hiddenFromApps } from '../data/app-permissions.ts';
import { LOWER } from '../image/rootfs.ts';
import { whyNoImagesIn, type Obstacle } from '../image/support.ts';
import { imageRoot } from '../image/users.ts';
import { removeAppFiles } from '../remove-app-files.ts';
import { appUser } from './app-user.ts';
import { orNull } from './proc.ts';
import { createProcesses } from './processes.execa.ts';
import { PATH_DEFAULT } from './program.ts';

/** Allows for three name servers that do not answer. */
const PROGRAM_TIMEOUT_MS = 30_000;
const KERNEL_LOG_TIMEOUT_MS = 5_000;
const SCRIPT = 'getent ahosts "$0" >/dev/null && echo resolved; echo finished';
/** The container's image is empty, so it uses the server's programs. */
const PROGRAMS = ['/usr', '/bin', '/lib', '/lib64'];

export type Outcome = { readonly resolves: boolean } | Obstacle;

export interface SelfTest {
  readonly app: Outcome;
  readonly image: Outcome;
}

/** Resolves to the kernel's AppArmor denials, as far as this user may read them. */
const denials = (): Promise<readonly string[]> =>
  execute('dmesg', { timeout: KERNEL_LOG_TIMEOUT_MS, maxBuffer: 2 ** 26 }).then(
    ({ stdout }) => stdout.match(/audit\(.*apparmor="DENIED".*/g) ?? [],
    () => [],
  );

async function explain(output: string, sinceMs: number): Promise<Obstacle> {
  const isNew = (line: string) => Number.parseFloat(line.slice('audit('.length)) * 1_000 >= sinceMs;
  const [, profile] = /profile="(.*?)"/.exec((await denials()).findLast(isNew) ?? '') ?? [];
  const isEnabled = orNull(() =>
    fs.readFileSync('/sys/module/apparmor/parameters/enabled', 'utf8'),
  );
  const denied = 'To see what AppArmor denies, run: sudo journalctl -g DENIED';
  if (profile !== undefined)
    return { why: `the AppArmor profile ${profile} denied an operation (${output})`, hint: denied };
  const mayBeDenied = isEnabled?.startsWith('Y') && /permission denied|not permitted/i.test(output);
  return {
    why: output,
    hint: mayBeDenied ? denied : 'Fix that error, and run `mesh doctor` again.',
  };
}

type Confine = (folder: string, secrets: string, paths: HomePaths) => Confinement;

const asApp: Confine = (folder, secrets, paths) => {
  const user = appUser('', '@doctor');
  const temp = join(folder, 'tmp');
  fs.mkdirSync(temp, { mode: 0o700 });
  if (user !== null) fs.chownSync(temp, user, user);
  fs.chmodSync(folder, 0o755);
  const [hidden, readable] = [hiddenFromApps(paths), [folder, secrets]];
  return { user, hidden, readable, writable: [temp], temp, passwd: null, data: null };
};

const asImage: Confine = (folder, secrets) => {
  const rootfs = join(folder, LOWER);
  fs.mkdirSync(rootfs);
  const files = PROGRAMS.filter(fs.existsSync).map((path) => ({ from: path, to: path }));
  const user = { uid: 0, gid: 0, additionalGids: [] };
  const image = { rootfs, user, cwd: '/', isReadOnly: false, volumes: [], files, secrets };
  const none = { hidden: [], readable: [], writable: [], passwd: null, data: null };
  return { ...none, user: imageRoot(), temp: join(folder, 'tmp'), image: { ...image, links: {} } };
};

const withCause = (error: unknown): string =>
  error instanceof Error && error.cause !== undefined
    ? `${error.message} ${errorMessage(error.cause)}`
    : errorMessage(error);

/** Resolves to null if a mesh that was starting has removed the test's directory. */
async function attempt(processes: Processes, paths: HomePaths, host: string, confine: Confine) {
  const token = randomBytes(16).toString('hex');
  // No app has this name, and the next runtime removes the directories if this one is killed.
  const instance = `doctor.${token.slice(0, 8)}`;
  const [folder, secrets] = [join(paths.instances, instance), join(paths.secretFiles, instance)];
  const logPath = join(folder, 'log');
  await using cleanup = new AsyncDisposableStack();
  for (const path of [folder, secrets]) {
    const isFirst = !fs.existsSync(dirname(path));
    fs.mkdirSync(path, { recursive: true, mode: 0o711 });
    // A mesh that starts meanwhile may be using the parent.
    if (isFirst) cleanup.defer(() => fs.promises.rmdir(dirname(path)).catch(() => undefined));
    cleanup.defer(() => removeAppFiles(path));
  }
  const obstacle = confine === asImage ? await whyNoImagesIn(paths.instances) : null;
  if (obstacle !== null) return obstacle;
  // The kernel stamps its log with a clock that lags by a few milliseconds.
  const sinceMs = Date.now() - 50;
  const run = async (): Promise<void> => {
    const cwd = fs.realpathSync(folder);
    const identity = await processes.spawn({
      instance,
      command: '/bin/sh',
      args: ['-c', SCRIPT, host],
      env: { PATH: PATH_DEFAULT, MESH_APP: 'doctor', RES_OPTIONS: 'timeout:2 attempts:1' },
      cwd,
      token,
      logPath,
      onRuntimeDeath: 'keep',
      confinement: confine(cwd, secrets, paths),
    });
    await new Promise((resolve) => cleanup.defer(processes.watchExit(identity, resolve)));
  };
  cleanup.defer(() => processes.endAll(token));
  const failure = await withTimeout(systemClock, PROGRAM_TIMEOUT_MS, run()).catch(withCause);
  const lines = (orNull(() => fs.readFileSync(logPath, 'utf8')) ?? '').trim().split('\n');
  if (lines.includes('finished')) return { resolves: lines.includes('resolved') };
  if (!fs.existsSync(folder)) return null;
  return explain(lines[0] || (failure ?? 'the test program did not finish'), sinceMs);
}

/** `host` is the name to resolve. Leaves nothing behind. Throws MESH_ERR_PROCESS_PLATFORM_UNSUPPORTED. */
export async function selfTest(paths: HomePaths, host: string): Promise<SelfTest> {
  const processes = createProcesses({ clock: systemClock });
  const once = (confine: Confine): Promise<Outcome | null> =>
    attempt(processes, paths, host, confine).catch((error: unknown) => ({
      why: errorMessage(error),
      hint: 'Make sure that the mesh can write to that directory, or set MESH_APPS_DIR.',
    }));
  const run = async (confine: Confine): Promise<Outcome> =>
    (await once(confine)) ??
    (await once(confine)) ?? { why: 'its directory was removed', hint: 'Run `mesh doctor` again.' };
  return { app: await run(asApp), image: await run(asImage) };
}
