import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { publishProject } from '../../../runtime/deploy/sources.ts';
import { stepsOf } from '../../../runtime/deploy/steps.ts';
import { put, scratch } from '../../support/scratch.ts';
import { errorWith } from '../../support/thrown-code.ts';

describe('publishProject', () => {
  it('imports from a compose file only the secrets that are not set yet', async () => {
    using dir = scratch();
    put(dir.path, { 'c.yaml': 'services: { b: { environment: { KEY: new, TOKEN: new } } }' });
    const text = `[apps.a]\nsource = "${'a'.repeat(64)}"\nsecrets = ["KEY", "TOKEN"]\nsecretsFrom = "c.yaml#b"`;
    const project = await publishProject(parseProject(text, ''), dir.file('apps.toml'));
    const settings = new Map([['a', { env: {}, secrets: ['KEY'] }]]);
    const [step] = stepsOf(project, { plans: new Map(), manifests: new Map(), settings });
    expect(step.secrets).toEqual({ TOKEN: 'new' });
  });

  it.each([
    ['', [expect.stringContaining('dataName = "site"')]],
    ['dataName = "site"', undefined],
    ['data = true', undefined],
    ['data = false', undefined],
  ])('warns only if a job inherits a separate volume: [%s]', async (field, expected) => {
    using dir = scratch();
    put(dir.path, { 'mesh.json': '{ "data": true }', Procfile: 'web: true' });
    const text = `[apps.job]\nsource = "."\ncommand = "true"\n${field}\n[apps.site]\nsource = "."`;
    const notes = {};
    await publishProject(parseProject(text, ''), dir.file('apps.toml'), ({ app, start }) => {
      notes[app] = start.notes;
    });
    expect(notes).toEqual({ job: expected });
  });

  it.each([
    ['/absent', 'source = "absent"'],
    ['apps.toml: data: ', 'source = ".", command = "true", data = "yes"'],
  ])('packs nothing if a later app is refused with %s', async (message, fields) => {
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
