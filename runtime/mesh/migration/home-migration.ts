/**
 * Converts a state directory from version 1 of `home.json` to version 2. Until `finish`, 0.6.0 can still use the
 * directory, because it serves again if an upgrade fails. Each step can be repeated after a crash.
 */
import { globSync, rmSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import type { Variables, Warn } from '../../../actors/workload/ports/instance.ts';
import type { HomePaths } from '../../system/home.ts';
import { HOME_VERSION, readHomeRecord, writeHomeRecord } from '../../system/home-record.ts';
import type { EtcdControlPlane } from '../../workload/fabric/control-plane.etcd.ts';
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
  static async begin(paths: HomePaths): Promise<HomeMigration> {
    const record = readHomeRecord(paths.home);
    const isNeeded = record?.version !== HOME_VERSION;
    if (isNeeded) {
      await listOldValues(paths, record?.release);
      renewPackages(paths);
    }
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
