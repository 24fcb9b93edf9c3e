import { closeSync, existsSync, fsyncSync, mkdirSync, openSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { execa } from 'execa';
import { randomBytes } from 'node:crypto';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isName } from '../../../../machines/kernel/ids.ts';
import type { Plan } from '../../../../machines/workload/plan.ts';
import { dataNameOf } from '../../../../machines/workload/ties.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { MeshControl } from '../../../mesh/control/mesh-control.ts';
import type { ImportStep, SavedData } from '../../../mesh/data/data-control.ts';
import { machineError } from '../../../mesh/servers/errors.ts';
import { homeIdOf, ensureHome, homePaths } from '../../../system/home.ts';
import { isLiving } from '../../../system/socket/living.ts';
import { renewDataFolder } from '../../../workload/data-folder.fs.ts';
import { dataError } from '../../../workload/data/errors.ts';
import { checkData } from '../../../workload/data/records.ts';
import { snapshot } from '../../../workload/data/snapshot.ts';
import { readEnvironment } from '../../../workload/process/proc.ts';
import { findStrays } from '../../../workload/process/process-group.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { text } from '../../option-values.ts';
import { originHere, withOrigin } from '../../../deploy/origin.ts';
import { followDeployment } from '../../output/follow-deployment.ts';
import { duration, byteCount } from '../../output/format.ts';
import type { Output } from '../../output/output.ts';
import { createProgress } from '../../output/progress.ts';

export const exportData: Run = async ({ args, options, home, out }) => {
  const app = args['app'] ?? '';
  if (!isName(app)) throw noData(app);
  const path = text(options['out']) ?? `${app}-data.tar.gz`;
  const output = openOutput(path);
  let isDone = false;
  try {
    for await (const copy of copyOf(home, app)) {
      await runTar(`Saving the data of ${app}`, ['-cz', '-C', copy.folder, '.'], output);
      // A mesh that ends takes its copy away, also under tar.
      isDone = existsSync(copy.folder);
      noteSaved(out, copy);
      break;
    }
    if (!isDone)
      throw dataError('MESH_ERR_DATA_COPY', `The mesh ended while the data of ${app} was saved.`);
    fsyncSync(output);
  } finally {
    closeSync(output);
    if (!isDone) rmSync(path, { force: true });
  }
  const { size } = statSync(path);
  out.data({ app, path, bytes: size }, () => path);
  out.note(`${byteCount(size)}. Restore it with \`mesh data import ${app} ${shellWord(path)}\`.`);
};

const noData = (app: string): Error =>
  cliError('MESH_ERR_CLI_USAGE', `${app} keeps no data.`, {
    hint: 'An app keeps data if its mesh.json has "data": true.',
  });

/** By the mesh; from the files of the state folder where none runs, or one of an earlier release. */
async function* copyOf(home: string, app: string): ReturnType<MeshControl['copyData']> {
  const paths = homePaths(home);
  try {
    if (await isLiving(paths.socket)) return yield* connectControl(home).copyData(app);
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') throw noData(app);
    if (codeOf(error) !== 'MESH_ERR_CONTROL_UNKNOWN_ROUTE') throw error;
  }
  checkData(paths, app);
  if (!existsSync(join(paths.data, app))) throw noData(app);
  const folder = join(paths.data, `.export-${process.pid}`);
  // Apps outlive their mesh. One that has overwritten its environment may be this one.
  const writers = async (): Promise<readonly number[]> =>
    (await findStrays(homeIdOf(home), new Set()))
      .map(({ pid }) => pid)
      .filter((pid) => hasData(readEnvironment(pid), app));
  try {
    const pausedMs = await snapshot(join(paths.data, app), folder, { writers });
    yield { app, folder, byCommand: false, pausedMs };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

const hasData = (env: ReturnType<typeof readEnvironment>, name: string): boolean =>
  (env?.get('MESH_DATA_NAME') ?? env?.get('MESH_APP') ?? name) === name;

export function noteSaved(out: Output, { app, byCommand, pausedMs }: SavedData): void {
  if (byCommand) out.note(`${app} was saved by its backup command.`);
  if (pausedMs > 0) out.note(`${app} was paused for ${duration(pausedMs)}.`);
}

function openOutput(path: string): number {
  try {
    return openSync(path, 'wx', 0o600);
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_OUTPUT', `${path} cannot be written, or is there already.`, {
      cause,
    });
  }
}

const STOP_POLL_MS = 50;
/** As long as an instance may take to drain and to end. */
const STOP_TIMEOUT_MS = 330_000;

export const importData: Run = async (invocation) => {
  const { app = '', file = '' } = invocation.args;
  if (isName(app) && !existsSync(file))
    throw cliError('MESH_ERR_CLI_INPUT', `There is no file ${file}.`);
  return replaceData(invocation, app, async (folder) => {
    mkdirSync(folder, { mode: 0o700 });
    await runTar(`Reading ${file}`, ['-xzf', file, '-C', folder, '--no-same-owner']);
  });
};

