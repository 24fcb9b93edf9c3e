import { symlinkSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { put, scratch } from '../../support/scratch.ts';

describe('the command that npm links', { tags: ['slow'] }, () => {
  it.each(['main.ts', 'mesh.mjs'])('does not let Node interpret --env-file: %s', async (name) => {
    using folder = scratch();
    const script = fileURLToPath(new URL(`../../../runtime/cli/${name}`, import.meta.url));
    symlinkSync(script, folder.file('mesh'));
    put(folder.path, { '.env': 'NODE_OPTIONS=--require absent\n' });
    const { stdout } = await execa({
      cwd: folder.path,
      env: { PATH: dirname(process.execPath), MESH_HOME: folder.file('home') },
      reject: false,
    })`/bin/sh mesh --json secret set shop --env-file .env`;
    expect(JSON.parse(stdout)).toMatchObject({ error: { code: 'MESH_ERR_CONTROL_UNREACHABLE' } });
  });
});
