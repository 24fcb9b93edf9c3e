/** The backup target, schedule and last result, stored as `backup.json` in the state directory. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomic } from '../../system/durable.ts';
import type { Secrets } from '../../workload/secrets.fs.ts';
import type { BackupStatus } from './data-control.ts';

export interface BackupSettings extends Omit<BackupStatus, 'machine' | 'next'> {
  readonly timeZone: string;
  /** `TargetAccess` as JSON, encrypted in the same way as app secrets. */
  readonly sealed: string;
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

export const accessOf = ({ sealed }: BackupSettings, secrets: Secrets): TargetAccess =>
  JSON.parse(secrets.open(sealed)) as TargetAccess;

export const lastGoodText = ({ lastGood }: Pick<BackupStatus, 'lastGood'>): string =>
  lastGood === null
    ? 'There is no good backup yet'
    : `The last good backup is ${lastGood.id} from ${lastGood.at.slice(0, 16).replace('T', ' ')} UTC`;
