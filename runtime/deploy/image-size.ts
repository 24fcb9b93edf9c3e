/** Refuses an image that no server would unpack, before it is packed and sent. */
import { closeSync, createReadStream, fstatSync, openSync, readSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { IMAGE_LIMITS, imageTooLarge } from '../../machines/workload/image-limits.ts';

const BLOCK = 512;
/** The fields of a tar header (POSIX ustar). */
const [SIZE_AT, SIZE_END, TYPE_AT] = [124, 136, 156];

/**
 * Returns the size of a gzip file's contents modulo 4 GiB, as its trailer states it (RFC 1952), or 0
 * for any other file.
 */
function tarBytesOf(path: string): number {
  using opened = new DisposableStack();
  const fd = opened.adopt(openSync(path, 'r'), closeSync);
  const [head, tail] = [Buffer.alloc(2), Buffer.alloc(4)];
  readSync(fd, head, 0, 2, 0);
  readSync(fd, tail, 0, 4, Math.max(0, fstatSync(fd).size - 4));
  return head.readUInt16BE() === 0x1f_8b ? tail.readUInt32LE() : 0;
}

/** `blobs` is the directory of an OCI layout's blobs. Rejects with MESH_ERR_IMAGE_TOO_LARGE. */
export async function assertUnpackable(
  blobs: string,
  signal: AbortSignal | undefined,
  limits = IMAGE_LIMITS,
): Promise<void> {
  const layers = readdirSync(blobs)
    .map((name) => join(blobs, name))
    .filter((path) => tarBytesOf(path) > 0);
  // Each file has a header, so most images are too small to need counting.
  const tarBytes = layers.reduce((sum, path) => sum + tarBytesOf(path), 0);
  if (tarBytes <= Math.min(limits.files * BLOCK, limits.bytes)) return;
  let files = 0;
  const count = async (chunks: AsyncIterable<Buffer>): Promise<void> => {
    let [bytes, at, rest] = [0, 0, Buffer.alloc(0)];
    for await (const chunk of chunks) {
      const data = Buffer.concat([rest, chunk]);
      while (at + BLOCK <= data.length) {
        const size = Number.parseInt(data.toString('latin1', at + SIZE_AT, at + SIZE_END), 8) || 0;
        // Other types describe the next file.
        if (/\d/.test(data.toString('latin1', at + TYPE_AT, at + TYPE_AT + 1))) files++;
        at += BLOCK + Math.ceil(Math.max(0, size) / BLOCK) * BLOCK;
        bytes += size;
      }
      [rest, at] = [Buffer.from(data.subarray(at)), Math.max(0, at - data.length)];
      if (files > limits.files) throw imageTooLarge('files', limits);
      if (bytes > limits.bytes) throw imageTooLarge('bytes', limits);
    }
  };
  for (const path of layers)
    await pipeline(createReadStream(path), createGunzip({ chunkSize: 1 << 20 }), count, {
      signal,
    }).catch((error: unknown) => {
      // The server reports a damaged layer.
      if (!codeOf(error)?.startsWith('Z_')) throw error;
    });
}
