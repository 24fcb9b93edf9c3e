import { existsSync, readdirSync } from 'node:fs';
import { mkdir, rename, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseEnv } from 'node:util';
import { execa } from 'execa';
import { isName } from '../../../../machines/kernel/ids.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { FORMATS, finishRestore, meshIdOf, restoredIn } from '../../../mesh/data/backup-format.ts';
import {
  accessOf,
  lastGoodText,
  readBackupSettings,
  writeBackupSettings,
  type TargetAccess,
} from '../../../mesh/data/backup-settings.ts';
import { Restic, targetText, type Backup } from '../../../mesh/data/restic.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { lockHome } from '../../../system/home-lock.ts';
import { ensureHome, homePaths, type HomePaths } from '../../../system/home.ts';
import { savedText } from '../../../system/saved-text.ts';
import { isLiving } from '../../../system/socket/living.ts';
import { tryLock } from '../../../system/sqlite/file-lock.sqlite.ts';
import { renewDataFolder } from '../../../workload/data-folder.fs.ts';
import { dataError } from '../../../workload/data/errors.ts';
import { lonelyState } from '../../../workload/fabric/own-nodes.ts';
import { createSecrets } from '../../../workload/secrets.fs.ts';
import type { Invocation, Run } from '../../command.ts';
import { parseEnvFile } from '../../../deploy/env-file.ts';
import { cliError } from '../../errors.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { text } from '../../option-values.ts';
import { age, byteCount } from '../../output/format.ts';
import { table } from '../../output/table.ts';
import { readHidden, readStdin } from '../../stdin.ts';
import { noteSaved, replaceData } from './data.ts';

const INPUT_BYTES_MAX = 16 * 1024;
const POLL_MS = 250;
/** Databases recover first, and apps that need them fail until then. */
const START_TIMEOUT_MS = 180_000;

const refused = (message: string, hint: string): Error =>
  dataError('MESH_ERR_BACKUP_REFUSED', message, { hint });

/** As restic names it. A word alone is more likely a mistyped command than a folder. */
function targetOf(said: string): string {
  if (/^(?:sftp|s3|rest|b2|azure|gs|swift|rclone):/.test(said) && !said.startsWith('s3://'))
    return said;
  if (/^\w[\w.@-]*:(?!\/\/)./.test(said)) return `sftp:${said}`;
  if (said.includes('/') && !said.includes('://')) return resolve(said);
  throw cliError('MESH_ERR_CLI_USAGE', `"${targetText(said)}" is no target for backups.`, {
    hint: 'Name a folder such as /mnt/backup or ./backup, USER@MACHINE:FOLDER, or s3:HOST/BUCKET.',
  });
}

function knownAccess(home: string): TargetAccess | undefined {
  const settings = readBackupSettings(home);
  return settings && accessOf(settings, createSecrets(homePaths(home).secrets));
}

/** The target that was named, with what stdin has: the passphrase, or lines NAME=VALUE. */
async function namedAccess(
  { args, home, out }: Invocation,
  isTypedTwice = false,
): Promise<TargetAccess | undefined> {
  if (args['target'] === undefined) return undefined;
  const target = targetOf(args['target']);
  const known = knownAccess(home);
  const { isTTY } = process.stdin;
  if (isTTY && known?.target === target) return known;
  const read = (question: string): Promise<Buffer> =>
    (isTTY ? readHidden : readStdin)(INPUT_BYTES_MAX, () => out.note(question));
  const bytes = await read(
    'Type the passphrase of the backups, then press Enter. It is not shown.',
  );
  const given = savedText(bytes, 'stdin', { isLenient: true }).replace(/\n$/, '');
  if (given === '' && known?.target === target) return known;
  if (given === '')
    throw cliError('MESH_ERR_CLI_USAGE', 'No passphrase was given.', {
      hint: 'Type it, or add: < passphrase.txt',
    });
  if (isTTY && isTypedTwice && !(await read('Type it again.')).equals(bytes))
    throw cliError('MESH_ERR_CLI_INPUT', 'The two passphrases differ.');
  const { variables, notes } = LINES.test(given)
    ? parseEnvFile(given, 'stdin')
    : { variables: { RESTIC_PASSWORD: given }, notes: [] };
  const earlier = asReadEarlier(bytes);
  if (earlier['RESTIC_PASSWORD'] !== variables['RESTIC_PASSWORD']) {
    const [opened] = await Promise.allSettled([new Restic(target, earlier).list()]);
    if (opened.status === 'fulfilled') return { target, variables: earlier };
  }
  for (const note of notes) out.warn(note);
  return { target, variables };
}

