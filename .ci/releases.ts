// Builds the release files in dist-releases/ from dist/: `node .ci/releases.ts [OUT [DIST [PLATFORM]]]`.
//
//   mycelium-mesh-VERSION.tgz                   for npm, pnpm and yarn
//   mycelium-mesh-VERSION-linux-x64.tar.gz      includes Node; unpack it anywhere and run bin/mesh
//   mycelium-mesh_VERSION_amd64.deb             the same as a Debian package
//   FILE.contents                               the packages and files in each archive
//   SHA256SUMS                                  checksums of all the files above
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  createReadStream,
  mkdirSync,
  mkdtempDisposableSync,
  readFileSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { Readable, pipeline } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createGunzip, gzipSync } from 'node:zlib';
import { extract } from 'tar-stream';
import { codeOf } from '../machines/kernel/coded-error.ts';
import { nodeFor, releaseFiles, tarOf, writeRelease } from '../runtime/cli/release/archive.ts';
import type { ReleaseFile } from '../runtime/cli/release/archive.ts';
import { serviceUnit, socketUnit } from '../runtime/cli/service/units.ts';
import { OLDEST_RELEASE } from '../runtime/system/oldest-release.ts';
import { LICENCES, PACKAGE_LIST, bundleRelease } from './bundle.ts';
import { ROOT, readManifest } from './manifest.ts';

const [, , out = join(ROOT, 'dist-releases'), dist = join(ROOT, 'dist'), only] = process.argv;
const { version } = readManifest(dist);

/** Each platform with its Debian architecture. */
const PLATFORMS = [
  ['linux-x64', 'amd64'],
  ['linux-arm64', 'arm64'],
] as const;
const FOLDER = 'usr/lib/mycelium-mesh';
const PROGRAM = [`/${FOLDER}/bin/node`, `/${FOLDER}/lib/runtime/cli/main.js`];
const SETTINGS = '/etc/mycelium-mesh/mesh.toml';
const HOME = '/var/lib/mesh';

const DEBIAN_VERSION = version.replace('-', '~');
/** Debian requires an address. Whoever publishes the package sets their own in `DEBEMAIL`. */
const MAINTAINER = `Mycelium Mesh <${process.env['DEBEMAIL'] ?? 'maintainer@mycelium-mesh.invalid'}>`;
const committed = spawnSync('git', ['log', '-1', '--format=%cI'], { cwd: ROOT, encoding: 'utf8' });
/** The date of the commit, which makes the Debian package reproducible. */
const DATE = committed.status === 0 ? new Date(committed.stdout.trim()) : new Date();

const log = (text: string) => process.stderr.write(`releases: ${text}\n`);

/**
 * The same units that `mesh service install --config /etc/mycelium-mesh/mesh.toml` writes. Units in
 * /etc take precedence over these.
 */
