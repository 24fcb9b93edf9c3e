/** `backup-N.tar.gz` is a target as `mesh backup` wrote it in format N: one app with data and a secret, and from format 2 a sparse file. The secret of format 3 has escapes. It is never made again. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, it } from 'vitest';
import { startMesh } from '../../runtime/mesh/mesh.ts';
import { mesh } from '../support/mesh/command.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

const SECRETS = { 1: 'sealed', 2: 'sealed', 3: '$MESH_SERVICE_NOTES {address:notes}' };

it.for([1, 2, 3])(
  'restores a backup of format %i',
  { ...needs('restic'), tags: ['slow'] },
  async (format) => {
    using dir = scratch();
    await execa('tar', [
      '-xzf',
      join(import.meta.dirname, `backup-${format}.tar.gz`),
      '-C',
      dir.path,
    ]);
    const { stderr } = await mesh(['restore', './vault'], { cwd: dir.path, input: 'words' });
    expect(stderr).toContain('Restored: notes.');
    if (format >= 2) expect(statSync(dir.file('.mesh/data/notes/sparse')).size).toBe(2 ** 30);
    const restored = await startMesh({ home: dir.file('.mesh'), port: 0, nodes: 1 });
    try {
      await eventually(async () => {
        const answer = await fetch(`${restored.edgeUrl}/notes/`);
        expect(await answer.text()).toBe(`kept ${SECRETS[format]}`);
      });
    } finally {
      await restored.stop();
    }
  },
);
