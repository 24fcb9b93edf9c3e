/** Plans the changes that `mesh setup` makes, based on the facts gathered from the server. */
import semver from 'semver';
import { addressText } from '../../../edge/listen-address.ts';
import { OLDEST_RELEASE, isTooOld } from '../../../system/oldest-release.ts';
import { SYSTEM_CONFIG, SYSTEM_HOME, type Settings } from '../../config.ts';
import { cliError } from '../../errors.ts';
import { byteCount, quoted } from '../../../library/commands/output/format.ts';
import type { Platform } from '../../release/archive.ts';
import { COMMAND, RELEASES, type ServerFacts } from './facts.ts';
import { changedSettings, parseSettings, type Wanted } from './settings.ts';
import {
  LIBATOMIC,
  isDefault,
  isFromDistribution,
  npmScript,
  packagesScript,
  type Tool,
} from './tools.ts';

/** The glibc version that the bundled Node requires. */
const GLIBC_MIN = '2.28';
/** Disk space for an unpacked release including Node, and for its archive. */
const RELEASE_BYTES = 300 * 1024 * 1024;
const ARCHIVE_BYTES = 100 * 1024 * 1024;
/** Disk space for the first apps. */
const STATE_BYTES = 100 * 1024 * 1024;
/**
 * Beyond this clock skew, certificates and signatures from other hosts may appear to be from the
 * future.
 */
const CLOCK_SKEW_MAX_S = 300;

export interface SetupOptions extends Wanted {
  /** The SSH destination, for messages. */
  readonly host: string;
  readonly version: string;
  readonly isReplaced: boolean;
  readonly hasService: boolean;
  /**
   * True if sudo can prompt for a password, or if no prompt is needed because this is a dry run.
   */
  readonly canPrompt: boolean;
  /** The tools to install if they are missing. Absent if the user has not chosen. */
  readonly tools?: readonly Tool[];
}

export interface SetupPlan {
  /** The changes to make. Empty if the server is up to date. */
  readonly changes: readonly (readonly [what: string, how: string])[];
  /** Warnings and manual steps for the user. */
  readonly notes: readonly string[];
  /** The platform of the release to upload, or null if no upload is needed. */
  readonly platform: Platform | null;
  /** The directory of an installed but inactive release to switch to. */
  readonly switchTo: string | null;
  /** The new contents of the server configuration, or null if it is unchanged. */
  readonly settings: string | null;
  readonly service: 'install' | 'renew' | null;
  /** Whether to allow the user to run `mesh` as root without a password. */
  readonly rule: boolean;
  /** The tools to install. */
  readonly tools: readonly Tool[];
  /** The missing tools that setup could install, if the user has not chosen any. */
  readonly offered: readonly Tool[];
  /** The configuration that the mesh will run with. */
  readonly result: Settings;
}

/** Extracts the version from the name of a release directory. */
const versionOf = (release: string): string | null =>
  /^mycelium-mesh-(.+)-[0-9a-f]{8}$/.exec(release)?.[1] ?? null;