const LINES = /^(?:export )?(?:RESTIC|AWS)_\w+=/m;

/** Earlier releases kept a byte order mark, and ended a value at `#`. Their backups open with the same file. */
function asReadEarlier(bytes: Buffer): Record<string, string> {
  const given = bytes.toString().replace(/\r?\n$/, '');
  return LINES.test(given)
    ? (parseEnv(given) as Record<string, string>)
    : { RESTIC_PASSWORD: given };
}

async function accessFor(invocation: Invocation): Promise<TargetAccess> {
  const { home } = invocation;
  const access = (await namedAccess(invocation)) ?? knownAccess(home);
  if (access !== undefined) return access;
  const status = (await isLiving(homePaths(home).socket))
    ? await connectControl(home).backupStatus()
    : undefined;
  throw status === undefined
    ? refused('No target for backups is set.', 'Name it after the command, such as /mnt/backup.')
    : refused(
        `${status.machine} makes the backups. ${lastGoodText(status)}.`,
        `Call this on ${status.machine}, or name the target: ${status.target}`,
      );
}

/** Ctrl-C ends the waiting only; the mesh goes on with the backup. */
export const backup: Run = async (invocation) => {
  const { options, home, out } = invocation;
  const control = connectControl(home);
  const before = await control.backupStatus();
  const access = await namedAccess(invocation, true);
  const schedule = options['schedule'] === 'off' ? null : text(options['schedule']);
  if (before !== undefined) out.note(`${lastGoodText(before)}. Making a new one.`);
  const made = await control.backup({ ...access, schedule, timeZone: text(options['timeZone']) });
  out.data(made, () => made.id);
  for (const saved of made.data) noteSaved(out, saved);
  out.note(
    `Saved ${byteCount(made.bytes)} to ${made.target}; ${byteCount(made.addedBytes)} of it are new.`,
  );
  if (before?.target !== made.target)
    out.note('Keep the passphrase in another place: nothing can be restored without it.');
  out.note(
    made.next === null
      ? 'For one every night: mesh backup --schedule "0 3 * * *"'
      : `The next one is at ${made.next}.`,
  );
};

export const ls: Run = async (invocation) => {
  const { target, variables } = await accessFor(invocation);
  const settings = readBackupSettings(invocation.home);
  if (settings?.failure)
    invocation.out.note(
      `The last backup failed: ${settings.failure.message} ${lastGoodText(settings)}.`,
    );
  invocation.out.data(await new Restic(target, variables).list(), (all) =>
    table(
      ['id', 'made', 'age', 'release'],
      all.map(({ id, at, release }) => [id, at, age(at, Date.now()), release]),
    ),
  );
};

