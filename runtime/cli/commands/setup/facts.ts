/**
 * Inspects a server before `mesh setup` changes it: a POSIX shell script and a parser for its
 * output.
 */
import { cliError } from '../../errors.ts';
import { type Platform } from '../../release/archive.ts';
import { FIND_PACKAGES, TOOLS, type PackageManager, type Tool } from './tools.ts';

/** Ports that a mesh may need. */
const PORTS = [80, 443, 8080] as const;

/** Each release has its own directory here, and `current` links to the active one. */
export const RELEASES = '/opt/mycelium-mesh';
/** This directory is also on the PATH of non-interactive shells. */
export const COMMAND = '/usr/local/bin/mesh';

const BEGIN = '=== mesh looks';
const END = '=== mesh has looked';

/**
 * A read-only script that prints `key=value` lines, omitting what it cannot determine. The system
 * files are world-readable, but only root can see which process listens on a port.
 */
export const FACTS_SCRIPT = `
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
say() { printf '%s=%s\\n' "$1" "$2"; }
echo '${BEGIN}'
say system "$(uname -s)"
say machine "$(uname -m)"
say name "$( (. /etc/os-release && echo "$PRETTY_NAME") 2>/dev/null)"
say glibc "$(getconf GNU_LIBC_VERSION 2>/dev/null)"
say musl "$(ls /lib/ld-musl-* 2>/dev/null | head -n 1)"
say libatomic "$(ldconfig -p 2>/dev/null | grep -F libatomic.so.1 | head -n 1)"
say time "$(date +%s)"
say user "\${SUDO_USER:-$(id -un)}"
say uid "$(id -u)"
say sudo "$(command -v sudo)"
say systemd "$([ -d /run/systemd/system ] && echo yes)"
wanted=
for one in ${TOOLS.map(({ program, name }) => `${program}:${name}`).join(' ')}; do
  command -v \${one%:*} > /dev/null || { say missing \${one%:*}; [ $one = npm:npm ] || wanted="$wanted \${one#*:}"; }
done
${FIND_PACKAGES}
for one in apt-get dnf; do command -v $one > /dev/null && say manager $one; done
say tar "$(command -v tar > /dev/null && command -v gzip)"
room() { at=$1; while [ ! -d "$at" ]; do at=$(dirname "$at"); done; df -Pk "$at" | awk 'NR == 2 { print $4 }'; }
say room "$(room ${RELEASES})"
say roomAtHome "$(room "$HOME")"
say current "$(readlink ${RELEASES}/current)"
for one in ${RELEASES}/mycelium-mesh-*/bin/mesh; do [ -x "$one" ] && say release "$(basename "$(dirname "$(dirname "$one")")")"; done
say command "$(command -v mesh)"
say commandLink "$(readlink ${COMMAND})"
say package "$(dpkg-query -W -f '\${db:Status-Abbrev}\${Version}' mycelium-mesh 2>/dev/null | sed -n 's/^ii *//p')"
for one in service socket; do
  say "$one" "$(systemctl is-active mesh.$one 2>/dev/null),$(systemctl is-enabled mesh.$one 2>/dev/null)"
done
say start "$(sed -n 's/^ExecStart=//p' /etc/systemd/system/mesh.service /lib/systemd/system/mesh.service 2>/dev/null | head -n 1)"
say rule "$(sudo -n -l "$(command -v mesh || echo ${COMMAND})" 2>/dev/null)"
say pending "$(ls ${RELEASES}/.pending 2>/dev/null)"
sed 's/^/settings=/' /etc/mycelium-mesh/mesh.toml 2>/dev/null
owner() {
  ls -l /proc/[0-9]*/fd 2>/dev/null | awk -v socket="socket:[$1]" '
    /^\\/proc/ { split($0, part, "/"); pid = part[3] }
    $NF == socket && pid != 1 { print pid; exit }
  '
}
for port in ${PORTS.join(' ')}; do
  inode=$(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk -v port="$(printf ':%04X' "$port")" '$4 == "0A" && substr($2, length($2) - 4) == port { print $10; exit }')
  [ -n "$inode" ] || continue
  pid=$(owner "$inode")
  say "port$port" "$( [ -n "$pid" ] && cat "/proc/$pid/comm" || echo '?')"
done
say programs "$(cat /proc/[0-9]*/comm 2>/dev/null | sort -u | tr '\\n' ' ')"
echo '${END}'
`;

