/** Compares an unpacked archive with the volume that it is about to replace. */
import { readdirSync, type Dirent } from 'node:fs';
import { chmod, mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { removeAppFiles } from '../workload/remove-app-files.ts';
import { note, type ProgressOptions } from './deploy-context.ts';
import { deployError } from './errors.ts';

const SOURCE_FILES = new Set(['mesh.json', 'Procfile', 'package.json', 'manage.py', 'go.mod']);

/** Omits the metadata files that macOS adds to archives. */
export const entriesOf = (folder: string): Dirent[] =>
  readdirSync(folder, { withFileTypes: true }).filter(
    ({ name }) => !/^\.(?:_|DS_Store$)/.test(name),
  );

/** A name that is not UTF-8 cannot be followed, so it counts as a file. */
const hasFiles = (folder: string): boolean =>
  entriesOf(folder).some(
    (one) => !one.isDirectory() || one.name.includes('\uFFFD') || hasFiles(join(folder, one.name)),
  );

/** Keeps only the directory `inner` of `folder`, and moves it to the top or to the name `to`. */
export async function unwrap(folder: string, inner: string, to = ''): Promise<void> {
  const from = join(`${folder}-outer`, inner);
  await rename(folder, `${folder}-outer`);
  try {
    // Moving a directory needs permission to write to it and to its parent.
    if (inner !== '') for (const path of [join(from, '..'), from]) await chmod(path, 0o700);
    if (to !== '') await mkdir(folder, { mode: 0o700 });
    await rename(from, join(folder, to));
  } finally {
    await removeAppFiles(`${folder}-outer`);
  }
}

/**
 * Throws MESH_ERR_CLI_INPUT if `folder` is plainly not the app's data, and removes directories that
 * only wrap the data. `current` lists the top-level names in the volume.
 */
export async function checkImport(
  folder: string,
  { app, current }: { readonly app: string; readonly current: readonly string[] },
  options: Pick<ProgressOptions, 'onProgress'>,
): Promise<void> {
  const inputError = (why: string): Error =>
    deployError(
      'MESH_ERR_CLI_INPUT',
      `The archive ${why}, so the data of ${app} was not replaced.`,
      {
        hint: 'Check that it is the right file. To import it anyway, add --force.',
      },
    );
  const known = new Set(current);
  if (known.size > 0 && !hasFiles(folder)) throw inputError('contains no files');
  let wrapper = '';
  let entries = entriesOf(folder);
  const isKnown = (): boolean => entries.some(({ name }) => known.has(name));
  while (!isKnown() && entries.length === 1 && entries[0]?.isDirectory()) {
    wrapper = join(wrapper, entries[0].name);
    entries = wrapper.includes('\uFFFD') ? [] : entriesOf(join(folder, wrapper));
  }
  if (isKnown()) {
    if (wrapper === '') return;
    await unwrap(folder, wrapper);
    return note(
      options,
      `The archive wraps the data in ${wrapper}/. Importing that directory's contents.`,
    );
  }
  const source = entries.find(({ name }) => SOURCE_FILES.has(name));
  if (known.size > 0 && source !== undefined)
    throw inputError(`contains source code (${source.name}) and none of the volume's files`);
  const warn = (message: string): void => options.onProgress?.({ type: 'warning', message });
  if (known.size > 0)
    warn(`The archive has none of the files that ${app} has now, such as ${current[0]}.`);
  if (wrapper !== '')
    warn(
      `Everything in the archive is inside ${wrapper}/, and is imported with that path. If ${app} expects the files at the top of its volume, create the archive with: tar -czf FILE -C DIRECTORY .`,
    );
}
