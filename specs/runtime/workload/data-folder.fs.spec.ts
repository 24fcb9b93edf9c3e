import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { ensureDataFolder, moveDataOutside } from '../../../runtime/workload/data-folder.fs.ts';
import { scratch } from '../../support/scratch.ts';
import { errorWith } from '../../support/thrown-code.ts';

/** Not in /tmp: folders there may be emptied, so that no data is put there. */
function folders() {
  const folder = mkdtempSync('/dev/shm/mesh-spec-');
  const paths = { data: join(folder, 'home/data'), instances: join(folder, 'apps/id') };
  mkdirSync(dirname(paths.data), { recursive: true });
  return { ...paths, [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
}

function putOldData({ data }: { readonly data: string }): void {
  mkdirSync(join(data, 'shop'), { recursive: true });
  writeFileSync(join(data, 'shop/notes'), 'kept');
}

const notesOf = ({ data }: { readonly data: string }): string =>
  readFileSync(join(data, 'shop/notes'), 'utf8');

describe('the app data directory', () => {
  it('is created next to the instance directories', () => {
    using paths = folders();
    ensureDataFolder(paths);
    expect(dirname(realpathSync(paths.data))).toBe(paths.instances);
  });

  it('is not recreated if it has disappeared', () => {
    using paths = folders();
    ensureDataFolder(paths);
    rmSync(realpathSync(paths.data), { recursive: true });
    expect(() => ensureDataFolder(paths)).toThrow(errorWith('MESH_ERR_DATA_MISSING', '@data-'));
  });

  it('receives the data that an earlier release stored in the state directory', () => {
    using paths = folders();
    putOldData(paths);
    ensureDataFolder(paths);
    expect(realpathSync(paths.data)).toBe(paths.data);
    moveDataOutside(paths);
    expect(dirname(realpathSync(paths.data))).toBe(paths.instances);
    expect(notesOf(paths)).toBe('kept');
    moveDataOutside(paths);
    expect(notesOf(paths)).toBe('kept');
  });

  it.each(['before', 'after'])(
    'completes a move that was interrupted %s the data was renamed',
    (when) => {
      using paths = folders();
      putOldData(paths);
      const target = join(paths.instances, '@data-1');
      mkdirSync(paths.instances, { recursive: true });
      symlinkSync(target, `${paths.data}.next`);
      if (when === 'after') renameSync(paths.data, target);
      moveDataOutside(paths);
      expect(realpathSync(paths.data)).toBe(target);
      expect(notesOf(paths)).toBe('kept');
      expect(existsSync(`${paths.data}.next`)).toBe(false);
    },
  );

  it('stays in the state directory if the new location is temporary', () => {
    using paths = folders();
    using temporary = scratch();
    putOldData(paths);
    moveDataOutside({ data: paths.data, instances: temporary.file('apps') });
    expect(realpathSync(paths.data)).toBe(paths.data);
    expect(notesOf(paths)).toBe('kept');
  });
});