/** Throws MESH_ERR_CLI_SETUP if the user must first fix the server or the login. */
export function planSetup(facts: ServerFacts, options: SetupOptions): SetupPlan {
  checkSystem(facts, options);
  const { host, version } = options;
  const program =
    facts.package === null ? facts.current && versionOf(facts.current) : facts.package;
  checkProgram(facts, options, program);

  const isInstalled = program === version && !options.isReplaced;
  const unpacked = facts.releases.findLast((release) => versionOf(release) === version) ?? null;
  const switchTo = isInstalled || options.isReplaced ? null : unpacked;
  const isSent = !isInstalled && switchTo === null;
  checkDiskSpace(facts, options, isSent);

  const settings = changedSettings(facts.settings, options);
  const result = parseSettings(settings);
  checkPorts(facts, options, result);

  const hasNewSettings = settings !== facts.settings;
  const runsCurrent =
    facts.package !== null || facts.start.includes(`${RELEASES}/${facts.current}/`);
  const isRunning = facts.isServing && facts.isAtBoot;
  const isOutdated = !isInstalled || hasNewSettings || !runsCurrent || facts.isPending;
  const service =
    !options.hasService || (isRunning && !isOutdated) ? null : isRunning ? 'renew' : 'install';
  const rule = facts.root === 'password' && !facts.hasSudoRule;

  const canInstall = (tool: Tool) =>
    !isFromDistribution(tool) ||
    (facts.packageManager !== null && !facts.unavailableTools.includes(tool));
  const chosen = facts.missingTools.filter(
    (tool) =>
      options.tools?.includes(tool) === true || (isDefault(tool) && options.tools?.length !== 0),
  );
  const tools = chosen.filter(canInstall);

  const changes: (readonly [string, string])[] = [];
  if (!facts.hasLibatomic) changes.push([LIBATOMIC, 'is installed; Node needs it']);
  for (const { name, purpose } of tools) changes.push([name, `is installed; it ${purpose}`]);
  if (!isInstalled) {
    const size = isSent ? 'with a bundled Node' : 'already on the server';
    const from = program === null ? '' : `, replacing ${program}`;
    changes.push([RELEASES, `mesh ${version}${from}, ${size}`]);
  }
  if (!facts.isCommandManaged && facts.package === null)
    changes.push([COMMAND, 'links to that release']);
  if (hasNewSettings) changes.push([SYSTEM_CONFIG, formatSettings(result)]);
  if (service === 'install')
    changes.push([
      'mesh.service',
      `starts the mesh now and at boot, with its state in ${SYSTEM_HOME}`,
    ]);
  if (service === 'renew')
    changes.push([
      'mesh.service',
      closesPort(facts, result)
        ? 'restarts to apply the changes; new requests fail for a few seconds, and apps keep running'
        : 'applies the changes with zero downtime',
    ]);
  if (rule)
    changes.push([
      `/etc/sudoers.d`,
      `${facts.user} may run \`mesh\` as root without a password, because later commands cannot prompt for one`,
    ]);
  if (changes.length > 0) checkRoot(facts, options);

  return {
    changes,
    notes: [
      ...setupNotes(facts, host, result),
      ...(options.tools === undefined ? facts.missingTools : chosen)
        .filter((tool) => !canInstall(tool))
        .map(({ name, purpose }) =>
          facts.packageManager === null
            ? `${host} has neither apt nor dnf, so install ${name} yourself. It ${purpose}.`
            : `${facts.name} on ${host} has no package ${name}, so install it yourself if you need it. It ${purpose}.`,
        ),
    ],
    tools,
    offered:
      options.tools === undefined
        ? facts.missingTools.filter((tool) => canInstall(tool) && !isDefault(tool))
        : [],
    platform: isSent ? facts.platform : null,
    switchTo,
    settings: hasNewSettings ? settings : null,
    service,
    rule,
    result,
  };
}

const setupError = (message: string, hint: string): Error =>
  cliError('MESH_ERR_CLI_SETUP', message, { hint });

const addressesOf = ({ port, edge }: Settings): readonly string[] =>
  [{ host: '127.0.0.1', port }, ...(edge.listen ?? [])].map(addressText);

/**
 * Listening sockets are handed over to the next runtime, so closing a port requires a full restart.
 */
function closesPort({ settings }: ServerFacts, result: Settings): boolean {
  const after = addressesOf(result);
  return (
    settings !== null && !addressesOf(parseSettings(settings)).every((one) => after.includes(one))
  );
}

function checkSystem(facts: ServerFacts, { host, hasService }: SetupOptions): void {
  const { system, platform, architecture, name, glibc, hasSystemd, hasTar } = facts;
  if (system !== 'Linux')
    throw setupError(`${host} runs ${name}, but a mesh requires Linux.`, 'Choose another server.');
  if (platform === null)
    throw setupError(
      `${host} has the unsupported architecture ${architecture}. Releases are available for x86_64 and aarch64.`,
      'Choose another server.',
    );
  if (glibc === null || semver.lt(`${glibc}.0`, `${GLIBC_MIN}.0`))
    throw setupError(
      `${host} runs ${name} with ${glibc === null ? 'a C library other than glibc, such as musl' : `glibc ${glibc}`}, but Node needs glibc ${GLIBC_MIN} or newer.`,
      'Choose a server with Debian 10, Ubuntu 20.04, RHEL 8 or newer.',
    );
  if (!facts.hasLibatomic && facts.packageManager === null)
    throw setupError(
      `${host} is missing the library libatomic, which Node needs.`,
      "Install it with the server's package manager.",
    );
  if (!hasTar) throw setupError(`${host} is missing tar or gzip.`, 'Install both on the server.');
  if (!hasSystemd && hasService)
    throw setupError(
      `systemd is not running on ${host}, so the mesh cannot be started at boot.`,
      'Add --without-service. Setup then prints the command that you need to run on the server.',
    );
}

