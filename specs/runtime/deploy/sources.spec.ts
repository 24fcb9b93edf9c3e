import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { publishProject } from '../../../runtime/deploy/sources.ts';
import { scratch } from '../../support/scratch.ts';
import { errorWith } from '../../support/thrown-code.ts';

describe('publishProject', () => {
  it.each([
    ['/absent', 'source = "absent"'],
    ['apps.toml: data: ', 'source = ".", command = "true", data = "yes"'],
    [/data.* signed/, `source = "${'a'.repeat(64)}", data = true`],
  ])('packs nothing where a later app is refused with: %s', async (message, fields) => {
    using dir = scratch();
    const project = parseProject(
      `[apps]\na = { source = ".", command = "true" }\nb = { ${fields} }`,
      '',
    );
    const packed = [];
    await expect(
      publishProject(project, dir.file('apps.toml'), (one) => packed.push(one)),
    ).rejects.toThrow(errorWith('MESH_ERR_CLI_PROJECT_INVALID', message));
    expect(packed).toEqual([]);
  });
});