const SERVICE = {
  command: [...PROGRAM, 'up', '--home', HOME, '--config', SETTINGS],
  reload: [...PROGRAM, 'upgrade', '--home', HOME, '--config', SETTINGS],
  folder: '/',
  environment: { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' },
  listen: [{ host: '127.0.0.1', port: 8080 }],
  isSystem: true,
};

const SETTINGS_TEXT = `# Server configuration. \`mesh service install --config ${SETTINGS}\` starts the mesh with this file.
# \`mesh up --help\` lists the settings.
#
# To serve your apps' domains over HTTPS with Let's Encrypt certificates:
# listen = [":80", ":443"]
# acme_email = "me@example.com"
`;

const DOCS = 'usr/share/doc/mycelium-mesh';
const CHANGELOG = `mycelium-mesh (${DEBIAN_VERSION}) stable; urgency=medium

  * See NEWS.gz for the changes in each version.

 -- ${MAINTAINER}  ${DATE.toUTCString().replace('GMT', '+0000')}
`;
const COPYRIGHT = `${readFileSync(join(ROOT, 'LICENSE'), 'utf8')}
This package includes other software. Its licences are below /${FOLDER}:
bin/node.LICENSE, lib/${LICENCES} and lib/node_modules.
`;
const LINTIAN_OVERRIDES = `# This is the official Node binary, unchanged so that its checksum can be verified.
mycelium-mesh: embedded-library * [${FOLDER}/bin/node]
mycelium-mesh: unstripped-binary-or-object [${FOLDER}/bin/node]
mycelium-mesh: hardening-no-pie [${FOLDER}/bin/node]
`;

const COMPLETIONS = {
  bash: 'usr/share/bash-completion/completions/mesh',
  zsh: 'usr/share/zsh/vendor-completions/_mesh',
  fish: 'usr/share/fish/vendor_completions.d/mesh.fish',
};

function completionFor(shell: string): Buffer {
  const args = [join(dist, 'runtime', 'cli', 'main.js'), 'completion', shell];
  const { status, stdout, stderr } = spawnSync(process.execPath, args);
  if (status !== 0) throw new Error(`mesh completion ${shell} failed: ${String(stderr)}`);
  return stdout;
}

const HAS_SYSTEMD = '[ -d /run/systemd/system ]';
/** The dpkg maintainer scripts. They never start the service unasked and never delete user data. */
const SCRIPTS = {
  // Refuse before dpkg replaces the files of a running mesh that this version cannot take over from.
  preinst: `if [ "$1" = upgrade ] && dpkg --compare-versions "$2" lt ${OLDEST_RELEASE} && ${HAS_SYSTEMD} &&
  systemctl --quiet is-active mesh.service; then
  echo "The running mesh has version $2, but this version can only replace ${OLDEST_RELEASE} or newer without downtime." >&2
  echo "Upgrade to ${OLDEST_RELEASE} first. Or stop the mesh with 'systemctl stop mesh.socket mesh.service', install this version, and start both again." >&2
  exit 1
fi
`,
  postinst: `if ${HAS_SYSTEMD}; then
  systemctl daemon-reload
  # Upgrade the running mesh with zero downtime.
  if [ "$1" = configure ] && systemctl --quiet is-active mesh.service; then
    systemctl reload mesh.service || echo "The reload failed, so the previous version is still running. For the cause: journalctl -u mesh. To retry: systemctl reload mesh" >&2
  fi
fi
if [ "$1" = configure ] && [ -z "$2" ]; then
  echo "To start the mesh now and at boot: systemctl enable --now mesh.socket mesh.service"
fi
`,
  // Apps outlive the service so that it can be upgraded, but they must stop when the package is
  // removed. A foreground mesh adopts them and shuts them down gracefully when it is stopped.
  prerm: `if [ "$1" = remove ] && ${HAS_SYSTEMD}; then
  running=$(systemctl is-active mesh.service || true)
  systemctl --quiet disable --now mesh.socket mesh.service || true
  if [ "$running" = active ]; then
    mesh up --home ${HOME} --config ${SETTINGS} > /dev/null 2>&1 &
    for _ in $(seq 60); do
      if mesh --home ${HOME} status > /dev/null 2>&1; then break; fi
      sleep 1
    done
    kill $! || true
    wait $! || true
  fi
fi
`,
  postrm: `if ${HAS_SYSTEMD}; then systemctl daemon-reload; fi
case "$1" in
  remove)
    if [ -e ${HOME} ]; then
      echo "Apps and their data were kept in ${HOME} and /var/lib/mycelium-mesh. Delete both if you no longer need them."
    fi
    ;;
  purge)
    # Remove the units that \`mesh service install\` wrote for this package.
    units=/etc/systemd/system
    if grep -qs /${FOLDER}/ $units/mesh.service; then rm -f $units/mesh.service $units/mesh.socket; fi
    ;;
esac
`,
};

const text = (path: string, content: string | Buffer, isProgram = false): ReleaseFile => ({
  path,
  from: Buffer.from(content),
  isProgram,
});

function debianFiles(files: readonly ReleaseFile[]): ReleaseFile[] {
  const pages = readdirSync(join(ROOT, 'docs'), { recursive: true, withFileTypes: true });
  const docs = pages
    .filter((page) => page.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .map((from) => ({ path: `${DOCS}/${relative(ROOT, from)}`, from }));
  return [
    ...files.map((file) => ({ ...file, path: `${FOLDER}/${file.path}` })),
    text('usr/bin/mesh', `#!/bin/sh\nexec ${PROGRAM.join(' -- ')} "$@"\n`, true),
    text('usr/lib/systemd/system/mesh.socket', socketUnit(SERVICE)),
    text('usr/lib/systemd/system/mesh.service', serviceUnit(SERVICE)),
    text(SETTINGS.slice(1), SETTINGS_TEXT),
    ...docs,
    text(`${DOCS}/copyright`, COPYRIGHT),
    text(`${DOCS}/changelog.gz`, gzipSync(CHANGELOG, { level: 9 })),
    text(`${DOCS}/NEWS.gz`, gzipSync(readFileSync(join(ROOT, 'CHANGELOG.md')), { level: 9 })),
    text('usr/share/lintian/overrides/mycelium-mesh', LINTIAN_OVERRIDES),
    ...Object.entries(COMPLETIONS).map(([shell, path]) => text(path, completionFor(shell))),
  ].map((file) => ({ ...file, path: `./${file.path}` }));
}

/** One member of an ar(5) archive, the container format of a Debian package. See deb(5). */
const member = (name: string, data: Buffer): Buffer[] => {
  const head = [name.padEnd(16), '0'.padEnd(12), '0'.padEnd(6), '0'.padEnd(6), '100644'.padEnd(8)];
  const size = String(data.length).padEnd(10);
  return [Buffer.from(`${head.join('')}${size}\`\n`), data, Buffer.alloc(data.length % 2, '\n')];
};

const sha256 = (data: Buffer): string => createHash('sha256').update(data).digest('hex');
const PACKAGE = /(?:^|\/)node_modules\/(?:@[^/]+\/)?[^/]+\/package\.json$/;

/**
 * Lists the packages and files by reading the shipped archive. Run `sha256sum -c` on the list in
 * the directory where the archive was unpacked. It skips the lines that start with `#`.
 */
async function writeContents(
  name: string,
  tarball: Readable = createReadStream(join(out, name)),
): Promise<void> {
  const packages = new Set<string>();
  const sums: string[] = [];
  // An error in any stage of the pipeline also stops the loop.
  for await (const entry of pipeline(
    tarball,
    createGunzip({ chunkSize: 2 ** 20 }),
    extract(),
    () => {},
  )) {
    const [{ name: path, type }, data] = [entry.header, await buffer(entry)];
    if (type === 'file') sums.push(`${sha256(data)}  ${path}\n`);
    if (path.endsWith(`/${PACKAGE_LIST}`))
      for (const line of data.toString().trim().split('\n')) packages.add(`# ${line}\n`);
    if (!PACKAGE.test(path)) continue;
    const about = JSON.parse(data.toString()) as {
      name: string;
      version: string;
      license?: string;
    };
    packages.add(`# ${about.name} ${about.version} ${about.license ?? 'see its files'}\n`);
  }
  writeFileSync(join(out, `${name}.contents`), [...[...packages].toSorted(), ...sums].join(''));
}

async function writeDebian(architecture: string, files: readonly ReleaseFile[]): Promise<void> {
  const contents = files.map(
    ({ path, from }) =>
      [path.slice(2), typeof from === 'string' ? readFileSync(from) : from] as const,
  );
  const bytes = contents.reduce((sum, [, data]) => sum + data.length, 0);
  const control = `Package: mycelium-mesh
Version: ${DEBIAN_VERSION}
Architecture: ${architecture}
Maintainer: ${MAINTAINER}
Installed-Size: ${Math.ceil(bytes / 1024)}
Depends: libatomic1, libc6 (>= 2.28), libstdc++6 (>= 7)
Recommends: bubblewrap, passt
Suggests: iptables, restic
Section: admin
Priority: optional
Description: actor runtime and app platform for your own servers
 Mycelium Mesh runs XState machines under OTP-style supervisors. The platform
 built on it deploys signed apps, updates them without downtime, and serves
 them over HTTPS. Node is included.
`;
  const sums = contents.map(
    ([path, data]) => `${createHash('md5').update(data).digest('hex')}  ${path}\n`,
  );
  const packed = async (all: readonly ReleaseFile[]) =>
    gzipSync(await buffer(tarOf(all, DATE)), { level: 6 });
  const scripts = Object.entries(SCRIPTS).map(([name, lines]) =>
    text(`./${name}`, `#!/bin/sh\nset -e\n${lines}`, true),
  );
  const parts = [
    text('./control', control),
    text('./conffiles', `${SETTINGS}\n`),
    text('./md5sums', sums.join('')),
    ...scripts,
  ];
  const name = `mycelium-mesh_${DEBIAN_VERSION}_${architecture}.deb`;
  const data = await packed(files);
  writeFileSync(
    join(out, name),
    Buffer.concat([
      Buffer.from('!<arch>\n'),
      ...member('debian-binary', Buffer.from('2.0\n')),
      ...member('control.tar.gz', await packed(parts)),
      ...member('data.tar.gz', data),
    ]),
  );
  await writeContents(name, Readable.from([data]));
}

mkdirSync(out, { recursive: true });
const ours = () => readdirSync(out).filter((name) => name.startsWith('mycelium-mesh'));
for (const name of ours()) rmSync(join(out, name));
const pack = ['pack', dist, '--pack-destination', out, '--silent', '--offline'];
const { status } = spawnSync('npm', pack, { stdio: ['ignore', 'ignore', 2] });
if (status !== 0) throw new Error('`npm pack` failed; see above.');
await writeContents(`mycelium-mesh-${version}.tgz`);
using staging = mkdtempDisposableSync(join(tmpdir(), 'mesh-release-'));
const bundled = await bundleRelease(dist, staging.path);
for (const [platform, architecture] of PLATFORMS) {
  if (only !== undefined && only !== platform) continue;
  try {
    const archive = `mycelium-mesh-${version}-${platform}.tar.gz`;
    await writeRelease({ platform, to: join(out, archive), root: bundled });
    await writeContents(archive);
    await using node = await nodeFor(platform);
    const files = [...(await releaseFiles(platform, bundled)), ...node.files];
    await writeDebian(architecture, debianFiles(files));
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_CLI_HOST') throw error;
    // Offline, only the Node for this platform is available.
    log(`skipped ${platform}: ${(error as Error).message}`);
  }
}
const lines = ours().map((name) => `${sha256(readFileSync(join(out, name)))}  ${name}\n`);
writeFileSync(join(out, 'SHA256SUMS'), lines.join(''));
log(`see ${relative(process.cwd(), out) || '.'}/`);