function checkProgram(facts: ServerFacts, options: SetupOptions, program: string | null): void {
  const { host, version } = options;
  if (program !== null && semver.valid(program) !== null && semver.gt(program, version))
    throw setupError(
      `${host} has mesh ${program}, which is newer than the local version, ${version}.`,
      'Upgrade your local `mesh`, then try again.',
    );
  if (program !== null && isTooOld(program) && facts.isServing && facts.package === null)
    throw setupError(
      `${host} runs mesh ${program}, but this version can only replace ${OLDEST_RELEASE} or newer without downtime.`,
      `Run the \`mesh setup\` of ${OLDEST_RELEASE} first. Or stop the mesh on the server, and try again: systemctl stop mesh.socket mesh.service`,
    );
  if (facts.package !== null && facts.package !== version)
    throw setupError(
      `${host} has mesh ${facts.package} from a Debian package, but the local version is ${version}.`,
      'Upgrade it on the server with apt, which also upgrades the running mesh.',
    );
  if (
    facts.start !== '' &&
    !facts.start.includes(`"--home" "${SYSTEM_HOME}"`) &&
    facts.settings === null
  )
    throw setupError(
      `${host} already runs a mesh as a service, with its state in ${/"--home" "([^"]*)"/.exec(facts.start)?.[1] ?? 'another directory'}.`,
      'To use that mesh, set MESH_HOME on the server. Otherwise, remove the service first: mesh service uninstall',
    );
  if (facts.package === null && facts.command !== null && !facts.isCommandManaged)
    throw setupError(
      `${host} already has another \`mesh\` program at ${facts.command}.`,
      'Remove it first, for example with `npm uninstall -g mycelium-mesh`. This does not delete the state of its mesh.',
    );
}

function checkDiskSpace(facts: ServerFacts, { host }: SetupOptions, isSent: boolean): void {
  const { freeBytes, homeFreeBytes } = facts;
  const needed = STATE_BYTES + (isSent ? RELEASE_BYTES : 0);
  const [free, where, least] =
    freeBytes < needed
      ? [freeBytes, RELEASES, needed]
      : [homeFreeBytes, 'the home directory', ARCHIVE_BYTES];
  if (free >= least || (!isSent && freeBytes >= needed)) return;
  throw setupError(
    `${host} has ${byteCount(free)} free for ${where}, but setup needs ${byteCount(least)}.`,
    'Free up space on the server, for example with `apt-get clean`, or use a larger disk.',
  );
}

/**
 * Checks that the required ports are free. If the mesh service is running, systemd already holds
 * them for it.
 */
function checkPorts(
  facts: ServerFacts,
  { host, isBehindProxy }: SetupOptions,
  result: Settings,
): void {
  if (facts.isServing) return;
  const wanted = [...(result.edge.listen ?? []).map(({ port }) => port), result.port];
  const taken = wanted.find((port) => facts.ports.has(port));
  if (taken === undefined) return;
  const owner = facts.ports.get(taken) ?? '?';
  const ownerName = owner === '?' ? 'another program' : owner;
  if (taken === result.port)
    throw setupError(
      `${ownerName} is using port ${taken} on ${host}, which the mesh needs for local requests.`,
      `Stop ${ownerName} on the server${owner === 'node' ? ' (it may be a mesh with another state directory)' : ''}, or choose another port with --port.`,
    );
  throw setupError(
    `${ownerName} is using port ${taken} on ${host}.`,
    isBehindProxy
      ? `Stop ${ownerName} on the server.`
      : `To keep ${ownerName} and have it forward requests to the mesh, add --behind-proxy. Otherwise, stop it: systemctl disable --now ${owner === '?' ? 'NAME' : owner}`,
  );
}

function checkRoot({ root, user }: ServerFacts, { host, canPrompt }: SetupOptions): void {
  if (root === 'never')
    throw setupError(
      `${user} is not root on ${host}, and sudo is not installed.`,
      'Log in as root, or install sudo on the server.',
    );
  if (root === 'password' && !canPrompt)
    throw setupError(
      `sudo on ${host} requires a password for ${user}, but there is no terminal to prompt for it.`,
      `Run this once in a terminal, log in as root, or add this rule to /etc/sudoers.d: ${user} ALL=(ALL) NOPASSWD: ALL`,
    );
}

function formatSettings({ edge, port }: Settings): string {
  const addresses = (edge.listen ?? []).map((one) =>
    one.host === '::' ? `:${one.port}` : addressText(one),
  );
  if (addresses.length === 0) return `listens only on 127.0.0.1:${port}`;
  const https = edge.acme === undefined ? '' : `, certificates for ${edge.acme.email}`;
  return `listens on ${addresses.join(' and ')}${https}`;
}

function setupNotes({ clockSkewS }: ServerFacts, host: string, { edge }: Settings): string[] {
  const notes: string[] = [];
  const minutes = Math.round(Math.abs(clockSkewS) / 60);
  if (Math.abs(clockSkewS) > CLOCK_SKEW_MAX_S)
    notes.push(
      `The clock on ${host} differs from the local clock by ${minutes} minutes. A wrong clock breaks certificates. To fix it, run: timedatectl set-ntp true`,
    );
  if (edge.listen !== undefined && edge.acme === undefined && edge.certificateFiles === undefined)
    notes.push('HTTPS is off. To get certificates, add: --email YOU@EXAMPLE.COM');
  return notes;
}

