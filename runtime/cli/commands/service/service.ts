import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { tryAddress } from '../../../edge/listen-address.ts';
import { checkCertificateFiles } from '../../../edge/tls/certificate-files.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { homePaths } from '../../../system/home.ts';
import { isListening } from '../../../system/socket/is-listening.ts';
import { userName } from '../../../system/user-name.ts';
import type { Invocation, Run } from '../../command.ts';
import { SYSTEM_CONFIG, SYSTEM_HOME, findHome, type Settings } from '../../config.ts';
import { cliError } from '../../errors.ts';
import { EXIT } from '../../exit-code.ts';
import { text } from '../../../library/commands/option-values.ts';
import { throwWithPort } from '../../output/port-error.ts';
import { table } from '../../../library/commands/output/table.ts';
import {
  isServiceOf,
  isSystem,
  removeUnits,
  renewUnits,
  startUnits,
  systemctl,
  type FirstStart,
} from '../../service/systemctl.ts';
import {
  SERVICE_UNIT,
  SOCKET_UNIT,
  serviceUnit,
  socketUnit,
  unitFolder,
  type ServiceSettings,
} from '../../service/units.ts';
import { flagOf, keyOf, UP_OPTIONS, checkListen } from '../../serving-options.ts';
import { invitationOf } from '../node/invitation.ts';
import { withRemembered } from '../node/remembered-options.ts';
import { run as upgrade } from './upgrade.ts';

/**
 * Options for the first start only. The server stores their effect, and repeating them would undo
 * later changes.
 */
const FIRST_START_OPTIONS = new Set(['address', 'advertise', 'name', 'join', 'lastStore']);

/**
 * Returns only the `mesh up` options that were given, so that `mesh.toml` still controls the
 * others.
 */
function explicitOptions(options: Invocation['options']): string[] {
  return UP_OPTIONS.flatMap(({ flags }) => {
    const name = flagOf(flags);
    const value = options[keyOf(name)];
    if (value === undefined || value === false) return [];
    return value === true ? [`--${name}`] : [`--${name}`, value];
  });
}

function settingsOf(invocation: Invocation, settings: Settings): ServiceSettings {
  const [node = process.execPath, script = ''] = process.argv;
  const { home, projectFile, port, edge } = settings;
  const runAs = text(invocation.options['runAs']);
  // With `--print` the user does the first start, so the units keep the first-start options.
  const persistent = Object.entries(invocation.options).filter(
    ([key]) => invocation.options['print'] === true || !FIRST_START_OPTIONS.has(key),
  );
  const same = ['--home', home, ...(projectFile ? ['--config', projectFile] : [])];
  // Keep SUDO_UID: the user who ran sudo may own the state directory, and the ownership check needs
  // to know that.
  const isSystemConfig = projectFile === SYSTEM_CONFIG;
  const inheritedNames = isSystemConfig ? /^(PATH|MESH_.*)$/ : /^(PATH|SUDO_UID|MESH_.*)$/;
  const names = Object.keys(process.env).filter(
    (name) => inheritedNames.test(name) && !/^MESH_(HOME|CONFIG)/.test(name),
  );
  const listen = [{ host: '127.0.0.1', port }, ...(edge.listen ?? [])];
  if (listen.some(({ port }) => port === 0))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'A service needs a fixed port; port 0 (any free port) is not allowed.',
    );
  return {
    command: [node, script, 'up', ...same, ...explicitOptions(Object.fromEntries(persistent))],
    reload: [node, script, 'upgrade', ...same],
    // Generate the same unit regardless of the working directory.
    folder: isSystemConfig ? '/' : process.cwd(),
    environment: Object.fromEntries(names.map((name) => [name, process.env[name] ?? ''])),
    listen,
    isSystem: isSystem(),
    ...(runAs !== undefined && { runAs }),
  };
}

/**
 * Returns the command for the first start, or null if no first-start option was given. The
 * invitation is passed on stdin, which keeps it out of the unit and the process list.
 */
async function firstStart(
  { options }: Invocation,
  { command }: ServiceSettings,
): Promise<FirstStart | null> {
  const input = await invitationOf(options);
  const firstStartOptions = Object.fromEntries(
    Object.entries(options).filter(([key]) => FIRST_START_OPTIONS.has(key)),
  );
  const words = explicitOptions({
    ...firstStartOptions,
    ...(input !== undefined && { join: '-' }),
  });
  return words.length === 0 ? null : { command: [...command, ...words], input: input ?? '' };
}

/**
 * Loads all settings. With `--run-as`, the folder may belong to that user, so root skips the
 * ownership check.
 */
