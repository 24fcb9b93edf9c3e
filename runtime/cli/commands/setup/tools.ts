/** The programs that `mesh setup` installs on a server, or offers to. */
import { cliError } from '../../errors.ts';
import { quoted } from '../../../library/commands/output/format.ts';

/** `name` is the package name for apt and, except for iproute2, for dnf. `program` shows whether it is installed. */
export const TOOLS = [
  { name: 'bubblewrap', program: 'bwrap', purpose: 'runs each app in a sandbox' },
  { name: 'git', program: 'git', purpose: 'lets you deploy with `git push`' },
  { name: 'npm', program: 'npm', purpose: 'builds Node apps on the server and runs `npm start`' },
  { name: 'runc', program: 'runc', purpose: 'runs container images' },
  { name: 'skopeo', program: 'skopeo', purpose: 'fetches container images' },
  { name: 'umoci', program: 'umoci', purpose: 'unpacks container images' },
  {
    name: 'passt',
    program: 'pasta',
    purpose: 'gives container images and apps with a fixed or public port their own network',
  },
  { name: 'iproute2', program: 'ip', purpose: 'routes connections to container images' },
  { name: 'iptables', program: 'iptables', purpose: "gives an image's links their own addresses" },
] as const;

export type Tool = (typeof TOOLS)[number];
export type PackageManager = 'apt-get' | 'dnf';

/**
 * npm comes from the registry, because a distribution's package brings an older Node, which apps
 * would then use instead of the mesh's own. Version 10 also runs on the Node 18 of Debian 12.
 */
export const PINNED_NPM = {
  name: 'npm@10.9.4',
  integrity:
    'sha512-OnUG836FwboQIbqtefDNlyR0gTHzIfwRfE3DuiNewBvnMnWEpB0VEXwBlFVgqpNzIgYo/MHh3d2Hel/pszapAA==',
} as const;

export const isFromDistribution = ({ name }: Tool): boolean => name !== 'npm';

/** Apps are not isolated without these, so only `--install none` leaves them out. */
export const isDefault = ({ name }: Tool): boolean => name === 'bubblewrap' || name === 'passt';

/** Parses the value of `--install`. Throws MESH_ERR_CLI_USAGE. */
export function parseTools(value: string): readonly Tool[] {
  if (value === 'all') return TOOLS;
  if (value === 'none') return [];
  const names = value.split(',');
  const unknown = names.find((name) => !TOOLS.some((tool) => tool.name === name));
  if (unknown === undefined) return TOOLS.filter(({ name }) => names.includes(name));
  throw cliError('MESH_ERR_CLI_USAGE', `--install does not accept "${unknown}".`, {
    hint: `Pass all, none, or a comma-separated list of: ${TOOLS.map(({ name }) => name).join(', ')}.`,
  });
}

/** Enough to download a distribution's package lists. */
const LISTS_TIMEOUT_S = 60;

/**
 * Shell code that reports each package in $wanted that the server's sources lack. It reports nothing
 * if the sources cannot be read. A new server's lists are often incomplete, so a package that is not
 * in them is looked up again in a temporary copy of the current lists.
 */
export const FIND_PACKAGES = `
lacking() {
  found=$(apt-cache "$@" madison $wanted 2> /dev/null) || return
  for one in $wanted; do echo "$found" | grep -q "^ *$one |" || echo $one; done
}
if [ -z "$wanted" ]; then :
elif command -v apt-get > /dev/null; then
  wanted=$(lacking)
  if [ -n "$wanted" ] && lists=$(mktemp -d); then
    set -- -o Dir::State::Lists="$lists" -o Dir::Cache="$lists"
    chmod 755 "$lists"; mkdir "$lists/partial"
    timeout ${LISTS_TIMEOUT_S} apt-get -qq "$@" -o APT::Update::Error-Mode=any -o Acquire::Retries=0 -o Acquire::Languages=none update > /dev/null 2>&1 &&
      for one in $(lacking "$@"); do say unavailable $one; done
    rm -rf "$lists"
  fi
elif found=$(timeout ${LISTS_TIMEOUT_S} dnf -q repoquery --qf '%{name}\\n' $wanted 2> /dev/null); then
  for one in $wanted; do echo "$found iproute2" | grep -qw $one || say unavailable $one; done
fi < /dev/null`;

/** The apt package with a library that Node needs. */
export const LIBATOMIC = 'libatomic1';
const DNF_NAMES: Readonly<Record<string, string>> = {
  iproute2: 'iproute',
  [LIBATOMIC]: 'libatomic',
};

/** A new server often runs unattended upgrades, which hold the lock of dpkg for minutes. */
const APT = 'DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300';

/**
 * Returns the shell code that installs packages of the distribution. It never fails, because a
 * package that the distribution lacks must not keep setup from installing the rest.
 */
export function packagesScript(manager: PackageManager, packages: readonly string[]): string {
  const names = packages
    .map((name) => (manager === 'dnf' ? (DNF_NAMES[name] ?? name) : name))
    .join(' ');
  const install =
    manager === 'dnf' ? 'dnf install -q -y' : `${APT} install -y --no-install-recommends`;
  return `{
${manager === 'dnf' ? '' : `${APT} update || true`}
${install} ${names} 2> /dev/null || for one in ${names}; do ${install} "$one" || true; done
} < /dev/null > /dev/null 9>&-`;
}

/** Returns the shell code that unpacks npm into "$at/npm" and links its commands. */
export const npmScript = (tarball: string): string => `
rm -rf "$at/.npm" "$at/npm"
mkdir -p "$at/.npm" /usr/local/bin
tar -xzf ${quoted(tarball)} -C "$at/.npm" --strip-components=1 --no-same-owner
mv -T "$at/.npm" "$at/npm"
link "$at/npm/bin/npx-cli.js" /usr/local/bin/npx
link "$at/npm/bin/npm-cli.js" /usr/local/bin/npm
rm -f ${quoted(tarball)}`;
