/**
 * Packs the running installation into a self-contained release archive: the package, its
 * dependencies and Node.
 *
 *     mycelium-mesh-VERSION/
 *       bin/mesh    the launcher; it can be symlinked
 *       bin/node    Node for the target platform
 *       lib/        the package, with its dependencies in lib/node_modules
 *       docs/       the manual
 *
 * The archive is reproducible: the same installation produces the same bytes.
 */
import { createHash } from 'node:crypto';
import {
  createReadStream,
  createWriteStream,
  existsSync,
  readFileSync,
  readdirSync,
} from 'node:fs';
import { mkdtemp, readFile, realpath, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { fileURLToPath } from 'node:url';
import { createGunzip, createGzip } from 'node:zlib';
import { extract, pack } from 'tar-stream';
import { feedPageDir, dashboardPageDir } from '../../dashboard/page-dir.ts';
import { pageDir } from '../../library/inspector/page-dir.ts';
import { commit } from '../../system/version.ts';
import { cliError } from '../errors.ts';

export type Platform = 'linux-x64' | 'linux-arm64';

/**
 * The npm packages that contain the official Node binaries. The lockfile pins the same version and
 * hashes.
 */
export const PINNED_NODE = {
  version: '26.15.1',
  integrity: {
    'linux-x64':
      'sha512-82fwYN3CqtVzekJVN9X42nvUc15qwR7kfgT0+njmxH/edUbwyqicOE+8pZ0CMxFqb1lZRi6kUjpoN7JQ5fkmLQ==',
    'linux-arm64':
      'sha512-NK7EaNKQmgpHGI3bk48eZsXdgLUlg5Bj3kFw0xZqdDcNnZqlIZzcmUeR9NmMTIanFSIpVzrcTi9zOzfdFoyxFQ==',
  },
} as const satisfies { version: string; integrity: Record<Platform, string> };

/** Official Node builds target glibc 2.28, from 2018. */
const GLIBC_MINOR = 28;
/** Takes two thirds of the time of the default level 6, for 2 % more bytes. */
const GZIP_LEVEL = 4;
/** Each chunk costs a round trip to the compression thread, and most files are small. */
const CHUNK_BYTES = 2 ** 20;
/** Enough for 50 MB over a slow connection. */
const DOWNLOAD_MS = 10 * 60_000;

export interface ReleaseFile {
  /** Relative to the release's folder. */
  readonly path: string;
  readonly from: string | Buffer;
  readonly isProgram?: boolean;
}

export interface ReleaseOptions {
  readonly platform: Platform;
  /** The file to write. */
  readonly to: string;
  /** The package's folder, which contains its package.json. Defaults to the running package. */
  readonly root?: string;
}

export interface Release {
  /** `mycelium-mesh-VERSION`, the top-level folder in the archive. */
  readonly name: string;
  readonly version: string;
  readonly bytes: number;
  /** SHA-256 of the file, in hex. */
  readonly digest: string;
}

interface PackageJson {
  readonly name: string;
  readonly version: string;
  readonly gitHead?: string;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
  readonly os?: string | readonly string[];
  readonly cpu?: string | readonly string[];
}

const OWN_ROOT = fileURLToPath(new URL('../../../', import.meta.url));

const readPackageJson = (folder: string): PackageJson =>
  JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as PackageJson;

/**
 * Writes the `.tar.gz` archive. Throws MESH_ERR_CLI_HOST if Node is unavailable for the platform.
 */
export async function writeRelease({ platform, to, root }: ReleaseOptions): Promise<Release> {
  const { version } = readPackageJson(root ?? OWN_ROOT);
  const name = `mycelium-mesh-${version}`;
  await using node = await nodeFor(platform);
  const files = [...(await releaseFiles(platform, root)), ...node.files];
  const hash = createHash('sha256');
  const archive = tarOf(files.map((file) => ({ ...file, path: `${name}/${file.path}` })));
  await pipeline(
    archive,
    createGzip({ level: GZIP_LEVEL, chunkSize: CHUNK_BYTES }),
    async function* digested(chunks: AsyncIterable<Buffer>) {
      for await (const chunk of chunks) {
        hash.update(chunk);
        yield chunk;
      }
    },
    createWriteStream(to),
  );
  return { name, version, bytes: (await stat(to)).size, digest: hash.digest('hex') };
}

/** Streams the files as a tar archive, owned by root and all with the same timestamp. */
export function tarOf(files: readonly ReleaseFile[], mtime = new Date(0)): AsyncIterable<Buffer> {
  const tar = pack();
  const common = { mtime, uid: 0, gid: 0, uname: 'root', gname: 'root' };
  const folders = new Set<string>();
  const add = async (): Promise<void> => {
    for (const { path, from, isProgram } of files.toSorted(byPath)) {
      for (const folder of foldersOf(path))
        if (!folders.has(folder)) {
          folders.add(folder);
          tar.entry({ ...common, name: `${folder}/`, type: 'directory', mode: 0o755 });
        }
      const mode = isProgram === true ? 0o755 : 0o644;
      const data = typeof from === 'string' ? readFileSync(from) : from;
      // The callback fires once the reader has consumed the entry, so only one file is in memory at
      // a time.
      await new Promise((resolve) => {
        tar.entry({ ...common, name: path, mode }, data, resolve);
      });
    }
    tar.finalize();
  };
  add().catch((error: unknown) => tar.destroy(error as Error));
  return inLargeChunks(tar as AsyncIterable<Buffer>);
}

async function* inLargeChunks(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  const waiting: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    waiting.push(chunk);
    bytes += chunk.length;
    if (bytes < CHUNK_BYTES) continue;
    yield Buffer.concat(waiting.splice(0));
    bytes = 0;
  }
  yield Buffer.concat(waiting);
}

