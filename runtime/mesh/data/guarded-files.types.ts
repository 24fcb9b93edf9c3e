import type { SporeFiles } from '../../../actors/workload/ports/instance.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';

export interface RescuedDatabases {
  readonly app: string;
  readonly instance: string;
  /** Whether `paths` are in HOME, which `keep` cannot refer to, instead of the working directory. */
  readonly isInHome: boolean;
  readonly paths: readonly string[];
  readonly archive: string;
}

export interface Rescue extends RescuedDatabases {
  /** False if another instance has replaced this one, so that the app no longer uses the data. */
  readonly isCurrent: boolean;
}

/** A database in the working directory of an instance. */
export interface Source {
  readonly app: string;
  readonly instance: string;
  readonly path: string;
}

export interface CarryRequest {
  readonly app: string;
  readonly digest: Digest;
  readonly volume: string;
  readonly sources: readonly Source[];
}

/** Protects the SQLite databases that this server's instances wrote outside their volumes. */
export interface FileGuard extends AsyncDisposable {
  readonly port: SporeFiles;
  /** Copies the app's stray databases to `rescued/APP`. Rejects with MESH_ERR_DATA_COPY. */
  rescue(app: string): Promise<Rescue[]>;
  /** Saves the databases in the instance directories that the sweep is about to delete. */
  holdLeftovers(keep: ReadonlySet<string>): Promise<void>;
  /** See `CarryOver.plan`. */
  planCarry(request: CarryRequest): Promise<string[]>;
  /** Cleans up after a removed app. Without `withData`, its databases are copied first. */
  forget(app: string, withData: boolean): Promise<void>;
}
