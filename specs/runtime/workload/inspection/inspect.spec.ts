import { rmSync, symlinkSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { createWorkerPool } from '../../../../runtime/system/pool/worker-pool.piscina.ts';
import { inspect, inspectImage } from '../../../../runtime/workload/inspection/inspect.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { put } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

const folder = scratchPerSpec();
const BUDGET_MS = 300;

it.each(['imageProgram', 'program'] as const)(
  'inspecting a PATH of circular symlinks does not block other apps (%s)',
  async (name) => {
    symlinkSync(`${'./'.repeat(2_000)}loop`, folder.file('loop'));
    put(folder.path, { Procfile: 'web: serve' });
    const spec = { command: 'perl', cwd: folder.path, env: { PATH: 'loop:'.repeat(200_000) } };
    const image = { rootfs: folder.path, cwd: '/', volumes: [], files: [] };
    const args = [spec, name === 'program' ? null : image];
    const slow = Array.from({ length: 2 }, () =>
      inspect('site', name, args, { budgetMs: BUDGET_MS }).catch(({ code }) => code),
    );
    const { processes } = await inspect('bank', 'procfile', [folder.path]);
    expect([...processes]).toEqual([['web', 'serve']]);
    expect(await Promise.all(slow)).toEqual(slow.map(() => 'MESH_ERR_SPORE_TOO_COMPLEX'));
  },
);

it('inspects another app while a slow inspection is still running', async () => {
  symlinkSync(`${'./'.repeat(2_000)}loop`, folder.file('loop'));
  put(folder.path, { Procfile: 'web: serve' });
  const spec = { command: 'none', cwd: folder.path, env: { PATH: 'loop:'.repeat(100_000) } };
  const slow = inspect('site', 'program', [spec, null], { budgetMs: 60_000 }).catch(() => 'site');
  const other = inspect('bank', 'procfile', [folder.path]).then(() => 'bank');
  expect(await Promise.race([slow, other])).toBe('bank');
  // Without the link, the slow inspection ends soon.
  rmSync(folder.file('loop'));
  await slow;
});

function meshPool() {
  const pool = createWorkerPool({ threads: 1 });
  onTestFinished(() => pool.close());
  return pool;
}

it("uses the mesh's pool, unless that pool fails", async () => {
  const pool = meshPool();
  const find = (command) =>
    inspect('site', 'program', [{ command, cwd: '/', env: { PATH: '/bin' } }, null], { pool });
  expect([(await find('sh')).file, pool.stats().workers]).toEqual(['/bin/sh', 1]);
  await expect(find('none')).rejects.toMatchObject({ code: 'MESH_ERR_PROCESS_PROGRAM_MISSING' });
  await pool.close();
  expect((await find('sh')).file).toBe('/bin/sh');
});

it("moves a slow inspection out of the mesh's pool, and completes it", async () => {
  const pool = meshPool();
  symlinkSync(`${'./'.repeat(2_000)}loop`, folder.file('loop'));
  put(folder.path, { package: '' });
  const spec = { command: 'sh', cwd: folder.path, env: { PATH: `${'loop:'.repeat(3_000)}/bin` } };
  const slow = inspect('site', 'program', [spec, null], { pool, budgetMs: 60_000 });
  await until(() => pool.stats().running === 1, 'the first attempt');
  const other = pool.hashFile(folder.file('package')).then(() => 'other');
  expect(await Promise.race([slow, other])).toBe('other');
  rmSync(folder.file('loop'));
  expect((await slow).file).toBe('/bin/sh');
});

it('reuses the result for an image with the same inputs, but not a failure', async () => {
  const image = { rootfs: folder.path, cwd: '/', volumes: [], files: [] };
  const check = (command) =>
    inspectImage('site', 'imageProgram', [{ command, env: {} }, image]).catch(({ code }) => code);
  expect(await check('/serve')).toBe('MESH_ERR_IMAGE_PROGRAM');
  put(folder.path, { serve: '' });
  expect(await check('/serve')).toBeUndefined();
  rmSync(folder.file('serve'));
  expect([await check('/serve'), await check('/other')]).toEqual([
    undefined,
    'MESH_ERR_IMAGE_PROGRAM',
  ]);
});