const byPath = (a: ReleaseFile, b: ReleaseFile): number => (a.path < b.path ? -1 : 1);

/** Returns a file's ancestor folders, outermost first. */
const foldersOf = (path: string): readonly string[] =>
  path
    .split('/')
    .slice(0, -1)
    .map((_, at, parts) => parts.slice(0, at + 1).join('/'));

const LAUNCHER_SCRIPT = `#!/bin/sh
here=$(dirname "$(readlink -f "$0")")
exec "$here/node" -- "$here/../lib/SCRIPT" "$@"
`;

/** Lists every file of the release except Node. */
export async function releaseFiles(
  platform: Platform,
  root?: string,
): Promise<readonly ReleaseFile[]> {
  // A clone builds its web UI on first use.
  if (root === undefined) await Promise.all([pageDir(), dashboardPageDir(), feedPageDir()]);
  const top = await realpath(root ?? OWN_ROOT);
  const script = ['runtime/cli/main.js', 'runtime/cli/main.ts'].find((one) =>
    existsSync(join(top, one)),
  );
  return [
    {
      path: 'bin/mesh',
      from: Buffer.from(LAUNCHER_SCRIPT.replace('SCRIPT', script ?? '')),
      isProgram: true,
    },
    { path: 'lib/package.json', from: manifestOf(top) },
    ...listFiles(manualOf(top), 'docs', () => true),
    ...OWN_PATHS.flatMap((one) => listFiles(join(top, one), `lib/${one}`, isOwnNeeded)),
    ...(await findDependencies(top, platform)).flatMap(([path, folder]) =>
      listFiles(folder, path, (file) => isNeeded(file, platform)),
    ),
  ];
}

/** The manual is next to `lib` if this program was itself installed from a release. */
const manualOf = (top: string): string =>
  join(existsSync(join(top, '../bin/mesh')) ? dirname(top) : top, 'docs');

/** Returns package.json with the commit added. A clone gets the commit from Git. */
function manifestOf(root: string): Buffer {
  const manifest = readPackageJson(root);
  const gitHead = manifest.gitHead ?? commit();
  return Buffer.from(`${JSON.stringify({ ...manifest, gitHead }, null, 2)}\n`);
}

/** The package's own files and folders. */
const OWN_PATHS = ['LICENSE', 'actors', 'machines', 'runtime', 'supervisor'];
/** The UIs are packed as built, but the servers share some `.ts` modules with them. */
const isOwnNeeded = (path: string): boolean =>
  !/\/ui\/.*\.(tsx|css|html)$|\.(md|map|d\.ts)$/.test(path);

/** Folders that no program loads at run time. */
const UNUSED = /^(tests?|__tests__|examples?|docs?|benchmarks?|coverage|\.[^/]+)\//;
/** Node does not run TypeScript under `node_modules`, and `.bare` files are for another runtime. */
const UNUSED_FILE = /\.(map|[cm]?tsx?|flow|markdown|md|cc|h|bare)$/;
const LICENCE = /^(licen[cs]e|notice|copying)/i;

