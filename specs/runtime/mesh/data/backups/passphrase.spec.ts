import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { accessOf, readBackupSettings } from '../../../../../runtime/mesh/data/backup-settings.ts';
import { Backups } from '../../../../../runtime/mesh/data/backups.ts';
import { ensureHome } from '../../../../../runtime/system/home.ts';
import { createSecrets } from '../../../../../runtime/workload/secrets.fs.ts';
import { inMemory } from '../../../../support/fabric-world.ts';
import { scratch } from '../../../../support/scratch.ts';
import { expectRefusal } from '../../../../support/thrown-code.ts';

/** Stands in for restic. Only the passphrase `good` opens a repository, and `full` takes no backup. */
const RESTIC = `#!/bin/sh
[ "$RESTIC_PASSWORD" = good ] || { echo 'Fatal: wrong password or no key found' >&2; exit 1; }
case "$2 $RESTIC_REPOSITORY" in
  snapshots*) echo '[]' ;;
  backup*/full) echo 'Fatal: no space left on device' >&2; exit 1 ;;
  backup*) echo '{"message_type":"summary","snapshot_id":"12345678"}' ;;
esac
`;

describe('Backups', () => {
  it('never replaces a working target or passphrase with one that failed', async () => {
    using folder = scratch();
    mkdirSync(folder.file('bin'));
    writeFileSync(folder.file('bin/restic'), RESTIC, { mode: 0o755 });
    vi.stubEnv('PATH', `${folder.file('bin')}:${process.env.PATH}`);
    onTestFinished(() => vi.unstubAllEnvs());
    const paths = ensureHome(folder.file('home'));
    await using store = inMemory({ path: paths.fabric });
    const secrets = createSecrets(paths.secrets);
    const data = { apps: async () => [], newCopyPath: () => folder.file('copy') };
    const backups = new Backups({ ...store, paths, secrets }, data);
    const access = (target, RESTIC_PASSWORD) => ({
      target: folder.file(target),
      variables: { RESTIC_PASSWORD },
    });
    const fails = (request) => expectRefusal(backups.run(request), 'MESH_ERR_BACKUP_TARGET');

    await fails(access('disk', 'wrong'));
    expect(readBackupSettings(paths.home)).toBeUndefined();

    await backups.run(access('disk', 'good'));
    for (const request of [
      access('disk', 'wrong'),
      { variables: { RESTIC_PASSWORD: 'wrong' } },
      access('other', 'wrong'),
      access('full', 'good'),
      { target: folder.file('full') },
    ]) {
      await fails(request);
      expect(accessOf(readBackupSettings(paths.home), secrets)).toEqual(access('disk', 'good'));
    }
    expect(await backups.run({})).toMatchObject({ id: '12345678', failure: null });
  });
});
