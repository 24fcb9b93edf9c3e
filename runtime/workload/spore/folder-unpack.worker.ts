/**
 * Worker tasks for unpacked folders. They are separate from `spore-verify.worker.ts`, whose schemas
 * are slow to load.
 */
import { join } from 'node:path';
import { writeFailure } from '../../system/durable.ts';
import { readPart, type FolderPart } from './reader.ts';
import { APP_FOLDER, copyFiles, finishFolder, isUnchanged, type FileFacts } from './unpacked.fs.ts';

/** `partial` is a private folder. See `unpacked.fs.ts` for its contents. */
export type FolderPayload =
  | { task: 'check'; folder: string }
  | { task: 'part'; partial: string; path: string; part: FolderPart }
  | ({ task: 'finish'; partial: string } & Omit<FileFacts, 'lines'>)
  | ({ task: 'copy' } & Parameters<typeof copyFiles>[0]);

/** Throws MESH_ERR_SPORE_CONTAINER, _DATA, _UNREADABLE, _WRITE or _NO_SPACE. */
export async function run(payload: FolderPayload): Promise<boolean | FileFacts | void> {
  if (payload.task === 'check') return isUnchanged(payload.folder);
  if (payload.task === 'copy') return copyFiles(payload);
  try {
    if (payload.task === 'finish') return finishFolder(payload.partial, payload);
    return await readPart(payload.path, payload.part, join(payload.partial, APP_FOLDER));
  } catch (cause) {
    throw writeFailure(`Writing ${payload.partial}`, cause);
  }
}