async function checkedSettings(invocation: Invocation): Promise<Settings> {
  const isForOtherUser = text(invocation.options['runAs']) !== undefined;
  const before = process.env['MESH_SAFE_HOME'];
  if (isForOtherUser) process.env['MESH_SAFE_HOME'] = process.cwd();
  const settings = await invocation.settings();
  if (before === undefined) delete process.env['MESH_SAFE_HOME'];
  else process.env['MESH_SAFE_HOME'] = before;
  checkListen(settings);
  return isForOtherUser ? settings : { ...settings, home: invocation.home };
}

/** Contains a file for each user whose services start at boot; see loginctl(1). */
const LINGER = '/var/lib/systemd/linger';

/** Writes and starts the units, and removes them again if that fails. */
export const install: Run = async (given) => {
  const invocation = withRemembered(given, await findHome(given.options, 'service install'));
  const { out, options } = invocation;
  const settings = await checkedSettings(invocation);
  const { home } = settings;
  const service = settingsOf(invocation, settings);
  const units = { [SOCKET_UNIT]: socketUnit(service), [SERVICE_UNIT]: serviceUnit(service) };
  if (options['print'] === true) {
    out.data(units, (units) =>
      Object.entries(units)
        .map(([name, unit]) => `# ${name}\n${unit}`)
        .join('\n'),
    );
    return;
  }
  const folder = unitFolder(service.isSystem);
  const first = await firstStart(invocation, service);
  if (await isListening(homePaths(home).socket)) {
    // A mesh that is too old is refused here, before its units point to this version.
    await connectControl(home).info();
    const outcome = await renewUnits(folder, units, home, first);
    // The settings or the program may have changed.
    if (outcome === 'written') return upgrade(invocation);
    if (outcome === 'unknown')
      throw cliError('MESH_ERR_CLI_SERVICE_MANAGER', `A mesh is already running in ${home}.`, {
        hint: 'Stop it first, or remove its service with `mesh service uninstall`.',
      });
  } else {
    await systemctl('--version');
    // Check now: once the service is starting, an expired certificate is no longer an error.
    checkCertificateFiles(settings.edge.certificateFiles);
    // A service that fails before it serves still holds the ports.
    if (isServiceOf(folder, home)) await systemctl('stop', SOCKET_UNIT, SERVICE_UNIT);
    for (const address of service.listen) await tryAddress(address).catch(throwWithPort);
    mkdirSync(folder, { recursive: true });
    for (const [name, unit] of Object.entries(units)) writeFileSync(join(folder, name), unit);
    await startUnits(folder, first);
  }
  const info = await connectControl(home).info();
  const isAtBoot = service.isSystem || existsSync(join(LINGER, userName()));
  out.data(
    { ...info, units: Object.keys(units).map((name) => join(folder, name)) },
    () =>
      `The mesh serves at ${info.edgeUrl}, and starts ${isAtBoot ? 'at boot' : 'when you log in'}. Its units are in ${folder}.`,
  );
  if (!isAtBoot)
    out.note('To start it at boot and keep it running after you log out: loginctl enable-linger');
  if (info.home !== SYSTEM_HOME || !existsSync(SYSTEM_CONFIG))
    out.note(`To use it from other directories: export MESH_HOME=${shellWord(info.home)}`);
};

export const uninstall: Run = async ({ out }) => {
  const folder = unitFolder(isSystem());
  if (!existsSync(join(folder, SERVICE_UNIT)))
    throw cliError('MESH_ERR_CLI_SERVICE_MANAGER', 'No service is installed.', {
      hint: 'Install it with `mesh service install`.',
    });
  await removeUnits(folder);
  out.data(
    { removedFrom: folder },
    () => 'Removed the service. Its apps keep running, and `mesh up` will adopt them.',
  );
};

const PROPERTIES = ['Id', 'ActiveState', 'UnitFileState', 'MainPID', 'NRestarts'];

/** Exits with 3 if the service is not running, like `systemctl status`. */
export const status: Run = async ({ out }) => {
  const shown = await systemctl('show', '-p', PROPERTIES.join(','), SOCKET_UNIT, SERVICE_UNIT);
  const units = shown
    .trim()
    .split('\n\n')
    .map((part) => Object.fromEntries(part.split('\n').map((line) => line.split('=', 2))))
    .map(({ Id, ActiveState, UnitFileState, MainPID, NRestarts }) => ({
      unit: Id,
      state: ActiveState,
      atBoot: UnitFileState === 'enabled',
      pid: Number(MainPID) || null,
      restarts: Number(NRestarts ?? 0),
    }));
  out.data(units, (units) =>
    table(
      ['unit', 'state', 'at boot', 'pid', 'restarts'],
      units.map(({ unit = '', state = '', atBoot, pid, restarts }) => [
        unit,
        state,
        atBoot ? 'yes' : 'no',
        pid ?? '-',
        restarts,
      ]),
    ),
  );
  return units.every(({ state }) => state === 'active') ? EXIT.ok : EXIT.notFound;
};
