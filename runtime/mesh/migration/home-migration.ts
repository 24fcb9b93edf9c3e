/**
 * Converts a state directory from version 1 of `home.json` to version 2. Until `finish`, 0.6.0 can still use the
 * directory, because it serves again if an upgrade fails. Each step can be repeated after a crash.
 */
import { existsSync, globSync, rmSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import type { Variables, Warn } from '../../../actors/workload/ports/instance.ts';
import { systemClock } from '../../system/clock.system.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import { HOME_VERSION, readHomeRecord, writeHomeRecord } from '../../system/home-record.ts';
import type { EtcdControlPlane } from '../../workload/fabric/control-plane.etcd.ts';
import { withDatabase } from '../../workload/fabric/database.ts';
import { planRows } from '../../workload/fabric/records.ts';
import type { EdgeSettings } from '../ingress/compose-edge.ts';
import { LOCAL_PROXIES, assumedProxiesPath, mayAssumeProxy } from '../ingress/proxy-trust.ts';
import { findOldValues, listOldValues, listPath, type Escaping } from './old-values.ts';

/** Marks and copies that only version 1 has. */
const OBSOLETE = ['repo/.swept-since', 'services/.proxied-*', 'machine/earlier.json'];

/**
 * Releases before 0.3.0 kept unused packages forever. Later ones counted their age from the mark of the first
 * sweep, so no package may be older than that.
 */
function renewPackages({ repo }: HomePaths): void {
  const since =
    statSync(join(repo, '.swept-since'), { throwIfNoEntry: false })?.mtime ?? new Date();
  for (const path of globSync('*.spore', { cwd: repo }).map((name) => join(repo, name)))
    if (statSync(path).mtime < since) utimesSync(path, since, since);
}

/** Releases up to 0.6.0 trusted every local proxy. A mesh with domains and no public port is behind one. */
async function keepLocalProxy(paths: HomePaths, edge: EdgeSettings): Promise<void> {
  if (!mayAssumeProxy(edge) || !existsSync(paths.fabric)) return;
  const plans = withDatabase(paths.fabric, systemClock, planRows);
  if (edge.pageHost === undefined && !plans.some(({ hosts }) => hosts !== undefined)) return;
  const text = `${JSON.stringify(LOCAL_PROXIES)}\n`;
  await writeFileAtomic(assumedProxiesPath(paths), text, { mode: 0o600 });
}

export class HomeMigration {
  /** False if the directory already has today's version. */
  readonly isNeeded: boolean;
  readonly #paths: HomePaths;
  #pending: Escaping | undefined;

  private constructor(paths: HomePaths, isNeeded: boolean) {
    this.isNeeded = isNeeded;
    this.#paths = paths;
  }

  /** Call this before the repository, the fabric and the hidden keys are opened. */
  static async begin(paths: HomePaths, edge: EdgeSettings = {}): Promise<HomeMigration> {
    const record = readHomeRecord(paths.home);
    const isNeeded = record?.version !== HOME_VERSION;
    if (isNeeded) {
      await listOldValues(paths, record?.release);
      renewPackages(paths);
    }
    // A directory without a record may be a restored backup of this release.
    if (isNeeded && record !== undefined) await keepLocalProxy(paths, edge);
    return new HomeMigration(paths, isNeeded);
  }

  /** Call this once the fabric has caught up with the other servers. */
  async escapeValues(controlPlane: EtcdControlPlane | undefined, warn: Warn): Promise<void> {
    this.#pending = await findOldValues(this.#paths, controlPlane);
    // The other servers may need this one for a quorum, so it starts anyway, and `guard` tries again.
    await this.#escapePending().catch((error: unknown) =>
      warn('escaping the variables of 0.3.0 or earlier', error),
    );
  }

  async #escapePending(): Promise<void> {
    await this.#pending?.run();
    this.#pending = undefined;
  }

  /** Keeps an instance from starting with a value that is not escaped yet. */
  guard(variables: Variables): Variables {
    return {
      of: async (record, ...rest) => {
        if (this.#pending?.apps.has(record.app)) await this.#escapePending();
        return variables.of(record, ...rest);
      },
    };
  }

  /** From now on, 0.6.0 refuses the directory. */
  finish(): void {
    const { home } = this.#paths;
    writeHomeRecord(this.#paths, HOME_VERSION);
    for (const name of globSync(OBSOLETE, { cwd: home })) rmSync(join(home, name));
    if (this.#pending === undefined) rmSync(listPath(this.#paths), { force: true });
  }
}