export interface Sent {
  /** The archive's absolute path on the server. */
  readonly file: string;
  readonly sha256: string;
  /** The name of the release directory. */
  readonly release: string;
}

/**
 * Runs `mesh` with a clean environment. Otherwise the login user's environment would end up in the
 * unit file.
 */
const MESH = `env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 mesh`;

const UNPACK_SCRIPT = `
unpack() { # file, its SHA-256, release
  [ -d "$at/$3" ] && return
  echo "$2  $1" | sha256sum --check --quiet --strict
  rm -rf "$at/.new"
  mkdir "$at/.new"
  tar -xzf "$1" -C "$at/.new" --strip-components=1 --no-same-owner
  "$at/.new/bin/mesh" --version > /dev/null
  mv -T "$at/.new" "$at/$3"
}
`;

/** Removes all but the two newest releases, except those that a process is still running from. */
const PRUNE_SCRIPT = `
for old in $(ls -dt "$at"/mycelium-mesh-*/ | tail -n +3); do
  old=\${old%/}
  [ "$(readlink "$at/current")" = "\${old##*/}" ] && continue
  ls -l /proc/[0-9]*/exe 2>/dev/null | grep -qF " $old/" || rm -rf "$old"
done
`;

/**
 * Builds the script that applies a plan on the server, as root. Each step is idempotent and ends
 * with an atomic rename.
 */
export function applyScript(
  plan: SetupPlan,
  facts: ServerFacts,
  {
    sent,
    npm,
    isQuiet,
  }: { readonly sent: Sent | null; readonly npm: string | null; readonly isQuiet: boolean },
): string {
  const { user, packageManager } = facts;
  const echo = (text: string): string => (isQuiet ? ':' : `echo ${quoted(text)} >&2`);
  const tools = plan.tools.filter(isFromDistribution).map(({ name }) => name);
  const packages = facts.hasLibatomic ? tools : [LIBATOMIC, ...tools];
  const release = sent?.release ?? plan.switchTo;
  const steps = [
    // Take a lock, because the script of an interrupted setup may still be running.
    `set -eu\numask 022\ncd /\nat=${RELEASES}\nmkdir -p "$at"\nexec 9> "$at/.lock"\nflock -w 300 9\n: > "$at/.pending"`,
    `link() { ln -sfn "$1" "$2.new"; mv -fT "$2.new" "$2"; }`,
    `put() { mkdir -p "\${1%/*}"; cat > "$1.new"; mv -f "$1.new" "$1"; }`,
  ];
  if (packageManager !== null && packages.length > 0)
    steps.push(
      echo(`Installing ${packages.join(', ')} with ${packageManager}.`),
      packagesScript(packageManager, packages),
    );
  if (npm !== null) steps.push(echo('Installing npm.'), npmScript(npm));
  if (sent !== null)
    steps.push(
      echo('Unpacking the release.'),
      UNPACK_SCRIPT,
      `unpack ${quoted(sent.file)} ${sent.sha256} ${sent.release}`,
    );
  if (release !== null)
    steps.push(
      `link ${release} "$at/current"`,
      `mkdir -p /usr/local/bin`,
      `link ${RELEASES}/current/bin/mesh ${COMMAND}`,
    );
  if (plan.settings !== null)
    steps.push(`put ${SYSTEM_CONFIG} << 'END OF SETTINGS'\n${plan.settings}END OF SETTINGS`);
  if (plan.rule) {
    const line = `${user} ALL=(root) NOPASSWD: ${facts.package === null ? COMMAND : '/usr/bin/mesh'}`;
    // sudo ignores files in sudoers.d whose names contain a dot.
    const file = `/etc/sudoers.d/mycelium-mesh-${user.replaceAll(/[^\w-]/g, '_')}`;
    steps.push(
      `echo ${quoted(line)} > "$at/.rule"\nchmod 440 "$at/.rule"\nvisudo -c -q -f "$at/.rule"\nmv -f "$at/.rule" ${quoted(file)}`,
    );
  }
  if (plan.service !== null)
    steps.push(
      echo(plan.service === 'install' ? 'Starting the mesh.' : 'Updating the running mesh.'),
      `${MESH} service install --config ${SYSTEM_CONFIG} > /dev/null`,
    );
  if (release !== null) steps.push(PRUNE_SCRIPT);
  steps.push('rm -f "$at/.pending" "$0"');
  if (sent !== null) steps.push(`rm -f ${quoted(sent.file)}`);
  return `${steps.join('\n')}\n`;
}
