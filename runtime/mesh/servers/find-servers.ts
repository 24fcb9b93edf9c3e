import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { rootsFile } from '../../coordinator/built-in/roots.fs.ts';
import { systemClock } from '../../system/clock.system.ts';
import { homePaths, type HomePaths } from '../../system/home.ts';
import type { Servers } from './servers.ts';
import type { MachineOptions } from './open-servers.ts';

export interface FindServersOptions {
  readonly paths: HomePaths;
  readonly warn: Warn;
  readonly machine?: MachineOptions;
  readonly nodes?: number;
  readonly clock?: Clock;
}

/**
 * Calls `openServers` through a lazy import, so that a single-server mesh never loads the
 * multi-server code.
 */
export async function findServers(given: FindServersOptions): Promise<Servers | undefined> {
  const { paths, warn, nodes: agents, machine: options = {}, clock = systemClock } = given;
  const { address, advertise, invitation, isLast } = options;
  const isSingleServer = [address, advertise, invitation, isLast].every((one) => one === undefined);
  if (isSingleServer && !existsSync(paths.server)) return undefined;
  const { openServers } = await import('./open-servers.ts');
  return openServers({ paths, clock, wanted: options, nodes: agents, warn });
}

/**
 * Makes the check of `findServers` for servers that are too old, while another runtime still uses
 * the state directory. Changes nothing. Rejects with MESH_ERR_MACHINE_VERSION.
 */
export async function checkServerVersions(home: string): Promise<void> {
  const paths = homePaths(home);
  if (existsSync(paths.server)) await (await import('./open-servers.ts')).checkVersions(paths);
}

/** Deletes what a server shared with the mesh that it has left, so that it next starts as a single server. */
export async function forgetMesh(servers: Servers | undefined, paths: HomePaths): Promise<void> {
  if (servers?.hasLeft !== true) return;
  const { fabric, secrets, home, server: own } = paths;
  for (const path of [fabric, `${fabric}-wal`, `${fabric}-shm`, secrets, rootsFile(home), own])
    await rm(path, { recursive: true, force: true });
}
