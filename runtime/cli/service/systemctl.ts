import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execute } from '../../system/execute.ts';
import { cliError } from '../errors.ts';
import {
  SERVICE_UNIT,
  SOCKET_UNIT,
  meshArgumentsOf,
  startDropIn,
  unitFolder,
  withProgram,
} from './units.ts';

/** Exists while systemd is running; see sd_booted(3). */
const SYSTEMD = '/run/systemd/system';
const PACKAGE_UNITS = '/lib/systemd/system';
/** Long, because starting the service waits until the mesh is serving. */
const TIMEOUT_MS = 310_000;

export const isSystem = (): boolean => process.getuid?.() === 0;

/**
 * Stops and removes the units in the folder. The socket stops first, or the next client would
 * restart the service.
 */
export async function removeUnits(folder: string): Promise<void> {
  await systemctl('disable', '--now', SOCKET_UNIT, SERVICE_UNIT);
  for (const name of [SOCKET_UNIT, SERVICE_UNIT]) rmSync(join(folder, name), { force: true });
  await systemctl('daemon-reload');
}

/** Returns the message of the last error in a journal, followed by that of its root cause. */
export function lastErrorIn(journal: string): string | null {
  const last = [...journal.matchAll(/^error: (.*)(?:\n {2}cause: (.*))*/gm)].at(-1);
  return last?.slice(1).join(' ').trim() ?? null;
}

/**
 * Returns the last error that the service logged, or null if there is none or the journal is
 * unreadable.
 */
async function lastError(): Promise<string | null> {
  const args = [...(isSystem() ? [] : ['--user']), '-u', SERVICE_UNIT, '-n', '50', '-o', 'cat'];
  const { stdout } = await execute('journalctl', args).catch(() => ({ stdout: '' }));
  return lastErrorIn(stdout);
}

/** A command for the service's first start only, for example with an invitation to join a mesh. */
export interface FirstStart {
  readonly command: readonly string[];
  /** The command's stdin. */
  readonly input: string;
}

/** Writes the drop-in to tmpfs, so that it is gone after a reboot no matter what happens. */
function writeDropIn({ command, input }: FirstStart): AsyncDisposable {
  const units = isSystem()
    ? SYSTEMD
    : join(process.env['XDG_RUNTIME_DIR'] ?? `/run/user/${process.getuid?.()}`, 'systemd/user');
  const folder = join(units, `${SERVICE_UNIT}.d`);
  const [dropIn, inputFile] = [join(folder, 'first-start.conf'), join(folder, 'first-start.input')];
  mkdirSync(folder, { recursive: true });
  writeFileSync(inputFile, input, { mode: 0o600 });
  writeFileSync(dropIn, startDropIn(command, inputFile));
  return {
    async [Symbol.asyncDispose]() {
      for (const file of [dropIn, inputFile]) rmSync(file);
      await systemctl('daemon-reload');
    },
  };
}

/** Runs `start`. If that fails, calls `undo` and throws the error that the mesh logged. */
async function startOrUndo(
  first: FirstStart | null,
  start: () => Promise<unknown>,
  undo: () => Promise<void>,
): Promise<void> {
  try {
    await using _dropIn = first && writeDropIn(first);
    await systemctl('daemon-reload');
    await start();
  } catch (cause) {
    const why = await lastError();
    await undo();
    if (why === null) throw cause;
    throw cliError('MESH_ERR_CLI_SERVICE_MANAGER', `The mesh did not start: ${why}`, {
      cause,
    });
  }
}

/** Starts the units in the folder and enables them at boot. Removes them if that fails. */
export const startUnits = (folder: string, first: FirstStart | null): Promise<void> =>
  startOrUndo(
    first,
    () => systemctl('enable', '--now', '--quiet', SOCKET_UNIT, SERVICE_UNIT),
    () => removeUnits(folder),
  );

/** Returns a unit's text, or an empty string. Falls back to the Debian package's units. */
function readUnit(folder: string, name: string): string {
  const candidates = isSystem() ? [folder, PACKAGE_UNITS] : [folder];
  const file = candidates.map((candidate) => join(candidate, name)).find((one) => existsSync(one));
  return file === undefined ? '' : readFileSync(file, 'utf8');
}

