/** Verifies a spore and prepares its files in an instance's private folder. */
import { existsSync, readFileSync } from 'node:fs';
import {
  chmod,
  chown,
  lstat,
  mkdir,
  readFile,
  readdir,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import type { SporeFiles } from '../../../actors/workload/ports/instance.ts';
import type { Repo, TrustStore } from '../../../actors/workload/ports/spore.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { Confinement } from '../../../machines/workload/confinement.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { usesSocket, type SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import {
  BINARY_PLACEHOLDER,
  DATA_PLACEHOLDER,
  FOLDER_PLACEHOLDER,
  SITE_PLACEHOLDER,
  SOCKET_PLACEHOLDER,
} from '../../../machines/workload/placeholders.ts';
import type { WrittenGate } from '../../../machines/workload/gate.schema.ts';
import type { Ties } from '../../../machines/workload/plan.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { instanceFolder, type HomePaths } from '../../system/home.ts';
import { controlError } from '../../system/socket/errors.ts';
import { moveDataOutside } from '../data-folder.fs.ts';
import { hiddenFromApps } from '../data/app-permissions.ts';
import { ensureData } from '../data/mount.ts';
import { hiddenKeys } from '../hidden-keys.fs.ts';
import { hostsFor } from '../hosts-file.fs.ts';
import { prepareImage } from '../image/prepare.ts';
import { PHP_ROUTER, asksForPhpRouter } from '../php-router.ts';
import { imagesIn, removeUnusedImages, unpackImage } from '../image/rootfs.ts';
import { RUNC_CONFIG } from '../image/runc.ts';
import { assertImageRuns } from '../image/support.ts';
import { imageRoot } from '../image/users.ts';
import { inspect } from '../inspection/inspect.ts';
import { createInstanceSockets } from '../instance-sockets.fs.ts';
import { createLaunchSettings } from '../launch-settings.fs.ts';
import { TEMPORARY, appUser, whyUnreachable } from '../process/app-user.ts';
import { findSandbox } from '../process/sandbox.ts';
import { removeAppFiles } from '../remove-app-files.ts';
import type { SecretFiles } from '../secrets.fs.ts';
import {
  APP_FOLDER,
  removeAbandoned,
  removeUnused,
  unpackedIn,
  unpackedName,
} from './unpacked.fs.ts';
import { copyTask, extractSpore, unpackSpore } from './verify.ts';

export interface SporeFilesOptions {
  readonly paths: Pick<HomePaths, 'home' | 'instances' | 'data' | 'secretFiles'>;
  readonly homeId: string;
  readonly secretFiles: SecretFiles;
  readonly repo: Repo;
  readonly trust: TrustStore;
  readonly pool: WorkerPool;
  /** Returns the ties for instances with this restart count. Default: none. */
  readonly tiesOf?: (app: string, restart: number) => Promise<Ties>;
  /** The gate that is stored for an app. Default: none. */
  readonly gateOf?: (app: string, restart: number) => Promise<WrittenGate>;
  /** Resolves to the port of an app's service address, for the links of images. */
  readonly portOf?: (app: string, instance: string) => Promise<number>;
  /** The apps that may run as root if their manifest requests it. Default: none. */
  readonly rootApps?: readonly string[];
  /** See `Confinement.visible`. Default: none. */
  readonly visibleDirs?: readonly string[];
}

export type Version = Pick<InstanceRecord, 'digest' | 'app'>;

export interface SporeFilesOnDisk extends SporeFiles {
  /**
   * Removes the folders of all instances not in `keep`, such as those left by a crash. With
   * `onError`, it continues after a failure.
   */
  sweep(keep: ReadonlySet<string>, onError?: (error: unknown) => void): Promise<void>;
  /**
   * Removes the unpacked versions of one app or all apps, except those in `keep` or used by an
   * instance.
   */
  prune(keep: readonly Version[], app?: string): Promise<void>;
}

const ROOT = 0;
/** Images are large, so only an app's newest versions stay unpacked. */
const IMAGES_UNPACKED = 2;

const own = (name: string): string =>
  readFileSync(fileURLToPath(new URL(name, import.meta.url)), 'utf8');
const STATIC_SITE = 'static-site.cjs';
const PHP_ROUTER_FILE = 'router.php';

/**
 * Files placed in the folder of all instances. They stop Node's search for modules and for a
 * script's module type, which would otherwise continue into unsigned folders.
 */
const BOUNDARY = [
  ['package.json', '{}\n'],
  ['signed-modules.cjs', own('./signed-modules.cjs')],
  [STATIC_SITE, own('../static-site.cjs')],
  [PHP_ROUTER_FILE, PHP_ROUTER],
] as const;

/** Writes any missing boundary files, and resolves to the NODE_OPTIONS that apps need. */
async function ensureBoundary(folder: string): Promise<string> {
  await mkdir(folder, { recursive: true, mode: 0o711 });
  const { uid } = await lstat(dirname(folder));
  if (uid !== 0 && uid !== process.getuid?.())
    throw controlError(
      'MESH_ERR_CONTROL_HOME_UNUSABLE',
      `${dirname(folder)} belongs to another user.`,
      {
        hint: 'Remove it, or set MESH_APPS_DIR to a different folder.',
      },
    );
  for (const [name, text] of BOUNDARY) {
    const path = join(folder, name);
    // Rewrite an unreadable file. If that fails too, the write error gives the reason.
    const found = await readFile(path, 'utf8').catch(() => null);
    if (found !== text) await writeFileAtomic(path, text, { mode: 0o644 });
  }
  return `--require=${JSON.stringify(join(folder, 'signed-modules.cjs'))}`;
}

async function assertReachable(paths: SporeFilesOptions['paths']): Promise<void> {
  const covered =
    (await findSandbox()).bwrap === null ? [] : [...TEMPORARY, ...hiddenFromApps(paths)];
  const why = whyUnreachable(paths.instances, covered);
  if (why !== null) throw controlError('MESH_ERR_CONTROL_HOME_UNUSABLE', why);
}

/** Creates the folder into which the CLI unpacks a package while packing it. */
async function ensureUnpacked({ instances, home }: SporeFilesOptions['paths']): Promise<void> {
  try {
    await ensureBoundary(instances);
    await mkdir(unpackedIn(instances), { recursive: true, mode: 0o711 });
    await removeAbandoned(instances, home);
  } catch {
    // A mesh without apps does not need the folder. The first instance start reports the problem.
  }
}

type InstalledFiles = {
  readonly cwd: string;
  readonly names: Readonly<Record<string, string>>;
  readonly manifest: SporeManifest;
  /** The path that the program may read. */
  readonly files: string;
  /** The instance's writable copy of the files, or null if it has none. */
  readonly own: string | null;
};

/** An instance's writable folders: its home, its /tmp and its copy of the app's files. */
const homeOf = (destDir: string): string => join(destDir, 'home');
const tempOf = (destDir: string): string => join(destDir, 'tmp');
const filesOf = (destDir: string): string => join(destDir, 'files');
/** A passwd file, because programs look up their user's name. */
const passwdOf = (destDir: string): string => join(destDir, 'passwd');

/** Grants an app's user, and no other, access to a root-owned folder. */
async function grantAccess(folder: string, user: number): Promise<void> {
  await chown(folder, 0, user);
  await chmod(folder, 0o750);
}

interface Install {
  readonly user: number | null;
  readonly signal: AbortSignal;
}

async function verifyOptionsOf(
  { trust, rootApps }: SporeFilesOptions,
  { digest, app }: Version,
  { user, signal }: Install,
) {
  const policy = {
    readOnlyFs: (await findSandbox()).bwrap !== null,
    // If the runtime is not root, the app cannot be root either, so the request is harmless.
    root: user === null || rootApps?.includes(app) === true,
  };
  return { trust, app, expectedDigest: digest, signal, policy };
}

const unpackedOf = ({ paths }: SporeFilesOptions, { digest, app }: Version): string =>
  join(unpackedIn(paths.instances), unpackedName(digest, app));

/** Unpacks the package of a folder or an image, once for all instances of its version. */
async function unpackFolder(options: SporeFilesOptions, version: Version, install: Install) {
  const { repo, pool } = options;
  const destDir = unpackedOf(options, version);
  const manifest = await unpackSpore(pool, await repo.path(version.digest), {
    ...(await verifyOptionsOf(options, version, install)),
    destDir,
    verified: await repo.manifest(version.digest),
  });
  if (install.user !== null) {
    await chmod(dirname(destDir), 0o711);
    await grantAccess(destDir, install.user);
  }
  return manifest;
}

/**
 * Extracts or unpacks the spore, and returns the working directory, placeholder values and
 * manifest.
 */
async function installFiles(
  options: SporeFilesOptions,
  version: Version,
  { destDir, user, signal }: Install & { readonly destDir: string },
): Promise<InstalledFiles> {
  const { paths, repo, pool } = options;
  if ((await repo.manifest(version.digest)).integrity.files === undefined) {
    const path = await repo.path(version.digest);
    const verifyOptions = await verifyOptionsOf(options, version, { user, signal });
    const { binaryPath, manifest } = await extractSpore(pool, path, { ...verifyOptions, destDir });
    if (user !== null) await grantAccess(binaryPath, user);
    const names = { [BINARY_PLACEHOLDER]: binaryPath };
    return { cwd: homeOf(destDir), names, manifest, files: binaryPath, own: null };
  }
  const files = join(unpackedOf(options, version), APP_FOLDER);
  await mkdir(destDir, { recursive: true, mode: 0o700 });
  // Create the link first, so that the files are not pruned as unused.
  await symlink(files, join(destDir, APP_FOLDER));
  const manifest = await unpackFolder(options, version, { user, signal });
  const isSite = manifest.runtime.args.includes(SITE_PLACEHOLDER);
  const own = isSite || manifest.image || manifest.security.read_only_fs ? null : filesOf(destDir);
  const copy = { task: 'copy', from: files, to: filesOf(destDir), user } as const;
  if (own !== null) await pool.run(copyTask, copy, { signal });
  const cwd = own ?? files;
  const names = {
    [FOLDER_PLACEHOLDER]: cwd,
    [SITE_PLACEHOLDER]: join(paths.instances, STATIC_SITE),
  };
  return { cwd, names, manifest, files, own };
}

/** Creates the program's writable folders and gives its user access. */
async function makeFolders(destDir: string, app: string, user: number | null): Promise<void> {
  for (const folder of [homeOf(destDir), tempOf(destDir)]) {
    await mkdir(folder, { mode: 0o700 });
    if (user !== null) await chown(folder, user, user);
  }
  if (user === null) return;
  const others = await readFile('/etc/passwd', 'utf8').catch(() => '');
  const line = `${app}:x:${user}:${user}::${homeOf(destDir)}:/bin/sh\n`;
  await writeFile(passwdOf(destDir), others + line, { mode: 0o644 });
  await grantAccess(destDir, user);
}

/**
 * Removes the folders of instances not in `keep`. Resolves to true if no kept instance was found.
 */
async function removeOthers(
  folder: string,
  keep: ReadonlySet<string>,
  onError?: (error: unknown) => void,
): Promise<boolean> {
  let isNoneLeft = true;
  const found = await readdir(folder, { withFileTypes: true }).catch(() => []);
  for (const entry of found) {
    if (!entry.isDirectory() || entry.name.startsWith('@')) continue;
    if (keep.has(entry.name)) isNoneLeft = false;
    else await removeAppFiles(join(folder, entry.name)).catch(onError);
  }
  return isNoneLeft;
}

function confinementOf(
  { home, instances, secretFiles }: SporeFilesOptions['paths'],
  {
    instance,
    files,
    own,
    socket,
    ...of
  }: Pick<Confinement, 'user' | 'data' | 'hosts' | 'visible'> &
    Pick<InstalledFiles, 'files' | 'own'> & {
      readonly instance: string;
      readonly socket: string | null;
    },
): Confinement {
  const destDir = join(instances, instance);
  const boundary = BOUNDARY.map(([name]) => join(instances, name));
  const state = hiddenFromApps({ home, instances });
  const keys = of.user === null ? hiddenKeys(home, 'app', [...state, ...(of.visible ?? [])]) : null;
  return {
    ...of,
    hidden: [...(keys?.folders ?? []), ...state],
    ...(keys && { hiddenFiles: keys.files }),
    readable: [...boundary, destDir, files, join(secretFiles, instance)],
    writable: [
      homeOf(destDir),
      tempOf(destDir),
      ...(own === null ? [] : [own]),
      ...(socket === null ? [] : [dirname(socket)]),
    ],
    temp: tempOf(destDir),
    passwd: of.user === null ? null : passwdOf(destDir),
  };
}

export function createSporeFiles(options: SporeFilesOptions): SporeFilesOnDisk {
  const { paths, homeId, repo, pool, secretFiles, visibleDirs: visible = [] } = options;
  const { instances } = paths;
  const sockets = createInstanceSockets(instances);
  const launchSettings = createLaunchSettings({
    folderOf: (instance) => instanceFolder(paths, instance),
    socketOf: sockets.pathOf,
    manifest: (digest) => repo.manifest(digest as Digest),
  });
  const remove = async (instance: string): Promise<void> => {
    secretFiles.remove(instance);
    await sockets.remove(instance);
    return removeAppFiles(instanceFolder(paths, instance));
  };
  const resolve = async ({ app, digest, restart }: Version & { readonly restart: number }) => {
    const ties = (await options.tiesOf?.(app, restart)) ?? {};
    // A Procfile process uses its app's package, and apps that share data run as one user.
    const version = { digest, app: ties.partOf ?? app };
    const stored = manifestFor(app, await repo.manifest(digest), ties);
    const { dataName = version.app, image, integrity } = stored;
    const ofApp = image ? imageRoot() : appUser(homeId, dataName);
    return { ties, version, image, dataName, ofApp, isFolder: integrity.files !== undefined };
  };
  return {
    async unpack(wanted, signal) {
      const { version, image, ofApp, isFolder } = await resolve(wanted);
      if (isFolder) await unpackFolder(options, version, { user: ofApp, signal });
      if (!image) return;

      const { app, digest } = wanted;
      const files = join(unpackedOf(options, version), APP_FOLDER);
      const folder = join(imagesIn(instances), unpackedName(digest, app));
      await assertImageRuns(image.architecture, instances);
      await unpackImage(pool, { app, files, folder }, signal);
    },
    async prepare({ instance, digest, app, restart }, signal) {
      // An interrupted launch may have left its folder behind. Only freshly verified files may run.
      await remove(instance);
      const nodeOptions = await ensureBoundary(instances);
      const destDir = join(instances, instance);

      const { ties, version, image, dataName, ofApp } = await resolve({ app, digest, restart });
      const installed = await installFiles(options, version, { destDir, user: ofApp, signal });
      const { cwd, names, files, own } = installed;
      const manifest = manifestFor(app, installed.manifest, ties);
      const gate = await options.gateOf?.(app, restart);

      if (image) {
        const { portOf = () => Promise.resolve(0) } = options;
        const wanted = {
          app,
          instance,
          digest,
          manifest,
          image,
          files,
          pool,
          portOf,
        };
        const prepared = await prepareImage(paths, wanted, signal);
        // This creates the directory in which runc's settings are saved at launch.
        secretFiles.write({ app, instance }, RUNC_CONFIG, '');
        return {
          ...prepared,
          settings: await launchSettings.keep(instance, digest, manifest, gate),
        };
      }

      const user = ofApp !== null && manifest.security.root === true ? ROOT : ofApp;
      if (user !== null && user !== ROOT) await assertReachable(paths);
      await makeFolders(destDir, app, user);
      const data = manifest.data === true ? await ensureData(paths, dataName, user) : null;
      const socket = usesSocket(manifest) ? sockets.prepare(instance, user) : null;
      const hosts = await hostsFor(instances, user);

      const placeholders = {
        ...names,
        ...(data && { [DATA_PLACEHOLDER]: data.to }),
        ...(socket && { [SOCKET_PLACEHOLDER]: socket }),
      };
      const expand = (text: string): string =>
        Object.entries(placeholders).reduce(
          (all, [name, value]) => all.replaceAll(name, value),
          text,
        );

      const { command, args } = manifest.runtime;
      const PATH =
        manifest.integrity.files &&
        (await inspect(app, 'pathWithNode', [files, manifest.runtime], { pool }));
      const env: Record<string, string> = { ...manifest.runtime.env, ...(PATH && { PATH }) };
      const router = asksForPhpRouter(args) ? [join(paths.instances, PHP_ROUTER_FILE)] : [];

      return {
        settings: await launchSettings.keep(instance, digest, manifest, gate),
        command: expand(command),
        args: [...args.map(expand), ...router],
        env: {
          HOME: homeOf(destDir),
          TMPDIR: tempOf(destDir),
          LANG: 'C.UTF-8',
          // Python buffers its output to a pipe, and any program or script may start Python.
          PYTHONUNBUFFERED: '1',
          ...Object.fromEntries(Object.entries(env).map(([name, value]) => [name, expand(value)])),
          NODE_OPTIONS: [nodeOptions, expand(env['NODE_OPTIONS'] ?? '')].join(' ').trim(),
          ...(data && { MESH_DATA_DIR: data.to }),
          ...(data && dataName !== app && { MESH_DATA_NAME: dataName }),
        },
        folder: cwd,
        ...(manifest.keep && { keep: manifest.keep }),
        confinement: confinementOf(paths, {
          instance,
          user,
          files,
          own,
          data,
          socket,
          visible,
          ...hosts,
        }),
      };
    },
    settings: (digest, instance = '') => launchSettings.of(digest, instance),
    discard: remove,
    async prune(keep, app) {
      const named = new Set<string>();
      for (const versions of Map.groupBy(keep, (one) => one.app).values()) {
        const names = [...new Set(versions.map((one) => unpackedName(one.digest, one.app)))];
        for (const [at, name] of names.entries())
          if (at < IMAGES_UNPACKED || !existsSync(join(imagesIn(instances), name))) named.add(name);
      }
      await removeUnused(instances, named, app);
      await removeUnusedImages(instances, named, app);
    },
    async sweep(keep, onError) {
      secretFiles.sweep(keep);
      await sockets.sweep(keep, onError);
      await ensureUnpacked(paths);
      const isIdle = await removeOthers(instances, keep, onError);
      if (isIdle) moveDataOutside(paths);
    },
  };
}
