/** Folders of Coordinators that 69e8fdd made, opened by this release: what it served last, and a history in files. */
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { decodeTransition } from '../../machines/coordinator/transition.ts';
import { coordinatorPaths } from '../../runtime/coordinator/coordinator-identity.ts';
import { readCoordinatorConfig } from '../../runtime/coordinator/coordinator-config.ts';
import { createSqliteHistory } from '../../runtime/coordinator/history/history.sqlite.ts';
import { createMinimumGenerationFile } from '../../runtime/coordinator/history/minimum-generation.fs.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { scratch } from '../support/scratch.ts';

async function opened(folder, name) {
  const file = join(import.meta.dirname, '69e8fdd', `${name}.tar.gz`);
  await execa('tar', ['xzf', file, '-C', folder.path]);
  return coordinatorPaths(folder.file('coordinator'));
}

describe('a Coordinator of 69e8fdd', () => {
  it('refuses a generation older than the last one it served', async () => {
    using folder = scratch();
    const paths = await opened(folder, 'coordinator-rolled-back');
    const floor = join(paths.folder, 'floor.json');
    cpSync(floor, folder.file('floor.json'));
    expect((await createMinimumGenerationFile(paths.minimum).read())?.generation).toBe(2);
    expect(existsSync(floor)).toBe(false);

    const store = createMinimumGenerationFile(paths.minimum);
    expect((await store.read())?.generation).toBe(2);
    await store.raise({ generation: 3, transition: 'ab'.repeat(32) });
    // A file that comes back, as from a backup, lowers nothing.
    cpSync(folder.file('floor.json'), floor);
    expect((await createMinimumGenerationFile(paths.minimum).read())?.generation).toBe(3);
  });

  it('keeps the history that it stored in files', async () => {
    using folder = scratch();
    const paths = await opened(folder, 'coordinator-fs');
    expect(readCoordinatorConfig(paths.folder).history.store).toBe('sqlite');
    const path = join(paths.history, 'history.sqlite');
    const history = createSqliteHistory({ path, clock: systemClock });
    const latest = await history.latest();
    const bytes = await history.get('transitions', latest.transition);
    const { manifest } = decodeTransition(bytes);
    expect(JSON.parse(Buffer.from(await history.get('manifests', manifest)))).toMatchObject({
      kind: 'MeshManifest',
    });
    await history.close();
    // Opened again, it is the database that counts.
    cpSync(
      join(paths.history, 'transitions', latest.transition),
      join(paths.history, 'transitions', 'latest'),
    );
    const again = createSqliteHistory({ path, clock: systemClock });
    expect(await again.latest()).toEqual(latest);
    await again.close();
  });
});
