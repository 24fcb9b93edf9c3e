import { expect, it } from 'vitest';
import { volumeAdvice } from '../../../machines/workload/docker-syntax.ts';
import { parseManifestSource } from '../../../machines/workload/manifest.schema.ts';
import { lostVolumesIn } from '../../../runtime/cli/commands/help/lost-volumes.ts';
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

it.each([
  [['/srv/notes:/data'], 1],
  [['/srv/notes:/data', '/data2'], 1],
  [['/srv/notes:/data/notes', '/data'], 0],
  [['/data/12:30'], 0],
])('a deployed app with the volumes %j loses %i of them', (volumes, count) => {
  expect(lostVolumesIn('notes', { image: { volumes } })).toHaveLength(count);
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