function isNeeded(path: string, platform: Platform): boolean {
  if (LICENCE.test(basename(path))) return true;
  const [, builtFor] = /(?:^|\/)prebuilds\/([^/]+)\//.exec(path) ?? [];
  if (builtFor !== undefined && builtFor !== platform) return false;
  // A native addon that was compiled on this computer.
  if (path.endsWith('.node') && builtFor === undefined) return platform === ownPlatform();
  return !UNUSED.test(path) && !UNUSED_FILE.test(path);
}

function listFiles(
  folder: string,
  path: string,
  isWanted: (path: string) => boolean,
  inner = '',
): readonly ReleaseFile[] {
  if (!existsSync(folder)) return [];
  const found: ReleaseFile[] = [];
  const walk = (from: string, below: string): void => {
    for (const entry of readdirSync(from, { withFileTypes: true })) {
      const name = below + entry.name;
      if (entry.isDirectory()) {
        if (entry.name !== 'node_modules') walk(join(from, entry.name), `${name}/`);
      } else if (entry.isFile() && isWanted(name))
        found.push({ path: `${path}/${name}`, from: join(from, entry.name) });
    }
  };
  if (readdirOrNull(folder) === null) return [{ path, from: folder }];
  walk(folder, inner);
  return found;
}

function readdirOrNull(folder: string): readonly string[] | null {
  try {
    return readdirSync(folder);
  } catch {
    return null;
  }
}

/** Type definitions, and the Node binary that a clone installs. */
const UNUSED_PACKAGE = /^(@types\/|node-linux-)/;

/**
 * Maps each dependency's path in the archive to its local folder. npm, pnpm and yarn each use a
 * different layout, so the tree is rebuilt: a package is hoisted to the top, or nested under a
 * dependent that needs another version.
 */
async function findDependencies(
  root: string,
  platform: Platform,
): Promise<readonly (readonly [path: string, folder: string])[]> {
  const placed = new Map<string, string>();
  const waiting = [{ path: 'lib', folder: root }];
  for (const { path, folder } of waiting) {
    const facts = readPackageJson(folder);
    const { dependencies, optionalDependencies, peerDependencies, peerDependenciesMeta } = facts;
    const names = Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies });
    for (const name of names.toSorted()) {
      if (UNUSED_PACKAGE.test(name) || peerDependenciesMeta?.[name]?.optional === true) continue;
      const found = await findPackage(folder, name);
      if (
        found === null &&
        dependencies?.[name] !== undefined &&
        !(name in { ...optionalDependencies })
      )
        throw cliError('MESH_ERR_CLI_HOST', `${folder} needs ${name}, which is not installed.`, {
          hint: 'Reinstall `mesh`: a release is built from the local installation.',
        });
      // The dependency is optional, or is for another platform.
      if (found === null || !runsOn(readPackageJson(found), platform)) continue;
      const seen = resolveInArchive(placed, path, name);
      if (seen === found) continue;
      const to = `${seen === undefined ? 'lib' : path}/node_modules/${name}`;
      placed.set(to, found);
      waiting.push({ path: to, folder: found });
    }
  }
  return [...placed];
}

/** Resolves a package name as Node would from a folder in the archive. */
function resolveInArchive(
  placed: ReadonlyMap<string, string>,
  path: string,
  name: string,
): string | undefined {
  const found = placed.get(`${path}/node_modules/${name}`);
  if (found !== undefined || path === 'lib') return found;
  return resolveInArchive(placed, path.slice(0, path.lastIndexOf('/node_modules/')), name);
}

async function findPackage(from: string, name: string): Promise<string | null> {
  const folder = join(from, 'node_modules', name);
  if (existsSync(join(folder, 'package.json'))) return realpath(folder);
  return dirname(from) === from ? null : findPackage(dirname(from), name);
}

function runsOn({ os = [], cpu = [] }: PackageJson, platform: Platform): boolean {
  const [wantedOs = '', wantedCpu = ''] = platform.split('-');
  const allows = (list: string | readonly string[], one: string): boolean => {
    const all = [list].flat();
    return (
      all.length === 0 ||
      all.includes(one) ||
      all.every((each) => each.startsWith('!') && each !== `!${one}`)
    );
  };
  return allows(os, wantedOs) && allows(cpu, wantedCpu);
}

