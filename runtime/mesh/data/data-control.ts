/** The control API for app volumes and backups. */
import type * as zod from 'zod';
import { everyCase } from '../../../machines/kernel/every-case.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import type { OperationsOf } from '../../system/socket/operation.ts';
import type { ReplacedData } from '../../workload/data/replaced.ts';

/** Describes how one app's data was saved. */
export interface SavedData {
  readonly app: string;
  /** True if the data is the output of the app's backup command. */
  readonly byCommand: boolean;
  readonly pausedMs: number;
}

export interface ImportStep {
  readonly app: string;
  /** 16 hex digits. The new data is in `.import-ID` in this server's data directory. */
  readonly id: string;
  /**
   * `stage` transfers the new data to the app's server. `swap` exchanges it with the current data,
   * and a second `swap` undoes that. `drop` deletes the copy that is not in use, which
   * otherwise expires seven days after the last `swap`.
   */
  readonly step: 'stage' | 'swap' | 'drop';
}

export interface DataDescription {
  /** Up to 10,000 of the top-level names in the volume. */
  readonly entries: readonly string[];
  /** Newest first. A `swap` with one of these IDs brings that data back. */
  readonly replaced: readonly ReplacedData[];
}

/** Omitted fields keep their previous values. */
export interface BackupRequest {
  /** A restic repository. */
  readonly target?: string | undefined;
  /** RESTIC_PASSWORD and the credentials for the target. */
  readonly variables?: Readonly<Record<string, string>> | undefined;
  /** A five-field cron expression, or null for no schedule. */
  readonly schedule?: string | null | undefined;
  readonly timeZone?: string | undefined;
}

export interface BackupStatus {
  /** The server that runs the backups, or null for this server. */
  readonly machine: string | null;
  readonly target: string;
  readonly schedule: string | null;
  /** The next scheduled time. All times are RFC 3339. */
  readonly next: string | null;
  readonly lastGood: { readonly id: string; readonly at: string } | null;
  /** The error of the last attempt, if it failed. */
  readonly failure: { readonly message: string; readonly at: string } | null;
}

export interface BackupResult extends BackupStatus {
  readonly id: string;
  readonly bytes: number;
  readonly addedBytes: number;
  readonly data: readonly SavedData[];
}

export interface DataControl {
  /**
   * Yields a directory on this server with a point-in-time copy of the app's data, wherever the app
   * runs. The directory is deleted when iteration stops. Rejects with MESH_ERR_DATA_COPY or
   * MESH_ERR_DATA_MISSING.
   */
  copyData(
    app: string,
    signal?: AbortSignal,
  ): AsyncIterable<SavedData & { readonly folder: string }>;
  /** Lists what an app's volume contains, and the data that imports and restores have replaced. */
  describeData(app: string): Promise<DataDescription>;
  /** Performs one step of an import. The app must be stopped for `swap`. */
  importData(step: ImportStep): Promise<void>;
  /**
   * Creates an empty volume for an app whose data is missing. Rejects with MESH_ERR_FABRIC_INVALID
   * if the data exists.
   */
  initData(app: string): Promise<void>;
  /**
   * Backs up the whole mesh. Rejects with MESH_ERR_BACKUP_TARGET, MESH_ERR_BACKUP_REFUSED or the
   * errors of `copyData`.
   */
  backup(request: BackupRequest): Promise<BackupResult>;
  /** Returns the backup status, or undefined if backups are not configured. */
  backupStatus(): Promise<BackupStatus | undefined>;
}

/** The timeout for operations that read or write all data: enough for a terabyte at 100 Mbit/s. */
export const TRANSFER_TIMEOUT_MS = 24 * 3_600_000;
const TIMEOUT_MS = 30_000;

const ofApp = (z: typeof zod) =>
  z.strictObject({ app: z.string().refine(isName, 'is not a valid app name') });

export const DATA_OPERATIONS = {
  copyData: {
    method: 'POST',
    path: '/v1/apps/:app/data/copies',
    takes: ['app'],
    timeoutMs: null,
    input: ofApp,
  },
  describeData: {
    method: 'GET',
    path: '/v1/apps/:app/data',
    takes: ['app'],
    timeoutMs: TIMEOUT_MS,
    input: ofApp,
  },
  importData: {
    method: 'POST',
    path: '/v1/apps/:app/data/imports',
    timeoutMs: TRANSFER_TIMEOUT_MS,
    input: (z) =>
      ofApp(z).extend({
        id: z.string().regex(/^[0-9a-f]{16}$/),
        step: z.enum(everyCase<ImportStep['step']>()('stage', 'swap', 'drop')),
      }),
  },
  initData: {
    method: 'PUT',
    path: '/v1/apps/:app/data',
    takes: ['app'],
    timeoutMs: TIMEOUT_MS,
    input: ofApp,
  },
  backup: {
    method: 'POST',
    path: '/v1/backups',
    timeoutMs: TRANSFER_TIMEOUT_MS,
    input: (z) =>
      z.strictObject({
        target: z.string().min(1).max(4_096).optional(),
        variables: z.record(z.string(), z.string()).optional(),
        schedule: z.string().max(256).nullable().optional(),
        timeZone: z.string().max(64).optional(),
      }),
  },
  backupStatus: { method: 'GET', path: '/v1/backups', takes: [], timeoutMs: TIMEOUT_MS },
} as const satisfies OperationsOf<DataControl>;
