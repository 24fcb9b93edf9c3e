/** Turns a source (a folder, a script, a program or a package) into a package in the state directory. */
import { existsSync, lstatSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { basename, dirname, join, relative, resolve } from 'node:path';
import type { Digest } from '../../machines/kernel/ids.ts';
import { byteCount, counted } from '../../machines/kernel/quantities.ts';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import type { SporeManifestSource } from '../../machines/workload/manifest.schema.ts';
import { FOLDER_PLACEHOLDER, SITE_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
import { ensureHome, homePaths, type HomePaths } from '../system/home.ts';
import { readSavedText } from '../system/saved-text.ts';
import { withLikelyPrograms, withPrograms } from '../workload/find-programs.ts';
import { mapProcesses, withProcesses } from '../workload/procfile-processes.ts';
import { procfileIn, readProcfile } from '../workload/procfile.ts';
import type { TrustEntry } from '../../machines/workload/spore-rules.ts';
import { ensureKey } from '../workload/spore/keys.fs.ts';
import { fileAt, scanFolder } from '../workload/spore/list-folder.ts';
import { packFolder, startThreads, type PackedSpore } from '../workload/spore/pack.ts';
import { createRepo, storePacked } from '../workload/spore/repo.fs.ts';
import { keyId, type KeyFile } from '../workload/spore/signing.ts';
import { createTrustStore } from '../workload/spore/trust.fs.ts';
import {
  APP_FOLDER,
  moveInPlace,
  partialIn,
  removeTree,
  unpackedIn,
  unpackedName,
} from '../workload/spore/unpacked.fs.ts';
import { checkNativePackages } from '../workload/start/native-packages.ts';
import {
  findStart,
  findStartOfFile,
  unrunRelease,
  type FoundStart,
} from '../workload/start-command.ts';
import { startedIn, workspaceRoot } from '../workload/workspace.ts';
import { note, warn, type DeployContext, type ProgressOptions } from './deploy-context.ts';
import { noteLimit } from './deployment.ts';
import { deployError } from './errors.ts';
import { packImage, type ImageOptions } from './image-source.ts';
import { formatExcluded } from './excluded-files.ts';
import { assertFetched, assertNothingDropped, assertNothingExposed } from './package-checks.ts';

/** The name of the key that signs packages built by this mesh. */
const KEY_NAME = 'this-mesh';

/** Never packed, because it holds local secrets. */
const DOT_ENV = '.env';

export interface SourceOptions {
  readonly app: string;
  /** A folder or a program. */
  readonly path: string;
  /** If present, `path` is a container image: a `docker://` reference, a layout or an archive. */
  readonly image?: ImageOptions | undefined;
  /** The Procfile process to run. */
  readonly process?: string | undefined;
  /** The manifest to use. Default: detected from the source. */
  readonly manifest?: SporeManifestSource | undefined;
  /** The start command, if the caller has already detected it. */
  readonly start?: FoundStart | undefined;
  /** Locates the app's programs on this server. Omit it if the app will run elsewhere. */
  readonly findPrograms?: typeof withPrograms;
  /** The PATH for finding the app's programs on another server. Default: the manifest's PATH. */
  readonly programs?: string | undefined;
  /** The CPU architecture of the server that will run the app, if it is known. */
  readonly arch?: string | undefined;
  /** Called with the PATH set in the app's own manifest. */
  readonly onOwnPath?: (PATH: string | undefined) => void;
  /** The target mesh, used to report limits that it does not enforce. */
  readonly mesh?: { readonly limits: readonly string[] };
  /** RFC 3339 in whole UTC seconds. Default: the modification time of the newest file. */
  readonly createdAt?: string | undefined;
  /** See `ListOptions`. */
  readonly committed?: readonly string[] | undefined;
  /** The files of the app's current package, if it runs on another computer. */
  readonly servingFiles?: readonly string[] | undefined;
}

/**
 * Packs a folder or program together with its start command. Rejects with the errors of `findStart`,
 * `scanFolder` and `package-checks.ts`.
 */
export async function packSource(
  context: Omit<DeployContext, 'home'>,
  options: SourceOptions & {
    readonly key: KeyFile;
    readonly outPath: string | undefined;
    /** See `FolderPackOptions`. */
    readonly unpackTo?: string | undefined;
  },
): Promise<PackedSpore> {
  if (options.image) {
    const { app, path: source, outPath = `${app}.spore`, unpackTo, createdAt } = options;
    const packing = { app, source, createdAt, outPath, key: options.key };
    return packImage(
      context,
      { ...packing, ...(unpackTo !== undefined && { unpackTo }) },
      options.image,
    );
  }

  const { pool, signal } = context;
  const fullPath = resolve(options.path);
  const isFolder = statSync(fullPath).isDirectory();
  const own = isFolder ? fullPath : dirname(fullPath);
  const detected = options.start ?? startOf(fullPath, isFolder, options);
  options.onOwnPath?.(detected.manifest.runtime?.env?.['PATH']);
  const started = options.findPrograms?.(own, detected) ?? withPath(detected, options.programs);

  const isSite = detected.manifest.runtime?.args?.includes(SITE_PLACEHOLDER) === true;
  const workspace = isFolder && !isSite && !options.manifest ? workspaceRoot(fullPath) : undefined;
  const folder = workspace ?? own;
  const placed = (start: FoundStart): SporeManifestSource =>
    workspace ? startedIn(relative(workspace, own), start.manifest) : start.manifest;
  // A missing program for another Procfile process is only reported if that process starts.
  const processes = mapProcesses(detected, (start) =>
    placed(
      options.findPrograms ? withLikelyPrograms(own, start) : withPath(start, options.programs),
    ),
  );
  const manifest = { ...placed(started), ...processes };

  const named = [...filesNamedBy(started.manifest, own), ...(started.needed ?? [])].map((path) =>
    relative(folder, join(own, path)),
  );
  const wanted = { only: detected.only, needed: named, onMany: () => startThreads(pool) };
  const listing = isFolder
    ? scanFolder(folder, { ...wanted, committed: options.committed, signer: options.key.id })
    : undefined;
  if (listing) {
    const listed = { folder, listing };
    const isExcluded = (path: string) => listing.byMeshignore.includes(relative(folder, path));
    if (detected.unrunRelease && !isExcluded(procfileIn(own) ?? '')) throw detected.unrunRelease;
    assertFetched(listed);
    assertNothingExposed(listed, detected.manifest, relative(folder, own));
    await assertNothingDropped(
      listed,
      async () => options.servingFiles ?? context.servingFiles?.(options.app) ?? [],
    );
  }
  const files = listing?.files ?? [fileAt(folder, basename(fullPath))];
  const paths = files.map(({ path }) => path);
  checkNativePackages({ app: options.app, root: folder, own, paths, arch: options.arch });

  const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
  if (isFolder) noteDotEnv(context, options);
  const scope = workspace === undefined ? '' : ` of all workspaces in ${workspace}`;
  const amount = `${counted(files.length, 'file')}${scope}, ${byteCount(bytes)}`;
  const leftOut = listing ? formatExcluded(listing, detected.only) : '';
  note(context, `Found ${started.from}; packing ${amount}.${leftOut}`);
  for (const message of started.notes ?? []) warn(context, message);
  if (options.mesh && manifest.nutrients?.processes !== undefined)
    noteLimit(context, options.mesh, 'processes');

  const newestMs = files.reduce((ms, { mtimeMs }) => Math.max(ms, mtimeMs), 0);
  const { createdAt = `${new Date(newestMs).toISOString().slice(0, 19)}Z` } = options;
  const { path } = options;
  const onProgress = (doneBytes: number, totalBytes: number): void =>
    context.onProgress?.({ type: 'packing.progressed', path, doneBytes, totalBytes });
  try {
    const { key, outPath = sporeNameOf(manifest), unpackTo } = options;
    const unpack = unpackTo === undefined ? {} : { unpackTo };
    const packing = { folder, files, manifest, key, outPath, createdAt, onProgress, ...unpack };
    return await packFolder(pool, { ...packing, ...(signal && { signal }) });
  } finally {
    context.onProgress?.({ type: 'packing.ended', path });
  }
}

function noteDotEnv(context: ProgressOptions, { app, path }: SourceOptions): void {
  const file = join(path, DOT_ENV);
  // `.env` can also be a directory that holds a Python virtual environment.
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true) return;
  const option = `${hasNodeOptions(file) ? '--import <' : '--env-file'} ${shellWord(file)}`;
  note(context, `${DOT_ENV} is not packed. To set its variables: mesh secret set ${app} ${option}`);
}

/** Launchers such as `npx` would apply NODE_OPTIONS from an `--env-file` to themselves. */
function hasNodeOptions(file: string): boolean {
  try {
    return readSavedText(file, { isLenient: true }).includes('NODE_OPTIONS');
  } catch {
    // The file is not packed, so it may belong to another user and be unreadable.
    return false;
  }
}

function withPath(found: FoundStart, PATH: string | undefined): FoundStart {
  if (PATH === undefined) return found;
  const { runtime = {} } = found.manifest;
  const env = { ...runtime.env, PATH };
  return { ...found, manifest: { ...found.manifest, runtime: { ...runtime, env } } };
}

/** Returns the files in the folder that the start commands refer to, such as a compiled program. */
const filesNamedBy = (
  { runtime, processes = {} }: SporeManifestSource,
  folder: string,
): readonly string[] =>
  [runtime, ...Object.values(processes)]
    .flatMap((one) => [one?.command ?? '', ...(one?.args ?? [])])
    .flatMap((text) => text.split(' '))
    .map((word) => word.replace(`${FOLDER_PLACEHOLDER}/`, '').replace(/^\.\//, ''))
    .filter((word) => /^[\w.-]/.test(word) && existsSync(join(folder, word)));

/** The default file name of a spore. */
export const sporeNameOf = ({ name, version }: SporeManifestSource): string =>
  `${name}-${version}.spore`;

function startOf(fullPath: string, isFolder: boolean, options: SourceOptions): FoundStart {
  const { app, process, manifest } = options;
  if (manifest !== undefined) {
    const setting = (json: string) => `set this in the manifest:\n  "release": ${json}`;
    const unrun = isFolder ? unrunRelease(fullPath, [manifest.release], setting) : undefined;
    return { from: `the manifest of ${manifest.name}`, manifest, unrunRelease: unrun };
  }
  const found = isFolder ? findStart(fullPath, app, process) : findStartOfFile(fullPath, app);
  if (found !== undefined) {
    // A process that runs as a separate app leaves the release command to the web app.
    const isBesideWeb = process !== undefined && readProcfile(fullPath)?.processes.has('web');
    if (!isFolder || isBesideWeb === true) return found;
    const whole = process === undefined ? withProcesses(fullPath, found) : found;
    return { ...whole, unrunRelease: unrunRelease(fullPath, [found.manifest.release]) };
  }
  throw deployError('MESH_ERR_CLI_USAGE', `Cannot determine how to start ${basename(fullPath)}.`, {
    hint: 'Make it executable, or put it in a folder with a mesh.json (see `mesh init`).',
  });
}

/**
 * Packs and publishes a source, signed with this mesh's key, which is created and trusted on first
 * use. The same files give the same digest. Rejects with the errors of `packSource` and the
 * repository.
 */
export async function publishSource(
  context: DeployContext,
  options: SourceOptions,
): Promise<Digest> {
  const paths = ensureHome(context.home);
  const isSingleServer = !existsSync(paths.server);
  const findPrograms = isSingleServer ? withPrograms : withLikelyPrograms;
  return withUnpacked(paths, isSingleServer && options.app, async (unpackTo) => {
    const key = await ownKey(paths);
    return storePacked(paths.repo, (outPath) =>
      packSource(context, {
        ...options,
        findPrograms,
        arch: isSingleServer ? process.arch : undefined,
        key,
        outPath,
        unpackTo,
      }),
    );
  });
}

/**
 * Verifies a spore and stores it in the state directory's repository. The mesh need not be running.
 * `app` is the name it is about to run under.
 */
export async function publishFile(
  { home, pool, signal, onProgress }: DeployContext,
  file: string,
  app?: string,
): Promise<Digest> {
  const paths = ensureHome(home);
  const trust = createTrustStore(paths.trust);
  return withUnpacked(paths, !existsSync(paths.server) && app, async (unpackTo) => {
    const repo = await createRepo(paths.repo, pool, { trust });
    return repo.put(file, {
      onProgress: (doneBytes, totalBytes) =>
        onProgress?.({ type: 'verifying.progressed', path: file, doneBytes, totalBytes }),
      ...(unpackTo !== undefined && { unpackTo }),
      ...(signal && { signal }),
    });
  });
}

/**
 * Publishes a package that `mesh` packed and signed on another computer, and locates its programs
 * on this server. A user who may send packages may also trust keys, so the signer becomes trusted
 * for this app. Rejects with the errors of `publishFile`, in which case no key is trusted.
 */
export async function publishReceived(
  context: DeployContext,
  upload: {
    readonly file: string;
    readonly digest: Digest;
    /** The app about to run, if any. */
    readonly app: string | undefined;
    /**
     * The PATH that the app itself sets, regardless of the PATH in its package. Null if it sets
     * none.
     */
    readonly ownPath: string | null;
    /**
     * Trusts the key for this app; the user is notified. If omitted, the key must already be
     * trusted.
     */
    readonly trustSigner?: (publicKey: Uint8Array) => Promise<void>;
  },
): Promise<{ readonly programs: string | null | undefined }> {
  const { file, digest, app, ownPath, trustSigner } = upload;
  const paths = ensureHome(context.home);
  const trust = createTrustStore(paths.trust);
  const findPrograms = existsSync(paths.server) ? withLikelyPrograms : withPrograms;
  const folderOf = (name: string): string =>
    join(unpackedIn(paths.instances), unpackedName(digest, name), APP_FOLDER);
  const repo = await createRepo(paths.repo, context.pool, trustSigner ? {} : { trust });
  // A package that is stored already may have been unpacked long ago, or never.
  const isStored = file === join(paths.repo, `${digest}.spore`);
  if (!isStored || (app !== undefined && !existsSync(folderOf(app))))
    await withUnpacked(paths, app, (unpackTo) =>
      repo.put(file, unpackTo === undefined ? {} : { unpackTo }),
    );
  const manifest = await repo.manifest(digest);
  if (app === undefined) return { programs: undefined };
  const publicKey = Buffer.from(manifest.integrity.public_key, 'base64');
  if (trustSigner && !(await trust.isTrusted(publicKey, app))) {
    await trustSigner(publicKey);
    const { name } = (await trust.list()).find(({ id }) => id === keyId(publicKey)) ?? {};
    note(context, `The key ${name ?? ''} is now trusted for ${app}. See \`mesh trust ls\`.`);
  }
  const folder = folderOf(app);
  // A prebuilt package specifies the location of its own programs.
  if (!trustSigner || manifest.image || !existsSync(folder)) return { programs: undefined };
  const { PATH, ...env } = manifest.runtime.env;
  const own = { ...manifest, runtime: { ...manifest.runtime, env } };
  const found = withPath({ from: '', manifest: own }, ownPath ?? undefined);
  const wanted = findPrograms(folder, found).manifest.runtime?.env?.['PATH'];
  return { programs: wanted === PATH ? undefined : (wanted ?? null) };
}

/** `name`, or `name` with a suffix if it belongs to another key than `id`. */
const unusedKeyName = (entries: readonly TrustEntry[], name: string, id: string): string =>
  entries.some((entry) => entry.name === name && entry.id !== id)
    ? `${name.slice(0, 54)}-${id.slice(0, 8)}`
    : name;

/**
 * Trusts a key for one app. Key names must be unique, so a user who deploys from several computers
 * gets a suffix.
 */
export async function trustFor(
  home: string,
  app: string,
  { publicKey, signer }: { readonly publicKey: Uint8Array; readonly signer: string },
): Promise<void> {
  const trust = createTrustStore(homePaths(home).trust);
  const id = keyId(publicKey);
  const entries = await trust.list();
  const known = entries.find((entry) => entry.id === id)?.name;
  const name = known ?? unusedKeyName(entries, signer, id);
  await trust.add(publicKey, { name, app });
}

/**
 * Gives `publish` a directory to unpack into, so that the app can start immediately. This requires
 * a parent directory created by a mesh running as this user. Any other mesh unpacks the files
 * itself.
 */
async function withUnpacked(
  { instances }: HomePaths,
  app: string | false | undefined,
  publish: (unpackTo: string | undefined) => Promise<Digest>,
): Promise<Digest> {
  const unpacked = unpackedIn(instances);
  const owner = lstatSync(unpacked, { throwIfNoEntry: false })?.uid;
  // Apps may run as other users, who could not read files that were created under a stricter umask.
  const isReadable = (process.umask() & ~0o022) === 0;
  if (typeof app !== 'string' || owner !== process.getuid?.() || !isReadable)
    return publish(undefined);
  const partial = partialIn(unpacked);
  mkdirSync(partial, { mode: 0o700 });
  try {
    const digest = await publish(partial);
    // A single program is not unpacked.
    if (readdirSync(partial).length > 0)
      moveInPlace(partial, join(unpacked, unpackedName(digest, app)));
    return digest;
  } finally {
    await removeTree(partial);
  }
}

async function serverName(home: string): Promise<string> {
  const { ServerIdentity } = await import('../mesh/servers/server-identity.ts');
  return ServerIdentity.read(home)?.settings.name ?? KEY_NAME;
}

async function ownKey({ home, server, keys, trust }: HomePaths): Promise<KeyFile> {
  const key = await ensureKey(KEY_NAME, keys);
  // Each server has its own key, which all servers trust.
  const name = existsSync(server) ? await serverName(home) : KEY_NAME;
  const store = createTrustStore(trust);
  // A server that this one replaces keeps its entry, because its packages must still start.
  await store.add(key.publicKey, { name: unusedKeyName(await store.list(), name, key.id) });
  return key;
}
