import { randomBytes } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { nextBackupMs } from '../../../../runtime/mesh/data/backups.ts';
import { startMesh } from '../../../../runtime/mesh/mesh.ts';
import {
  readBackupSettings,
  writeBackupSettings,
} from '../../../../runtime/mesh/data/backup-settings.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import { tmpfs } from '../../../support/tmpfs.ts';
import { eventually } from '../../../support/until.ts';

const variables = { RESTIC_PASSWORD: 'four words of mine' };

describe('nextBackupMs', () => {
  const nightly = {
    schedule: '0 3 * * *',
    timeZone: 'Europe/Berlin',
    lastGood: { at: '2026-01-01T02:05Z' },
    failure: null,
  };

  it('is the first time after the last backup, or an hour after a failure', () => {
    expect(nextBackupMs(nightly)).toBe(Date.parse('2026-01-02T02:00Z'));
    expect(nextBackupMs({ ...nightly, failure: { at: '2026-01-02T02:01Z' } })).toBe(
      Date.parse('2026-01-02T03:01Z'),
    );
    expect(nextBackupMs({ ...nightly, schedule: null })).toBeNull();
  });
});

describe('Backups', { ...needs('restic', 'mount'), tags: ['slow'] }, () => {
  it('fails on a full target, tells of it, and succeeds by its schedule when there is room', async () => {
    using dir = scratch();
    using disk = tmpfs(dir, 'size=256k');
    const home = dir.file('home');
    const mesh = await startMesh({ home, port: 0, nodes: 1 });
    try {
      await expect(
        mesh.backup({ target: disk.path, variables, schedule: 'nightly' }),
      ).rejects.toThrow(errorWith('MESH_ERR_BACKUP_REFUSED', 'cron'));
      writeFileSync(dir.file('home/large'), randomBytes(500_000));
      await expect(
        mesh.backup({ target: disk.path, variables, schedule: '0 3 29 2 *' }),
      ).rejects.toThrow(errorWith('MESH_ERR_BACKUP_TARGET', 'no space left'));
      await eventually(async () =>
        expect((await mesh.notices()).troubles.map(({ kind }) => kind)).toContain('backup'),
      );

      rmSync(dir.file('home/large'));
      const failure = { message: 'Long ago.', at: '2020-01-01T00:00Z' };
      await writeBackupSettings(home, { ...readBackupSettings(home), failure });
      await eventually(async () =>
        expect(await mesh.backupStatus()).toMatchObject({
          failure: null,
          lastGood: { id: expect.any(String) },
        }),
      );
    } finally {
      await mesh.stop();
    }
  });
});
