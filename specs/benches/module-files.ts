/** The files of this repository's packages, as a realistic large folder. */
import { readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { fileAt } from '../../runtime/workload/spore/list-folder.ts';

const FILE_BYTES_MAX = 10_000_000;

export const MODULES = join(import.meta.dirname, '../../node_modules');

/** Leaves out links, because some of them point outside the folder and cannot be packed. */
export const moduleFiles = () =>
  readdirSync(MODULES, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && !entry.name.startsWith('.'))
    .flatMap(({ name }) =>
      readdirSync(join(MODULES, name), { recursive: true, withFileTypes: true }),
    )
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(MODULES, join(parentPath, name)))
    .toSorted()
    .map((path) => fileAt(MODULES, path))
    .filter(({ bytes }) => bytes < FILE_BYTES_MAX);
