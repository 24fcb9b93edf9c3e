import { expect, it } from 'vitest';
import { volumeAdvice } from '../../../machines/workload/docker-syntax.ts';
import { parseManifestSource } from '../../../machines/workload/manifest.schema.ts';
import { errorWith } from '../../support/thrown-code.ts';

it.each([
  ['/srv/notes:/data', '/srv/notes'],
  ['./notes:/data:ro', './notes'],
  ['notes:/data', 'FOLDER'],
  ['/data:ro,z', 'FOLDER'],
])('the volume %s gets the right form as advice', (volume, folder) => {
  expect(volumeAdvice('notes', volume)).toContain(
    `mesh data import notes ${folder} --volume /data`,
  );
});

const image = { architecture: 'amd64', entrypoint: [], user: '', volumes: [], links: {} };
it.each([
  ['keep', { data: true, keep: ['uploads:/app/uploads'] }],
  ['files', { image: { ...image, files: ['/etc/app.conf:ro'] } }],
  ['health.command', { health: { command: ['CMD', 'true'] } }],
])("a new manifest cannot have Docker's syntax in %s", (field, fields) => {
  expect(() => parseManifestSource({ name: 'a', version: '1.0.0', ...fields })).toThrow(
    errorWith('MESH_ERR_SPORE_MANIFEST', `${field}: `),
  );
});
