/** restic is replaced with a script, which lists one backup and restores it from a folder. */
import { chmodSync, existsSync, mkdirSync } from 'node:fs';
import { beforeEach, expect, it, vi } from 'vitest';
import { FORMATS } from '../../../../../runtime/mesh/data/backup-format.ts';
import { writeBackupSettings } from '../../../../../runtime/mesh/data/backup-settings.ts';
import { findBackup, restoreMesh, withAppData } from '../../../../../runtime/mesh/data/restore.ts';
import { outcomeOf } from '../../../../support/durable-world.ts';
import { inMemory } from '../../../../support/fabric-world.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';
import { put } from '../../../../support/scratch.ts';

const REFUSED = 'MESH_ERR_BACKUP_REFUSED';
const folder = scratchPerSpec();
const accessOf = () => ({ target: folder.file('vault'), variables: { RESTIC_PASSWORD: 'a' } });

function restic(script) {
  put(folder.file('bin'), { restic: `#!/bin/sh\n${script}\n` });
  chmodSync(folder.file('bin/restic'), 0o755);
}

beforeEach(() => {
  vi.stubEnv('PATH', `${folder.file('bin')}:${process.env['PATH']}`);
  return () => vi.unstubAllEnvs();
});

it.each([
  [FORMATS.format, FORMATS.fabric, 'resolved'],
  [1, 1, 'resolved'],
  [FORMATS.format + 1, FORMATS.fabric, REFUSED],
  [FORMATS.format, FORMATS.fabric + 1, REFUSED],
])(
  'findBackup checks whether backup format %i with database version %i is supported',
  async (format, fabric, outcome) => {
    const backup = {
      short_id: 'a',
      time: '2026-01-01',
      tags: [`format=${format}`, `fabric=${fabric}`],
    };
    restic(`echo '${JSON.stringify([backup])}'`);
    expect(await outcomeOf(findBackup(accessOf()))).toBe(outcome);
  },
);

it.each([
  ['logs', 'resolved'],
  ['data/shop', REFUSED],
  ['machine', REFUSED],
])(
  'restoreMesh checks whether it may continue if %s appears during the download',
  async (path, outcome) => {
    const [home, saved] = [folder.file('home'), folder.file('saved')];
    for (const one of [home, `${saved}/state`, `${saved}/data/db`])
      mkdirSync(one, { recursive: true, mode: 0o700 });
    await inMemory({ path: `${saved}/state/fabric.sqlite` }).fabric.close();
    const settings = { target: 'a', schedule: null, timeZone: 'UTC', sealed: '' };
    await writeBackupSettings(`${saved}/state`, { ...settings, lastGood: null, failure: null });
    restic(`cp -aT ${saved} ${home}/data/.restoring; mkdir ${home}/${path}`);
    const backup = { id: 'a', at: '2026-01-01T00:00:00Z' };
    expect(await outcomeOf(restoreMesh({ home, access: accessOf(), backup }))).toBe(outcome);
    expect(existsSync(`${home}/data/db`)).toBe(outcome === 'resolved');
  },
);

it('withAppData refuses the backup of another mesh', async () => {
  const source = { home: folder.file('.'), access: accessOf(), backup: { id: 'a', mesh: 'other' } };
  expect(await outcomeOf(withAppData(source, 'db', async () => {}))).toBe(REFUSED);
});
