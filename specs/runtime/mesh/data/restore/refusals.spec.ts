/** restic is replaced with a script, which lists one backup and restores it from a folder. */
import { chmodSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { beforeEach, expect, it, vi } from 'vitest';
import { FORMATS } from '../../../../../runtime/mesh/data/backup-format.ts';
import { writeBackupSettings } from '../../../../../runtime/mesh/data/backup-settings.ts';
import { Restic } from '../../../../../runtime/mesh/data/restic.ts';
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

/** Newest first. `d` is a partial backup of 0.6.0, which does not say that it lacks `wiki`. */
const HISTORY = {
  a: { tags: ['mycelium-mesh-partial', 'lacks=blog', 'lacks=wiki'], has: 'shop' },
  b: { tags: ['mycelium-mesh-partial', 'lacks=blog', 'lacks=wiki'], has: 'shop' },
  c: { tags: ['mycelium-mesh-partial', 'lacks=wiki'], has: 'blog shop' },
  d: { tags: ['mycelium-mesh-partial'], has: 'blog shop wiki-old' },
  e: { tags: ['mycelium-mesh'], has: 'blog shop wiki' },
  f: { tags: ['mycelium-mesh'], has: 'blog deleted shop wiki' },
};

function resticWithHistory() {
  const all = Object.entries(HISTORY).map(([id, { tags }], age) => ({
    short_id: id,
    time: `2026-01-0${9 - age}`,
    tags: [...tags, 'format=1', 'fabric=1'],
  }));
  const listings = Object.entries(HISTORY).map(
    ([id, { has }]) => `*' ${id} /data') printf '/data/%s\\n' ${has};;`,
  );
  restic(`case "$*" in
    *snapshots*) echo '${JSON.stringify(all)}';;
    *--dry-run*) echo '${JSON.stringify([{ remove: all.slice(1) }])}';;
    *--prune*) echo "$*" > ${folder.file('removed')};;
    ${listings.join('\n')}
  esac`);
}

it.each([
  ['shop', 'a'],
  ['blog', 'c'],
  ['wiki', 'e'],
  ['deleted', 'f'],
  ['unknown', REFUSED],
  [undefined, REFUSED],
])('findBackup takes the newest backup that has the volume %s', async (volume, expected) => {
  resticWithHistory();
  const found = findBackup(accessOf(), undefined, volume);
  expect(
    await found.then(
      ({ id }) => id,
      ({ code }) => code,
    ),
  ).toBe(expected);
});

it('Restic.removeOld spares the last complete backup and the last copy of a volume', async () => {
  resticWithHistory();
  await new Restic(accessOf().target, accessOf().variables).removeOld();
  expect(readFileSync(folder.file('removed'), 'utf8')).toMatch(/--prune b d f\n$/);
});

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