export interface ServerFacts {
  /** The output of `uname -s`, such as `Linux`. */
  readonly system: string;
  /** Null if there is no release for the architecture. */
  readonly platform: Platform | null;
  readonly architecture: string;
  /** The distribution's display name. */
  readonly name: string;
  /** The glibc version, or null for another libc. */
  readonly glibc: string | null;
  /** Node needs this library, which minimal systems lack. */
  readonly hasLibatomic: boolean;
  /** How many seconds the server's clock is ahead of the local clock. */
  readonly clockSkewS: number;
  /** The SSH login user. */
  readonly user: string;
  /**
   * How to run commands as root: directly, with passwordless sudo, with sudo and a password, or not
   * at all.
   */
  readonly root: 'is' | 'sudo' | 'password' | 'never';
  readonly hasSystemd: boolean;
  readonly hasTar: boolean;
  readonly missingTools: readonly Tool[];
  /** The missing tools for which the server's package sources are known to have no package. */
  readonly unavailableTools: readonly Tool[];
  /** Null if the server has no package manager that setup can use. */
  readonly packageManager: PackageManager | null;
  /** Free bytes for releases, and in the user's home directory. */
  readonly freeBytes: number;
  readonly homeFreeBytes: number;
  /** The directories of the installed releases, and the active one. */
  readonly releases: readonly string[];
  readonly current: string | null;
  /** The `mesh` on the PATH, and whether it belongs to one of these releases. */
  readonly command: string | null;
  readonly isCommandManaged: boolean;
  /** The version of the Debian package, if installed. */
  readonly package: string | null;
  readonly isServing: boolean;
  readonly isAtBoot: boolean;
  /** The command line of the systemd service. */
  readonly start: string;
  /** Whether this user may run `mesh` as root without a password. */
  readonly hasSudoRule: boolean;
  /** Whether an earlier setup was interrupted. */
  readonly isPending: boolean;
  /** The contents of the server configuration file, or null if it does not exist. */
  readonly settings: string | null;
  /** The program that listens on each port, or `?` if unknown. */
  readonly ports: ReadonlyMap<number, string>;
}

const PLATFORMS: Readonly<Record<string, Platform>> = {
  x86_64: 'linux-x64',
  aarch64: 'linux-arm64',
};
/** Used to guess a port's owner when the user is not root. */
const WEB_SERVERS = /^(nginx|apache2|httpd|caddy|haproxy|traefik|lighttpd|docker-proxy)$/;

/**
 * `nowS` is the local time at which the script ran. Throws MESH_ERR_CLI_HOST if the text is not the
 * script's output.
 */
export function parseFacts(text: string, host: string, nowS: number): ServerFacts {
  // A login shell may print other text before and after the script's output.
  const [, rest] = text.split(`${BEGIN}\n`);
  const sections = rest?.split(`${END}\n`);
  if (sections?.length !== 2)
    throw cliError('MESH_ERR_CLI_HOST', `${host} does not run SSH commands in a Unix shell.`, {
      hint: 'A mesh requires Linux. Choose another server, or a user with a standard shell.',
    });
  const given = new Map<string, string[]>();
  for (const line of (sections[0] ?? '').split('\n')) {
    const at = line.indexOf('=');
    const key = line.slice(0, at);
    given.set(key, [...(given.get(key) ?? []), line.slice(at + 1)]);
  }
  const first = (key: string): string => given.get(key)?.[0] ?? '';
  const kilobytes = (key: string): number => Number(first(key)) * 1_024;
  const isRoot = first('uid') === '0';
  const bySudo = first('sudo') === '' ? 'never' : 'password';
  const programs = first('programs').split(' ');
  const guess = programs.find((name) => WEB_SERVERS.test(name)) ?? '?';
  const owners = PORTS.flatMap((port): [number, string][] => {
    // Node names its main thread node-MainThread, or up to version 24 MainThread.
    const owner = first(`port${port}`).replace(/^(node-)?MainThread$/, 'node');
    return owner === '' ? [] : [[port, owner === '?' ? guess : owner]];
  });
  const [command, link] = [first('command'), first('commandLink')];
  return {
    system: first('system'),
    platform: PLATFORMS[first('machine')] ?? null,
    architecture: first('machine'),
    name: first('name') || first('system'),
    glibc: first('musl') === '' ? (/^glibc ([\d.]+)/.exec(first('glibc'))?.[1] ?? null) : null,
    hasLibatomic: first('libatomic') !== '',
    clockSkewS: Number(first('time')) - nowS,
    user: first('user'),
    root: isRoot ? (first('user') === 'root' ? 'is' : 'sudo') : bySudo,
    hasSystemd: first('systemd') === 'yes',
    hasTar: first('tar') !== '',
    missingTools: TOOLS.filter(({ program }) => given.get('missing')?.includes(program)),
    unavailableTools: TOOLS.filter(({ name }) => given.get('unavailable')?.includes(name)),
    packageManager: (['apt-get', 'dnf'] as const).find((one) => one === first('manager')) ?? null,
    freeBytes: kilobytes('room'),
    homeFreeBytes: kilobytes('roomAtHome'),
    releases: given.get('release') ?? [],
    current: first('current') || null,
    command: command || null,
    isCommandManaged: link.startsWith(`${RELEASES}/`),
    // Debian sorts 1.0.0~rc before 1.0.0.
    package: first('package').replace('~', '-') || null,
    isServing: first('service').startsWith('active'),
    isAtBoot: ['service', 'socket'].every((key) => first(key).endsWith(',enabled')),
    start: first('start'),
    hasSudoRule: first('rule') !== '',
    isPending: first('pending') !== '',
    settings: given.has('settings') ? `${given.get('settings')?.join('\n')}\n` : null,
    ports: new Map(owners),
  };
}
