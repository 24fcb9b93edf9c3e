/** What an image may contain. The computer that packs it checks this, and so does the server. */
import { byteCount } from '../kernel/quantities.ts';
import { imageError } from './image-errors.ts';

/** `bytes` and `files` apply to the unpacked image. */
export const IMAGE_LIMITS = { bytes: 8 * 1024 ** 3, files: 1_000_000, layers: 256 };

export function imageTooLarge(kind: keyof typeof IMAGE_LIMITS, limits = IMAGE_LIMITS): Error {
  const limit =
    kind === 'bytes' ? `${byteCount(limits.bytes)} of files` : `${limits[kind]} ${kind}`;
  return imageError('MESH_ERR_IMAGE_TOO_LARGE', `The image has more than ${limit}.`);
}