/** Whether the units in `folder` run the mesh of this state directory. */
export const isServiceOf = (folder: string, home: string): boolean =>
  withProgram(readUnit(folder, SERVICE_UNIT), home, ['', '']) !== null;

const listensAt = (unit: string): readonly string[] => unit.match(/^ListenStream=.*$/gm) ?? [];

/**
 * Rewrites the units of a running service. Returns `unknown` if this state directory's mesh is not
 * a service, and `written` if `mesh upgrade` can do the rest. Changed options, a removed listen
 * address or a `first` start require a restart. If the restart fails, the previous units are
 * restored.
 */
export async function renewUnits(
  folder: string,
  units: Readonly<Record<string, string>>,
  home: string,
  first: FirstStart | null,
): Promise<'unknown' | 'written' | 'restarted'> {
  if (!isServiceOf(folder, home)) return 'unknown';
  const before = Object.fromEntries(
    Object.keys(units).map((name) => [name, readUnit(folder, name)]),
  );
  const { [SERVICE_UNIT]: service = '', [SOCKET_UNIT]: socket = '' } = before;
  const changed = Object.keys(units).filter((name) => before[name] !== units[name]);
  const write = async (all: Readonly<Record<string, string>>): Promise<void> => {
    mkdirSync(folder, { recursive: true });
    for (const name of changed) writeFileSync(join(folder, name), all[name] ?? '');
    await systemctl('daemon-reload');
  };
  await write(units);
  await systemctl('enable', '--quiet', SOCKET_UNIT, SERVICE_UNIT);
  const wanted = listensAt(units[SOCKET_UNIT] ?? '');
  const isClosed = listensAt(socket).some((one) => !wanted.includes(one));
  if (
    !isClosed &&
    first === null &&
    meshArgumentsOf(service) === meshArgumentsOf(units[SERVICE_UNIT] ?? '')
  )
    return 'written';
  const restart = async (): Promise<void> => {
    if (!changed.includes(SOCKET_UNIT)) return void (await systemctl('restart', SERVICE_UNIT));
    await systemctl('stop', SOCKET_UNIT, SERVICE_UNIT);
    await systemctl('start', SOCKET_UNIT, SERVICE_UNIT);
  };
  await startOrUndo(first, restart, async () => {
    await write(before);
    await restart();
  });
  return 'restarted';
}

/**
 * Points this state directory's service, if there is one, at `program`. Returns false if that
 * requires root.
 */
export async function renewService(home: string, program: readonly string[]): Promise<boolean> {
  for (const isSystemUnit of [true, false]) {
    const file = join(unitFolder(isSystemUnit), SERVICE_UNIT);
    const unit = existsSync(file) ? readFileSync(file, 'utf8') : '';
    const next = withProgram(unit, home, program);
    if (next === null || next === unit) continue;
    if (isSystemUnit !== isSystem()) return false;
    writeFileSync(file, next);
    // If systemd is not running, it reads the units when it starts.
    if (existsSync(SYSTEMD)) await systemctl('daemon-reload');
  }
  return true;
}

/**
 * Runs systemctl and returns its stdout. Throws MESH_ERR_CLI_SERVICE_MANAGER if systemd is not
 * running or the command fails.
 */
export async function systemctl(...args: readonly string[]): Promise<string> {
  if (!existsSync(SYSTEMD))
    throw cliError('MESH_ERR_CLI_SERVICE_MANAGER', 'systemd is not running on this server.');
  try {
    const all = [...(isSystem() ? [] : ['--user']), ...args];
    const { stdout } = await execute('systemctl', all, { timeout: TIMEOUT_MS });
    return stdout;
  } catch (cause) {
    const { stderr = '' } = cause as { readonly stderr?: string };
    throw cliError(
      'MESH_ERR_CLI_SERVICE_MANAGER',
      `systemctl ${args.join(' ')} failed: ${stderr.trim().split('\n')[0] ?? ''}`,
      {
        cause,
        hint: `Check \`journalctl ${isSystem() ? '' : '--user '}-u mesh\`.`,
      },
    );
  }
}
