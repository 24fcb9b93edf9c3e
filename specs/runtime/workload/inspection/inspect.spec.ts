import { symlinkSync } from 'node:fs';
import { expect, it } from 'vitest';
import { inspect } from '../../../../runtime/workload/inspection/inspect.ts';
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
