import { spawn } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { hostname } from 'node:os';
import { expect, it } from 'vitest';
import { Restic } from '../../runtime/mesh/data/restic.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

it('removes the backup lock of a removed host, and of no other host', needs('restic'), async () => {
  using folder = scratch();
  const variables = { RESTIC_PASSWORD: 'words' };
  const restic = new Restic(folder.path, variables);
  await restic.list(true);
  const env = { ...process.env, ...variables, RESTIC_REPOSITORY: folder.path };
  // It holds its lock while it waits for input, so restic does not consider the lock stale.
  const holder = spawn('restic', ['--no-cache', 'backup', '--stdin'], { env });
  using _ = { [Symbol.dispose]: () => void holder.kill('SIGKILL') };
  const locks = () => readdirSync(folder.file('locks')).filter((name) => name.length === 64);
  await until(() => locks().length === 1);
  await restic.removeLocksOf(['another-host']);
  expect(locks()).toHaveLength(1);
  await restic.removeLocksOf([hostname()]);
  expect(locks()).toEqual([]);
});
