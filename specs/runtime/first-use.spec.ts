/** Whatever is created on first use is created once, even if several callers need it at the same time. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  CONFIG_DEFAULTS,
  writeCoordinatorConfig,
} from '../../runtime/coordinator/coordinator-config.ts';
import { branchOf, openRepository } from '../../runtime/deploy/git/repository.ts';
import { createFileAtomic } from '../../runtime/system/durable.ts';
import { isListening } from '../../runtime/system/socket/is-listening.ts';
import { Database } from '../../runtime/system/sqlite/database.ts';
import { withFileLock } from '../../runtime/system/sqlite/file-lock.sqlite.ts';
import { createSecrets } from '../../runtime/workload/secrets.fs.ts';
import { ensureKey, readPublicKey } from '../../runtime/workload/spore/keys.fs.ts';
import { scratchPerSpec } from '../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const CALLERS = ['a', 'b', 'c', 'd'];

describe('concurrent first use', () => {
  it('creates a file once, with the content of the caller that succeeded', async () => {
    const path = folder.file('file');
    const created = await Promise.all(CALLERS.map((text) => createFileAtomic(path, text)));
    expect(CALLERS.filter((_, index) => created[index])).toEqual([readFileSync(path, 'utf8')]);
    expect(readdirSync(folder.path)).toEqual(['file']);
  });

  it('gives every caller the same signing key', async () => {
    const keys = await Promise.all(CALLERS.map(() => ensureKey('mine', folder.path)));
    const { id } = readPublicKey(folder.file('mine.pub'));
    expect(keys.map((key) => key.id)).toEqual(CALLERS.map(() => id));
  });

  it('keeps the secret of every caller readable', async () => {
    const path = folder.file('secrets');
    const secrets = createSecrets(path);
    const slow = secrets.seal('slow');
    // Another process creates the key while the first caller is still writing its own.
    writeFileSync(path, randomBytes(32));
    const sealed = await Promise.all([slow, secrets.seal('fast')]);
    expect(sealed.map((one) => secrets.open(one))).toEqual(['slow', 'fast']);
  });

  it('lets only one caller create a Coordinator', async () => {
    const calls = CALLERS.map((name) =>
      writeCoordinatorConfig(folder.path, { ...CONFIG_DEFAULTS, name }),
    );
    const refused = (await Promise.allSettled(calls)).flatMap(({ reason }) => reason?.code ?? []);
    expect(refused).toEqual(Array(3).fill('MESH_ERR_COORDINATOR_INITIALISED'));
  });

  it('waits for another push that is configuring the Git repository', async () => {
    const repository = await openRepository(folder.path, 'shop');
    const opened = await withFileLock(folder.file('git'), 0, async () => {
      writeFileSync(`${repository}/config.lock`, '');
      const waiting = openRepository(folder.path, 'shop');
      // The other push runs more Git commands than the waiting one needs to fail.
      for (const _ of CALLERS) await branchOf(repository);
      rmSync(`${repository}/config.lock`);
      return { waiting };
    });
    expect(await opened.result.waiting).toBe(repository);
  });

  it('keeps a database locked after a second open in the same process failed', () => {
    const path = folder.file('store.sqlite');
    const migrations = ['CREATE TABLE one (value)'];
    const options = { path, applicationId: 1, migrations, error: (fault) => new Error(fault) };
    const first = new Database(options);
    expect(() => new Database(options)).toThrow('locked');
    const read = `new (require('node:sqlite').DatabaseSync)(process.argv[1]).exec('SELECT * FROM one')`;
    const other = spawnSync(process.execPath, ['-e', read, path], { encoding: 'utf8' });
    first.close();
    expect(other.stderr).toContain('database is locked');
  });
});

describe('isListening', () => {
  it(
    'reports a missing socket even if the event loop is blocked beyond its timeout',
    { tags: ['slow'] },
    async () => {
      const { promise, resolve } = Promise.withResolvers();
      // Block in the check phase, so that the timers run before the failed connection is reported.
      setImmediate(() => {
        resolve(isListening(folder.file('mesh.sock')));
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_050);
      });
      expect(await promise).toBe(false);
    },
  );
});
