import { describe, expect, it } from 'vitest';
import { nextBackupMs } from '../../../../runtime/mesh/data/backups.ts';

describe('nextBackupMs', () => {
  const nightly = {
    schedule: '0 3 * * *',
    timeZone: 'Europe/Berlin',
    lastGood: { at: '2026-01-01T02:05Z' },
    failure: null,
  };

  it('returns the first scheduled time after the last backup, or an hour after a failure', () => {
    expect(nextBackupMs(nightly)).toBe(Date.parse('2026-01-02T02:00Z'));
    expect(nextBackupMs({ ...nightly, failure: { at: '2026-01-02T02:01Z' } })).toBe(
      Date.parse('2026-01-02T03:01Z'),
    );
    expect(nextBackupMs({ ...nightly, schedule: null })).toBeNull();
  });
});
