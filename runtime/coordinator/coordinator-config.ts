/**
 * Reads and writes `coordinator.json` (version 1), the configuration in a Coordinator's directory.
 * Paths are relative to that directory.
 */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { z } from 'zod';
import { coordinatorError } from '../../machines/coordinator/errors.ts';
import { isName } from '../../machines/kernel/ids.ts';
import { createPeerFolder, type KnownPeer } from './history/peers.fs.ts';
import { systemClock } from '../system/clock.system.ts';
import { readKey } from '../workload/spore/keys.fs.ts';
import { createFileAtomic } from '../system/durable.ts';
import { plainJson, readSavedText } from '../system/saved-text.ts';
import type { CoordinatorOptions } from './compose-coordinator.ts';
import type { EtcdHistoryOptions } from './history/history.etcd.ts';
import { createEtcdPeers } from './history/peers.etcd.ts';
import { coordinatorPaths, PEERS_FOLDER, coordinatorName } from './coordinator-identity.ts';

const PEERS_MAX = 32;

const configSchema = z.strictObject({
  version: z.literal(1),
  /** Must be unique among peers. Default: derived from the node key. */
  name: z.string().refine(isName, 'must be a lower-case DNS label').exactOptional(),
  host: z.string().min(1).max(253),
  /** Use 0 for any free port. */
  port: z.int().min(0).max(65_535),
  history: z.strictObject({
    /** A configuration from 0.1.0 may have `fs`. That store's files are imported when the database is opened. */
    store: z.enum(['sqlite', 'etcd']).or(z.literal('fs').transform(() => 'sqlite' as const)),
    folder: z.string().min(1),
  }),
  /** Peers on other servers. Peers that share the history are discovered automatically. */
  peers: z
    .array(
      z.strictObject({
        name: z.string().refine(isName),
        host: z.string().min(1).max(253),
        port: z.int().min(1).max(65_535),
      }),
    )
    .max(PEERS_MAX),
  /** With `files`, AMD's and Intel's collateral is read from `collateral/` and never downloaded. */
  collateral: z.enum(['fetch', 'files']).exactOptional(),
});

export type CoordinatorConfig = z.output<typeof configSchema>;

/** The configuration of a directory that has no `coordinator.json`. */
export const CONFIG_DEFAULTS: CoordinatorConfig = {
  version: 1,
  host: '127.0.0.1',
  port: 7443,
  history: { store: 'sqlite', folder: 'history' },
  peers: [],
};

/**
 * Creates the file. Rejects with MESH_ERR_COORDINATOR_INITIALISED if it already exists, and with
 * MESH_ERR_COORDINATOR_CONFIG if it could not be read back.
 */
export async function writeCoordinatorConfig(
  folder: string,
  config: CoordinatorConfig,
): Promise<void> {
  const { config: path } = coordinatorPaths(folder);
  const invalid = faultIn(config);
  if (invalid !== undefined)
    throw coordinatorError('MESH_ERR_COORDINATOR_CONFIG', `Cannot create ${path}: ${invalid}.`, {
      hint: 'Correct that option.',
    });
  const text = `${JSON.stringify(config, null, 2)}\n`;
  if (!(await createFileAtomic(path, text, { mode: 0o600 })))
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_INITIALISED',
      `${folder} already contains a Coordinator.`,
    );
}

/** Reads the file. Throws MESH_ERR_COORDINATOR_CONFIG if it is missing or malformed. */
export function readCoordinatorConfig(folder: string): CoordinatorConfig {
  const { config: path } = coordinatorPaths(folder);
  const invalid = (found: string, cause?: unknown): Error =>
    coordinatorError('MESH_ERR_COORDINATOR_CONFIG', `Cannot load ${path}: ${found}.`, { cause });
  if (!existsSync(path)) throw invalid('there is no Coordinator in this folder');
  let value: unknown;
  try {
    value = JSON.parse(plainJson(readSavedText(path)));
  } catch (cause) {
    throw invalid('the file is not valid JSON', cause);
  }
  const fault = faultIn(value);
  if (fault !== undefined) throw invalid(fault);
  return configSchema.parse(value);
}

const faultIn = (value: unknown): string | undefined =>
  configSchema
    .safeParse(value)
    .error?.issues.map(({ path, message }) => `${path.join('.')}: ${message}`)
    .join('; ');

/**
 * Builds the options for `startCoordinator`. `etcd` is called only if the history is stored in
 * etcd.
 */
export function optionsOf(
  folder: string,
  config: CoordinatorConfig,
  etcd: () => EtcdHistoryOptions,
): CoordinatorOptions {
  const { version: _, history: __, ...options } = config;
  const location = historyOf(folder, config);
  const history = {
    folder: location.folder,
    ...(location.store === 'etcd' && { etcd: etcd() }),
  };
  return { ...options, folder, history };
}

/** Returns the history settings with an absolute path. */
export const historyOf = (
  folder: string,
  { history }: CoordinatorConfig,
): CoordinatorConfig['history'] => ({
  ...history,
  folder: resolve(folder, history.folder),
});

/**
 * Returns the address that a directory's Coordinator has announced, or undefined if it is not
 * running. A directory without `coordinator.json` belongs to a mesh's own Coordinator. Rejects with
 * MESH_ERR_COORDINATOR_CONFIG or MESH_ERR_KEY_*.
 */
export async function runningIn(folder: string): Promise<KnownPeer | undefined> {
  const paths = coordinatorPaths(folder);
  const hasConfig = existsSync(paths.config);
  // If there is no key either, let `readCoordinatorConfig` report that there is no Coordinator.
  const config =
    hasConfig || !existsSync(paths.nodeKey) ? readCoordinatorConfig(folder) : CONFIG_DEFAULTS;
  const name = config.name ?? coordinatorName(readKey(paths.nodeKey));
  const location = historyOf(folder, config);
  const peers = createPeerFolder({
    folder: join(location.folder, PEERS_FOLDER),
    name: '',
    clock: systemClock,
  });
  return (await peers.list()).find((one) => one.name === name && one.isLive);
}

/** Lists the other Coordinators that may be running on the directory's history, ready ones first. */
export async function peersOfFolder(
  folder: string,
  etcd: () => EtcdHistoryOptions,
): Promise<KnownPeer[]> {
  const config = readCoordinatorConfig(folder);
  const name = config.name ?? coordinatorName(readKey(coordinatorPaths(folder).nodeKey));
  const location = historyOf(folder, config);
  const local = createPeerFolder({
    folder: join(location.folder, PEERS_FOLDER),
    name,
    configured: config.peers,
    clock: systemClock,
  });

  const directory = location.store === 'etcd' ? createEtcdPeers(etcd(), name, local) : local;
  const live = (await directory.list()).filter(({ isLive }) => isLive);
  return live.toSorted((a, b) => Number(b.state === 'ready') - Number(a.state === 'ready'));
}
