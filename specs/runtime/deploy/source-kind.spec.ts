import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { imageTransport } from '../../../runtime/deploy/source-kind.ts';
import { put, scratch } from '../../support/scratch.ts';

it.each([
  [['oci-layout', 'index.json'], 'oci', 'oci-archive'],
  [['oci-layout', 'index.json', 'mesh.json'], undefined, 'oci-archive'],
  [['oci-layout', 'manifest.json'], undefined, 'docker-archive'],
  [['index.json', 'public/manifest.json', 'manifest.json5', 'oci-layouts'], undefined, undefined],
])(
  'imageTransport detects %j as %s in a directory, and as %s in an archive',
  (names, inFolder, inArchive) => {
    using dir = scratch();
    put(dir.file('app'), Object.fromEntries(names.map((name) => [name, ''])));
    execFileSync('tar', ['-cf', dir.file('app.tar'), '-C', dir.file('app'), '.']);
    expect(['app', 'app.tar'].map((name) => imageTransport(dir.file(name)))).toEqual([
      inFolder,
      inArchive,
    ]);
  },
);
