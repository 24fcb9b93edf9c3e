/** Generates the systemd units of a mesh: systemd.service(5), systemd.socket(5). */
import { basename, join } from 'node:path';
import { homedir } from 'node:os';
import { addressText, type ListenAddress } from '../../edge/listen-address.ts';
import { SERVICE_RUNTIME } from '../../system/home.ts';

export interface ServiceSettings {
  /** Node, the `mesh` script, and the arguments of `mesh up`. */
  readonly command: readonly string[];
  readonly reload: readonly string[];
  readonly folder: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly listen: readonly ListenAddress[];
  /** True for a system service, false for a user service. */
  readonly isSystem: boolean;
  /** Defaults to root, or to the user who installs the service. */
  readonly runAs?: string;
}

/**
 * Used only with `runAs`. That user owns the slice, and divides it between the service and its
 * apps.
 */
const SLICE = 'mesh.slice';
const SLICE_FILES = ['', '/cgroup.procs', '/cgroup.subtree_control'].map(
  (file) => `/sys/fs/cgroup/${SLICE}${file}`,
);
export const SOCKET_UNIT = 'mesh.socket';
export const SERVICE_UNIT = 'mesh.service';

/** Returns the folder for system or user units. */
export const unitFolder = (isSystem: boolean): string =>
  isSystem
    ? '/etc/systemd/system'
    : join(process.env['XDG_CONFIG_HOME'] ?? join(homedir(), '.config'), 'systemd/user');

/** Quotes arbitrary text as a single word in a unit file. */
const quoteWord = (text: string): string =>
  `"${text
    .replaceAll(/["\\]/g, String.raw`\$&`)
    .replaceAll('\n', String.raw`\n`)
    .replaceAll('\r', String.raw`\r`)
    .replaceAll('%', '%%')
    .replaceAll('$', '$$$$')}"`;
const quoteAssignment = (text: string): string => quoteWord(text).replaceAll('$$', '$');

/**
 * Returns the service unit with its program replaced, or null if the unit is for another state
 * directory.
 */
export const withProgram = (
  unit: string,
  home: string,
  program: readonly string[],
): string | null =>
  unit.includes(`"--home" ${quoteWord(home)}`)
    ? unit.replaceAll(
        /^(Exec(?:Start|Reload)=)"(?:[^"\\]|\\.)*" "(?:[^"\\]|\\.)*"/gm,
        (_, key: string) => key + program.map(quoteWord).join(' '),
      )
    : null;

/** A drop-in that starts the service with another command, whose stdin is the file `input`. */
export const startDropIn = (command: readonly string[], input: string): string =>
  `[Service]
ExecStart=
ExecStart=${command.map(quoteWord).join(' ')}
StandardInput=file:${input.replaceAll('%', '%%')}
`;

/**
 * Returns the options and variables that a service passes to its mesh, without the program. A
 * successor inherits these from its predecessor, so changing them requires a restart.
 */
export const meshArgumentsOf = (unit: string): string =>
  (unit.match(/(?<=^ExecStart=.*) "up".*$|^Environment="MESH_.*$/gm) ?? []).toSorted().join('\n');

/** `::` also accepts IPv4 connections. */
const listenStreamOf = (address: ListenAddress): string =>
  address.host === '::' ? String(address.port) : addressText(address);

export const socketUnit = ({ listen }: ServiceSettings): string =>
  `[Unit]
Description=Ports of Mycelium Mesh

[Socket]
${listen.map((address) => `ListenStream=${listenStreamOf(address)}`).join('\n')}
BindIPv6Only=both
# At boot this comes before the network.
FreeBind=yes
Backlog=4096

[Install]
WantedBy=sockets.target
`;

/**
 * The chown runs as root, although the service does not. On a server without these cgroup files,
 * apps run without limits. The runtime directory holds the secret files of apps, which outlive a
 * restart of the service.
 */
const ownSlice = (user: string): string =>
  `User=${user}\nSlice=${SLICE}\nExecStartPre=-+/bin/chown ${user} ${SLICE_FILES.join(' ')}\n` +
  `RuntimeDirectory=${basename(SERVICE_RUNTIME)}\nRuntimeDirectoryMode=0700\nRuntimeDirectoryPreserve=yes\n`;

export function serviceUnit(settings: ServiceSettings): string {
  const { command, reload, folder, environment, isSystem, runAs } = settings;
  const variables = Object.entries(environment).map(
    ([name, value]) => `Environment=${quoteAssignment(`${name}=${value}`)}`,
  );
  return `[Unit]
Description=Mycelium Mesh
# Starting the service also starts the socket.
Requires=${SOCKET_UNIT}
After=${SOCKET_UNIT}
${isSystem ? 'Wants=network-online.target\nAfter=network-online.target\n' : ''}# Keep restarting, even after many failed starts.
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=all
# Otherwise each start makes the sockets blocking, even for a runtime that still uses them.
NonBlocking=yes
ExecStart=${command.map(quoteWord).join(' ')}
# Starts a new runtime while the old one keeps serving.
ExecReload=${reload.map(quoteWord).join(' ')}
WorkingDirectory=${folder.replaceAll('%', '%%')}
${variables.join('\n')}
${runAs === undefined ? '' : ownSlice(runAs)}Restart=always
# Every site is down until the runtime is back.
RestartSec=100ms
TimeoutStartSec=300
# Apps keep running while the runtime restarts, and an app that runs out of memory stops alone.
KillMode=process
OOMPolicy=continue
Delegate=yes
TasksMax=infinity
SyslogIdentifier=mesh

[Install]
WantedBy=${isSystem ? 'multi-user.target' : 'default.target'}
`;
}