export const restore: Run = async (invocation) => {
  const { options, home, out } = invocation;
  const app = text(options['app']);
  const paths = ensureHome(home);
  if (app === undefined) await checkEmpty(paths);
  const access = await accessFor(invocation);
  const restic = new Restic(access.target, access.variables);
  const chosen = await choose(restic, text(options['id']));
  out.note(
    `Restoring the backup ${chosen.id} of ${chosen.at}, made ${age(chosen.at, Date.now())} ago.`,
  );
  if (app !== undefined && chosen.mesh !== meshIdOf(paths))
    throw refused(
      `The backup ${chosen.id} is of another mesh.`,
      'Restore it into an empty state folder (--home), and take the data from there by `mesh data export`.',
    );
  const lock = tryLock(join(home, 'restore.lock'));
  if (lock === undefined) throw refused('Another restore is under way.', 'Wait for its end.');
  const folder = join(paths.data, '.restoring');
  try {
    renewDataFolder(paths);
    await rm(folder, { recursive: true, force: true });
    await mkdir(folder, { mode: 0o700 });
    if (app === undefined) {
      await restic.restore(chosen.id, folder);
      return await restoreMesh(invocation, folder, chosen, access);
    }
    return await replaceData(invocation, app, async (to, name) => {
      await restic.restore(chosen.id, folder, [`/data/${name}`]);
      if (!existsSync(join(folder, 'data', name)))
        throw refused(
          `The backup ${chosen.id} has no data of ${app}.`,
          'Choose another one of `mesh backup ls` by --id.',
        );
      await rename(join(folder, 'data', name), to);
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
    lock.release();
  }
};

async function choose(restic: Restic, id: string | undefined): Promise<Backup> {
  const found = (await restic.list()).find((one) => id === undefined || one.id === id);
  if (found === undefined)
    throw dataError(
      'MESH_ERR_BACKUP_REFUSED',
      `${restic.target} has no backup ${id ?? 'of a mesh'}.`,
    );
  if (found.format <= FORMATS.format && found.fabric <= FORMATS.fabric) return found;
  throw refused(
    `The backup ${found.id} was made by a newer release, ${found.release}.`,
    'Install that release or a later one, and repeat it.',
  );
}

async function checkEmpty(paths: HomePaths): Promise<void> {
  const planned = (await isLiving(paths.socket))
    ? (await connectControl(paths.home).apps()).map(({ app }) => app)
    : lonelyState(paths.fabric, systemClock).apps;
  const apps = new Set([
    ...planned,
    ...(existsSync(paths.data) ? readdirSync(paths.data).filter(isName) : []),
  ]);
  if (apps.size > 0)
    throw refused(
      `The mesh in ${paths.home} is not empty: it has ${[...apps].join(', ')}.`,
      'Bring back the data of one app by --app APP, or restore all into another state folder (--home).',
    );
  if (existsSync(paths.machine))
    throw refused(
      `${paths.home} belongs to a mesh of several machines.`,
      'Restore into an empty state folder, start it by `mesh up --address ADDRESS`, and let the others join.',
    );
}

async function restoreMesh(
  invocation: Invocation,
  folder: string,
  { id, at }: Backup,
  access: TargetAccess,
): Promise<ExitCode> {
  const { home, out } = invocation;
  const [paths, saved] = [homePaths(home), homePaths(join(folder, 'state'))];
  const settings = readBackupSettings(saved.home);
  if (settings === undefined || !existsSync(saved.fabric) || !existsSync(join(folder, 'data')))
    throw dataError('MESH_ERR_BACKUP_REFUSED', `The backup ${id} is not complete.`);
  const { apps } = lonelyState(saved.fabric, systemClock);
  const sealed = await createSecrets(saved.secrets).seal(JSON.stringify(access));
  // The backups of a restore that is only a trial would pass for those of the original.
  await writeBackupSettings(saved.home, {
    ...settings,
    target: targetText(access.target),
    sealed,
    schedule: null,
    lastGood: { id, at },
  });
  await execa('sync', ['-f', folder]);
  await checkEmpty(paths);
  const isRunning = await isLiving(paths.socket);
  const lock = isRunning ? undefined : lockHome(home);
  await rename(folder, restoredIn(paths));
  if (lock !== undefined) await finishRestore(paths).finally(() => lock.release());
  const failing = isRunning ? await restartMesh(paths) : [];
  out.data({ id, at, apps, isRunning, failing }, () => id);
  out.note(
    `Restored: ${apps.join(', ') || 'a mesh without apps'}.${isRunning ? '' : ' Start the mesh: mesh up'}`,
  );
  if (settings.schedule !== null)
    out.note(
      `Scheduled backups are off. If this mesh replaces the original: mesh backup --schedule "${settings.schedule}"`,
    );
  if (failing.length === 0) return EXIT.ok;
  out.note(`Not running yet: ${failing.join(', ')}. See why: mesh status`);
  return EXIT.failed;
}

/** A new runtime finishes the restore before it opens anything. Resolves to the apps that do not come up. */
async function restartMesh(paths: HomePaths): Promise<readonly string[]> {
  const control = connectControl(paths.home);
  const { pid } = await control
    .upgrade({ program: [process.execPath, resolve(process.argv[1] ?? '')] })
    .catch(async (cause: unknown) => {
      await rename(restoredIn(paths), join(paths.data, '.restoring'));
      throw refused(
        `The mesh that runs here cannot start anew: ${(cause as Error).message}`,
        'Stop it, and repeat the restore.',
      );
    });
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  for (; ; await pause(POLL_MS)) {
    const isLate = performance.now() > deadlineMs;
    // Nobody answers between the two runtimes.
    const [info] = await Promise.allSettled([control.info()]);
    if (info.status === 'fulfilled' && info.value.pid === pid) {
      const failing = (await control.apps()).filter(({ state }) =>
        ['deploying', 'degraded', 'crash_looping'].includes(state),
      );
      if (failing.length === 0 || isLate) return failing.map(({ app }) => app);
    } else if (isLate)
      throw cliError('MESH_ERR_CLI_TIMED_OUT', 'The mesh did not start after the restore.', {
        hint: 'Read its log, then start it: mesh up',
      });
  }
}
