/** The backup target, schedule and last result, stored as `backup.json` in the state directory. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatMinute } from '../../../machines/kernel/quantities.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { Secrets } from '../../workload/secrets.fs.ts';
import type { BackupStatus } from './data-control.ts';

export interface BackupSettings extends Omit<BackupStatus, 'machine' | 'next'> {
  readonly timeZone: string;
  /** `TargetAccess` as JSON, encrypted in the same way as app secrets. */
  readonly sealed: string;
  /** A restore has turned the schedule off, and nobody has set it or turned it off since. */
  readonly isRestored?: true;
}

export interface TargetAccess {
  readonly target: string;
  readonly variables: Readonly<Record<string, string>>;
}

const fileIn = (home: string): string => join(home, 'backup.json');

export const readBackupSettings = (home: string): BackupSettings | undefined =>
  existsSync(fileIn(home))
    ? (JSON.parse(readFileSync(fileIn(home), 'utf8')) as BackupSettings)
    : undefined;

export const writeBackupSettings = (home: string, settings: BackupSettings): Promise<void> =>
  writeFileAtomic(fileIn(home), JSON.stringify(settings), {
    mode: 0o600,
  });

/** The copy of one server's settings that all servers of a mesh have. */
export interface SharedBackup {
  /** The hash of that server's public key. */
  readonly owner: string;
  readonly machine: string;
  readonly settings: BackupSettings;
  /** The server that has changed the copy since the owner last saw it. */
  readonly standIn?: string;
}

const sharedIn = (home: string): string => join(home, 'machine', 'backups.json');

export const readSharedBackups = (home: string): readonly SharedBackup[] =>
  existsSync(sharedIn(home))
    ? (JSON.parse(readFileSync(sharedIn(home), 'utf8')) as SharedBackup[])
    : [];

export const writeSharedBackups = (home: string, all: readonly SharedBackup[]): Promise<void> =>
  writeFileAtomic(sharedIn(home), JSON.stringify(all), { mode: 0o600 });

/** This server's settings, or else those of another server whose target can be read from here. */
export const usableBackupSettings = (home: string): BackupSettings | undefined =>
  readBackupSettings(home) ??
  readSharedBackups(home)
    .map(({ settings }) => settings)
    .filter(({ target }) => !target.startsWith('/') || existsSync(join(target, 'config')))
    .toSorted((a, b) => (b.lastGood?.at ?? '').localeCompare(a.lastGood?.at ?? ''))[0];

export const accessOf = ({ sealed }: BackupSettings, secrets: Secrets): TargetAccess =>
  JSON.parse(secrets.open(sealed)) as TargetAccess;

export const formatLastGood = ({ lastGood }: Pick<BackupStatus, 'lastGood'>): string =>
  lastGood === null
    ? 'There is no good backup yet'
    : `The last good backup is ${lastGood.id} from ${formatMinute(lastGood.at)}`;
