/** Creates a Coordinator's folder. Documented in `runtime/coordinator-calls.ts`. */
import { mkdirSync, existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { nodeKeyOf } from '../../coordinator/client/coordinator-link.ts';
import {
  CONFIG_DEFAULTS,
  historyOf,
  optionsOf,
  writeCoordinatorConfig,
  readCoordinatorConfig,
  runningIn,
  type CoordinatorConfig,
} from '../../coordinator/coordinator-config.ts';
import {
  coordinatorPaths,
  ensureNodeKey,
  coordinatorName,
} from '../../coordinator/coordinator-identity.ts';
import { createEtcdHistory } from '../../coordinator/history/history.etcd.ts';
import { manifestOf, manifestText, withCoordinator } from '../../coordinator/manifest-template.ts';
import { generateOwnerKey, ownerKeyPath, reuseOwnerKey } from '../../coordinator/owner-keys.ts';
import { etcdOfMesh } from '../../mesh/servers/mesh-etcd.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { readPublicKey } from '../../workload/spore/keys.fs.ts';
import type { CoordinatorOptions } from '../../coordinator/compose-coordinator.ts';
import { freePort } from '../../system/free-port.ts';
import type { HomeOptions, ProgressOptions } from '../deploy-context.ts';
import { deployError } from '../errors.ts';
import { scriptCall } from '../script-call.ts';
import { amendActive, type Change } from './amend.ts';
import { readManifestFile, standbysFor } from './connection.ts';

const TRUST_DOMAIN = 'mesh.local';
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

export interface CoordinatorFolderOptions extends HomeOptions {
  /** The Coordinator's folder. Default: `coordinator` in the state directory. */
  readonly folder?: string | undefined;
}

export interface InitCoordinatorOptions extends CoordinatorFolderOptions, ProgressOptions {
  /**
   * The folder of an existing Coordinator. The new one shares its history and gets no owner keys. If the existing one is
   * running, the new node key is added to its manifest. Default: start a new mesh.
   */
  readonly join?: string | undefined;
  /** A DNS label that is unique among the peers. Default: derived from the node key. */
  readonly name?: string | undefined;
  /** The address to listen on. Default: 127.0.0.1, or this server's address with the `etcd` store. */
  readonly host?: string | undefined;
  /** The port to listen on, or 0 for any free port. Default: 7443, or the next free port with `join`. */
  readonly port?: number | undefined;
  /** The folder of the manifest history. Default: `history` in `folder`, or the history of `join`. */
  readonly history?: string | undefined;
  /** `etcd` stores the history in the etcd of a multi-server mesh. Default: `sqlite`, or the store of `join`. */
  readonly store?: 'sqlite' | 'etcd' | undefined;
  /** The trust domain of the SPIFFE IDs. Default: `mesh.local`. */
  readonly trustDomain?: string | undefined;
  /** The paths of other Coordinators' `node.pub` files, to list in the first manifest. Default: none. */
  readonly peerKeys?: readonly string[] | undefined;
  /** Lists no workload owner, so that the first manifest can never be replaced. Default: false. */
  readonly immutable?: boolean | undefined;
}

export interface CoordinatorFolder {
  readonly folder: string;
  readonly name: string;
  /** The public key that signs the Coordinator's evidence, as 64 hex digits. */
  readonly nodeKey: string;
  /** The folder of the manifest history. */
  readonly history: string;
  /** The path of the first manifest, which is not set yet. Null with `join`. */
  readonly manifest: string | null;
  /** The paths of the owners' private keys. Null with `join`. */
  readonly owners: { readonly workloadOwner: string; readonly seedShareOwner: string } | null;
  /** Set with `join`: whether the node key was added to the active manifest. */
  readonly isNamed?: boolean;
  /** The options for `startCoordinator`. */
  readonly options: CoordinatorOptions;
}

const folderOf = ({ home, folder }: CoordinatorFolderOptions): string =>
  resolve(folder ?? join(home, 'coordinator'));

export const readCoordinatorOptions = (options: CoordinatorFolderOptions) =>
  scriptCall('readCoordinatorOptions', options, ['home'], async () => {
    const folder = folderOf(options);
    return optionsOf(folder, readCoordinatorConfig(folder), () => etcdOfMesh(options.home));
  });

export const initCoordinator = (options: InitCoordinatorOptions): Promise<CoordinatorFolder> =>
  scriptCall('initCoordinator', options, ['home'], async () => ({
    ...(await createFolder(options)),
    options: await readCoordinatorOptions(options),
  }));

export async function createFolder(
  options: InitCoordinatorOptions,
): Promise<Omit<CoordinatorFolder, 'options'>> {
  const folder = folderOf(options);
  const config = await configOf(options);
  const { trustDomain = TRUST_DOMAIN } = options;
  // Validate the manifest's entries with placeholder keys, so that invalid ones leave no half-created folder.
  const placeholders = {
    coordinatorKeys: [...peerKeysOf(options), '0'.repeat(64)],
    workloadOwner: Buffer.of(),
  };
  manifestOf({ trustDomain, nodeKeys: [], workloads: [], ...placeholders });
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  await writeCoordinatorConfig(folder, config);
  return completeFolder(options, config, generateOwnerKey);
}

const peerKeysOf = ({ peerKeys = [] }: InitCoordinatorOptions): string[] =>
  peerKeys.map((file) => hex(readPublicKey(file).publicKey));

/** Creates the folder, or completes one whose creation was interrupted. Returns its path. */
export async function ensureFolder(options: InitCoordinatorOptions): Promise<string> {
  const folder = folderOf(options);
  const paths = coordinatorPaths(folder);
  // A node key without a configuration belongs to a Coordinator that has another owner, which the next line reports.
  if (!existsSync(paths.config) && !existsSync(paths.nodeKey)) await createFolder(options);
  else {
    const config = readCoordinatorConfig(folder);
    if (await isIncomplete(folder, config, options.join))
      await completeFolder(options, config, reuseOwnerKey);
  }
  return folder;
}

async function isIncomplete(folder: string, config: CoordinatorConfig, owner: string | undefined) {
  const { keys, journal } = coordinatorPaths(folder);
  const manifest = join(owner ?? folder, 'manifest.json');
  if (owner === undefined)
    return (
      config.history.folder === CONFIG_DEFAULTS.history.folder &&
      !existsSync(journal) &&
      !existsSync(manifest)
    );
  const nodeKey = hex((await ensureNodeKey(keys)).publicKey);
  return withCoordinator(readManifestFile(manifest).manifest, nodeKey) !== undefined;
}

/** Creates the keys and the first manifest, or adds a joining Coordinator to its owner's manifest. */
async function completeFolder(
  options: InitCoordinatorOptions,
  config: CoordinatorConfig,
  ownerKey: typeof generateOwnerKey,
): Promise<Omit<CoordinatorFolder, 'options'>> {
  const { home, join: owner, trustDomain = TRUST_DOMAIN } = options;
  const folder = folderOf(options);
  const paths = coordinatorPaths(folder);
  const key = await ensureNodeKey(paths.keys);
  const result = {
    folder,
    name: config.name ?? coordinatorName(key),
    nodeKey: hex(key.publicKey),
    history: historyOf(folder, config).folder,
  };
  if (owner !== undefined) {
    const isNamed = await admitCoordinator(owner, result.nodeKey, options);
    return { ...result, manifest: null, owners: null, isNamed };
  }
  const [workload, seedShare] = await Promise.all([
    ownerKey(paths.keys, 'workload-owner'),
    ownerKey(paths.keys, 'seed-share-owner'),
  ]);
  const manifest = join(folder, 'manifest.json');
  const template = manifestOf({
    trustDomain,
    coordinatorKeys: [result.nodeKey, ...peerKeysOf(options)],
    nodeKeys: [hex((await nodeKeyOf(home)).publicKey)],
    workloads: [],
    workloadOwner: workload.publicKey,
    seedShareOwner: seedShare.publicKey,
  });
  const first =
    options.immutable === true ? { ...template, workloadOwnerKeyDigests: [] } : template;
  await writeFileAtomic(manifest, manifestText(first));
  const files = { workloadOwner: workload.keyPath, seedShareOwner: seedShare.keyPath };
  return { ...result, manifest, owners: files };
}

async function configOf(options: InitCoordinatorOptions): Promise<CoordinatorConfig> {
  const { home, join: owner, name } = options;
  const joined = (owner !== undefined && historyToJoin(owner)) || CONFIG_DEFAULTS.history;
  const history = {
    store: options.store ?? joined.store,
    // The option is relative to the working directory, not to the Coordinator's folder.
    folder: options.history === undefined ? joined.folder : resolve(options.history),
  };
  const isEtcd = history.store === 'etcd';
  // Coordinators on other servers must be able to reach this one.
  const host = options.host ?? (isEtcd ? etcdOfMesh(home).address : CONFIG_DEFAULTS.host);
  if (owner !== undefined) await checkHistoryToJoin(history, home);
  const isSecond = owner !== undefined && !isEtcd;
  const port =
    options.port ?? (isSecond ? await freePort(CONFIG_DEFAULTS.port + 1) : CONFIG_DEFAULTS.port);
  return { ...CONFIG_DEFAULTS, ...(name !== undefined && { name }), host, port, history };
}

/* Adding a Coordinator to a mesh whose owner's folder is on this server. */

/**
 * Returns the history location of the owner's Coordinator, if that Coordinator is on this server.
 */
function historyToJoin(owner: string): CoordinatorConfig['history'] | undefined {
  if (!existsSync(coordinatorPaths(owner).config)) return undefined;
  return historyOf(owner, readCoordinatorConfig(owner));
}

/**
 * Checks that the history exists. Otherwise the joining Coordinator would start a separate mesh.
 */
async function checkHistoryToJoin(
  { folder, store }: CoordinatorConfig['history'],
  home: string,
): Promise<void> {
  if (store === 'etcd') {
    if ((await createEtcdHistory(etcdOfMesh(home)).latest()) !== null) return;
    throw deployError(
      'MESH_ERR_CLI_INPUT',
      'Cannot join the mesh: its etcd contains no manifest history.',
      {
        hint: 'Create the first Coordinator without --join, and set a manifest.',
      },
    );
  }
  if (existsSync(join(folder, 'history.sqlite'))) return;
  throw deployError(
    'MESH_ERR_CLI_INPUT',
    `Cannot join the mesh: ${folder} contains no manifest history.`,
    {
      hint: 'Specify the history folder with --history.',
    },
  );
}

/**
 * Adds the node key to the active manifest. Returns false if the owner's key or a running
 * Coordinator is not on this server, in which case the owner must add it. Throws the errors of
 * `amendActive`.
 */
async function admitCoordinator(
  owner: string,
  nodeKey: string,
  { home, onProgress, signal }: InitCoordinatorOptions,
): Promise<boolean> {
  const keyPath = ownerKeyPath(coordinatorPaths(owner).keys, 'workload-owner');
  const target = { folder: owner, home, onProgress, signal };
  if (!existsSync(keyPath)) return false;
  if (!(await runningIn(owner)) && (await standbysFor(target))[0]?.state !== 'ready') return false;

  const change: Change = (manifest) => withCoordinator(manifest, nodeKey);
  await amendActive(target, change);
  return true;
}
