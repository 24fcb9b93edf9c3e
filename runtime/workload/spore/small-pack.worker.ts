/**
 * Packs a small folder in one task: archiver writes the zip, and unzipper unpacks it. Entries are
 * stored uncompressed, because archiver ends a deflated entry with a data descriptor, which would
 * let two readers disagree about where the data ends.
 */
import { hash } from 'node:crypto';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { ZipArchive } from 'archiver';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import { writeFailure } from '../../system/durable.ts';
import { contentOf, writeFully } from './file-identity.ts';
import { APP_PREFIX, MANIFEST_NAME, MODES, hashedLine, type FolderMode } from './layout.ts';
import { signed, type ToSign } from './signed-manifest.ts';
import { APP_FOLDER, NewFiles, finishFolder } from './unpacked.fs.ts';

export interface SmallPayload extends ToSign {
  readonly folder: string;
  readonly unpackTo: string | undefined;
}

export interface SmallSpore {
  readonly zip: Uint8Array;
  readonly digest: Digest;
  readonly manifest: SporeManifest;
}

/** Throws the errors that `packFolder` documents. */
export async function run(payload: SmallPayload): Promise<SmallSpore> {
  const { folder, files, unpackTo } = payload;
  const entries = files.map((file) => ({
    ...file,
    name: APP_PREFIX + file.path,
    data: contentOf(join(folder, file.path), file, Buffer.alloc(file.bytes)),
  }));
  const lines = entries.map((entry) => hashedLine(entry, hash('sha256', entry.data)));
  const { manifest, text } = signed(payload, 'folder', hash('sha256', lines.join('')));
  const archive = new ZipArchive({ store: true });
  const date = new Date(Date.UTC(1980, 0, 1));
  archive.append(text, { name: MANIFEST_NAME, mode: MODES.file, date });
  for (const { data, name, mode } of entries) archive.append(data, { name, mode, date });
  const [zip] = await Promise.all([buffer(archive), archive.finalize()]);
  if (unpackTo !== undefined)
    await unpack(zip, unpackTo).catch((cause: unknown) => {
      throw writeFailure(`Writing ${unpackTo}`, cause);
    });
  return { zip, digest: hash('sha256', zip) as Digest, manifest };
}

/** Use only on a zip that was just created here, because unzipper validates nothing. */
async function unpack(zip: Buffer, partial: string): Promise<void> {
  const { default: unzipper } = await import('unzipper');
  const copies = new NewFiles(join(partial, APP_FOLDER));
  for (const entry of (await unzipper.Open.buffer(zip)).files.slice(1)) {
    const data = await entry.buffer();
    const mode = (entry.externalFileAttributes >>> 16) as FolderMode;
    copies.write({ path: entry.path.slice(APP_PREFIX.length), mode }, (fd) => writeFully(fd, data));
  }
  finishFolder(partial, { links: [], stamps: copies.stamps });
}
