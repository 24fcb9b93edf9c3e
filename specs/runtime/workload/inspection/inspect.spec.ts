import { rmSync, symlinkSync } from 'node:fs';
import { expect, it } from 'vitest';
import { inspect, inspectImage } from '../../../../runtime/workload/inspection/inspect.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { put } from '../../../support/scratch.ts';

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
      inspect('site', name, args, BUDGET_MS).catch(({ code }) => code),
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
  const slow = inspect('site', 'program', [spec, null], 60_000).catch(() => 'site');
  const other = inspect('bank', 'procfile', [folder.path]).then(() => 'bank');
  expect(await Promise.race([slow, other])).toBe('bank');
  // Without the link, the slow inspection ends soon.
  rmSync(folder.file('loop'));
  await slow;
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
