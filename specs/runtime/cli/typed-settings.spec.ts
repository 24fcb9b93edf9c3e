import { homedir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseManifestSource } from '../../../machines/workload/manifest.schema.ts';
import { findHome, loadSettings } from '../../../runtime/cli/config.ts';
import { count } from '../../../runtime/library/commands/option-values.ts';
import { mesh } from '../../support/mesh/command.ts';
import { TEXT_ENCODINGS } from '../../support/text-encodings.ts';
import { put } from '../../support/scratch.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();

describe('user-written settings', () => {
  it.each(Object.entries(TEXT_ENCODINGS))(
    'are read from a mesh.toml saved as %s',
    async (_, save) => {
      put(folder.path, { 'mesh.toml': save('body_bytes_max = "2m"\nfields_max = 9\n') });
      const { edge } = await loadSettings({ config: folder.file('mesh.toml'), headBytesMax: '8k' });
      expect(edge.limits).toEqual({ bodyBytesMax: 2 ** 21, fieldsMax: 9, headBytesMax: 8_192 });
    },
  );

  it('expand ~ to the home directory', async () => {
    expect(await findHome({ home: '~/mesh' })).toBe(join(homedir(), 'mesh'));
    expect((await loadSettings({ home: '~/mesh' })).home).toBe(join(homedir(), 'mesh'));
  });

  it('accept units in options and in a manifest', () => {
    const options = { timeout: '1h30m', memory: '2g' };
    const range = { min: 1, max: 86_400 };
    expect(Object.keys(options).map((name) => count({ options }, name, range))).toEqual([
      5_400, 2_048,
    ]);
    const written = { name: 'shop', version: '1.0.0', drainTimeoutMs: '1m' };
    expect(parseManifestSource(written).drainTimeoutMs).toBe(60_000);
  });

  it('are validated before the command does anything', { tags: ['slow'] }, async () => {
    const args = ['restart', 'shop', '--timeout', '5x', '--home', folder.file('home')];
    expect((await mesh(args, { cwd: folder.path })).stderr).toMatch(
      /--timeout.*"5x"[^]*MESH_ERR_CLI_USAGE/,
    );
  });
});
