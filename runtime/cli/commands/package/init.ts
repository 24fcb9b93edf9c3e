import { existsSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { FOLDER_MANIFEST, appNameOf } from '../../../workload/folder-manifest.ts';
import { findStart } from '../../../workload/start-command.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';

/**
 * Writes a `mesh.json` that describes how to start the program in a folder, for the user to edit
 * and commit.
 */
export const run: Run = async ({ args, out }) => {
  const folder = resolve(args['folder'] ?? '.');
  const path = join(folder, FOLDER_MANIFEST);
  if (!existsSync(folder) || !statSync(folder).isDirectory())
    throw cliError('MESH_ERR_CLI_USAGE', `${folder} is not a folder.`);
  if (existsSync(path))
    throw cliError('MESH_ERR_CLI_USAGE', `${path} already exists.`, {
      hint: 'Edit it, or remove it first.',
    });
  const found = findStart(folder, appNameOf(folder) ?? 'app');
  // Omit the name, which comes from `mesh run`, and the version, which should follow package.json.
  const {
    from,
    manifest: { name: _name, version: _version, ...manifest },
  } = found;
  writeFileSync(path, `${JSON.stringify(manifest, null, 2)}\n`, { flag: 'wx' });
  out.data({ path, from, manifest }, () => path);
  out.note(
    `Created the manifest from ${from}. Edit it as needed; \`mesh run NAME ${shellWord(folder)}\` uses it.`,
  );
  for (const note of found.notes ?? []) out.warn(note);
};