const ownPlatform = (): string => `${process.platform}-${process.arch}`;

interface NodeFiles extends AsyncDisposable {
  readonly files: readonly ReleaseFile[];
}

/**
 * Returns `bin/node` for the platform: the running binary if it is portable, otherwise the pinned
 * release.
 */
export async function nodeFor(platform: Platform): Promise<NodeFiles> {
  if (platform === ownPlatform() && isPortable()) {
    const program = await realpath(process.execPath);
    const licence =
      [`${program}.LICENSE`, join(dirname(dirname(program)), 'LICENSE')].find((one) =>
        existsSync(one),
      ) ?? null;
    return {
      files: [
        { path: 'bin/node', from: program, isProgram: true },
        ...(licence === null ? [] : [{ path: 'bin/node.LICENSE', from: licence }]),
      ],
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }
  const folder = await mkdtemp(join(tmpdir(), 'mesh-node-'));
  const end = (): Promise<void> => rm(folder, { recursive: true, force: true });
  try {
    return { files: await fetchNode(platform, folder), [Symbol.asyncDispose]: end };
  } catch (error) {
    await end();
    throw error;
  }
}

/**
 * False if this Node needs the distribution's shared libraries, or a newer glibc than the official
 * builds.
 */
function isPortable(): boolean {
  const isShared = Object.entries(process.config.variables).some(
    ([name, value]) => name.startsWith('node_shared') && value === true,
  );
  if (isShared) return false;
  const needed = readFileSync(process.execPath, 'latin1').matchAll(/GLIBC_2\.(\d+)/g);
  const minors = [...needed].map(([, minor]) => Number(minor));
  return minors.length > 0 && Math.max(...minors) <= GLIBC_MINOR;
}

/**
 * Downloads an npm package into an empty folder, checks its hash and returns its path. `what` names
 * the package in errors. Throws MESH_ERR_CLI_HOST.
 */
export async function fetchPinned(
  { name, integrity }: { readonly name: string; readonly integrity: string },
  what: string,
  folder: string,
): Promise<string> {
  const { execa } = await import('execa');
  const args = ['pack', name, '--silent', '--prefer-offline', '--pack-destination', folder];
  const { failed, stdout, stderr } = await execa('npm', args, {
    cwd: folder,
    timeout: DOWNLOAD_MS,
    reject: false,
  });
  const [tarball = ''] = readdirSync(folder);
  if (failed || tarball === '')
    throw cliError('MESH_ERR_CLI_HOST', `npm could not download ${what}.`, {
      hint: 'Make sure that npm is installed and can reach its registry, then run the command again.',
      details: { package: name, npm: `${stdout}\n${stderr}`.trim().slice(0, 2_000) },
    });
  const packed = await readFile(join(folder, tarball));
  const found = `sha512-${createHash('sha512').update(packed).digest('base64')}`;
  if (found !== integrity)
    throw cliError('MESH_ERR_CLI_HOST', `${name} does not match the pinned hash.`, {
      hint: 'Do not use this download. Contact the operator of your npm registry.',
      details: { found, pinned: integrity },
    });
  return join(folder, tarball);
}

async function fetchNode(platform: Platform, folder: string): Promise<readonly ReleaseFile[]> {
  const name = `node-${platform}@${PINNED_NODE.version}`;
  const pinned = { name, integrity: PINNED_NODE.integrity[platform] };
  const tarball = await fetchPinned(pinned, `Node for ${platform}`, folder);
  const files: ReleaseFile[] = [];
  const wanted = new Map([
    ['package/bin/node', 'bin/node'],
    ['package/LICENSE', 'bin/node.LICENSE'],
  ]);
  const entries = extract();
  const read = async (): Promise<void> => {
    for await (const entry of entries) {
      const path = wanted.get(entry.header.name);
      const chunks: Buffer[] = [];
      for await (const chunk of entry) if (path !== undefined) chunks.push(chunk as Buffer);
      if (path !== undefined)
        files.push({ path, from: Buffer.concat(chunks), isProgram: path === 'bin/node' });
    }
  };
  await Promise.all([
    pipeline(createReadStream(tarball), createGunzip(), entries as unknown as Writable),
    read(),
  ]);
  return files;
}