/** With the folder that `make` makes. The old data comes back if the app does not start with the new. */
export async function replaceData(
  invocation: Invocation,
  app: string,
  make: (folder: string, name: string) => Promise<void>,
): Promise<ExitCode> {
  const { home, out } = invocation;
  if (!isName(app)) throw cliError('MESH_ERR_CLI_USAGE', `"${app}" is not the name of an app.`);
  const control = connectControl(home);
  const { name, users } = await dataOf(control, app);
  const paths = ensureHome(home);
  const id = randomBytes(8).toString('hex');
  const folder = join(paths.data, `.import-${id}`);
  const take = (step: ImportStep['step']): Promise<void> => control.importData({ app, id, step });
  renewDataFolder(paths);
  try {
    await make(folder, name);
    await take('stage');
    await stopped(control, users);
  } catch (error) {
    rmSync(folder, { recursive: true, force: true });
    throw error;
  }
  // From here on that folder has the old data, which no failure may remove.
  await take('swap');
  let exitCode: ExitCode = EXIT.ok;
  const running = toStart(users);
  if (running.length > 0)
    try {
      exitCode = await started(invocation, control, running);
    } catch (error) {
      await stopped(control, users);
      await take('swap');
      await take('drop');
      for (const one of running) await control.restart(one);
      out.note(`The old data of ${app} was put back.`);
      throw error;
    }
  else {
    out.data({ app, restored: true }, () => app);
    out.note(`The data of ${app} was replaced.`);
  }
  await take('drop');
  return exitCode;
}

export const init: Run = async (invocation) => {
  const { args, home, out } = invocation;
  const app = args['app'] ?? '';
  const control = connectControl(home);
  await control.initData(app);
  out.note(`${app} begins with an empty folder.`);
  const running = toStart((await dataOf(control, app)).users);
  if (running.length > 0) return started(invocation, control, running);
  out.data({ app }, () => app);
  return EXIT.ok;
};

/** The name of the data of an app, or of shared data, and the apps that have it. */
async function dataOf(control: MeshControl, app: string) {
  const plans = (await control.apps()).map(({ plan }) => plan);
  const name = dataNameOf(plans.find((plan) => plan.app === app) ?? { app });
  return { name, users: plans.filter((plan) => dataNameOf(plan) === name) };
}

/** Those that ran; processes start with their app. */
function toStart(users: readonly Plan[]): readonly string[] {
  const running = users.filter(({ intent }) => intent === 'run');
  return running
    .filter(({ ties }) => !running.some(({ app }) => app === ties?.partOf))
    .map(({ app }) => app);
}

/** All at once, as each may need the others. */
async function started(
  invocation: Invocation,
  control: MeshControl,
  apps: readonly string[],
): Promise<ExitCode> {
  const plans = [];
  for (const app of apps) plans.push(await control.restart(app));
  for (const plan of plans) {
    const exitCode = await followDeployment(invocation, control, plan);
    if (exitCode !== EXIT.ok) return exitCode;
  }
  return EXIT.ok;
}

async function stopped(control: MeshControl, users: readonly Plan[]): Promise<void> {
  for (const { app } of users) await control.stopApp(app);
  const deadlineMs = performance.now() + STOP_TIMEOUT_MS;
  for (; ; await pause(STOP_POLL_MS)) {
    const left = (await control.ps()).find((row) => users.some(({ app }) => app === row.app));
    if (left === undefined) return;
    if (performance.now() > deadlineMs)
      throw cliError('MESH_ERR_CLI_TIMED_OUT', `The instances of ${left.app} do not end.`);
  }
}

const POLL_MS = 250;
/** Then its state says what is wrong. */
const START_TIMEOUT_MS = 60_000;

/** Ctrl-C ends the waiting only; the move goes on. */
export const move: Run = async ({ args, home, out }) => {
  const [asked = '', machine = ''] = [args['app'], args['machine']];
  const control = connectControl(home);
  const { name: app, users } = await dataOf(control, asked);
  await withOrigin(originHere(), (origin) => control.moveData(app, machine, origin));
  const progress = createProgress(out);
  for (;;) {
    const all = await control.machines();
    const from = all.find(({ data }) => data.some((one) => one.app === app));
    if (from?.data.every((one) => one.app !== app || one.next === null) !== false) {
      progress.end();
      if (from?.name === machine) break;
      throw machineError(
        'MESH_ERR_MACHINE_DATA',
        `The data of ${app} did not move and is on ${from?.name ?? 'no machine'}.`,
        { hint: `Read in the log of ${machine} why, then repeat it.` },
      );
    }
    progress.update(`${app} is stopped while its data moves from ${from.name} to ${machine}.`);
    await pause(POLL_MS);
  }
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  const states = new Map<string, string>();
  for (const { app: user } of users) {
    while ((await control.status(user)).state === 'degraded' && performance.now() < deadlineMs)
      await pause(POLL_MS);
    states.set(user, (await control.status(user)).state);
    out.note(`${user} has its data on ${machine} now, and is ${states.get(user)}.`);
  }
  const [first = 'stopped'] = states.values();
  out.data({ app: asked, machine, state: states.get(asked) ?? first }, () => machine);
};

/** Runs it with these arguments; `attempt` begins the message of what went wrong. */
async function runTar(
  attempt: string,
  args: readonly string[],
  stdout: number | 'ignore' = 'ignore',
): Promise<void> {
  const { cause, stderr, failed, exitCode } = await execa('tar', args, {
    stdin: 'ignore',
    stdout: stdout as 'ignore',
    reject: false,
  });
  if (!failed) return;
  const isMissing = codeOf(cause) === 'ENOENT';
  const said = stderr.trim().split('\n')[0] ?? '';
  throw cliError(
    'MESH_ERR_CLI_INPUT',
    `${attempt}: ${isMissing ? 'there is no program tar' : said || `tar ended with ${String(exitCode)}`}.`,
    isMissing ? { hint: 'Install tar.' } : {},
  );
}
