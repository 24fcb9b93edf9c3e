/**
 * Delta transfer of a file to a receiver that already has most of its bytes in earlier packages.
 *
 *     sender     the offer, then the groups of pieces: a 16-byte digest and a 4-byte length each
 *     receiver   a bitmap of the missing groups
 *     sender     the list of pieces in those groups, in the same format
 *     receiver   a bitmap of the missing pieces
 *     sender     the bytes of those pieces
 *
 * If the receiver has none of the groups, it requests all bytes at once. The SHA-256 of the whole
 * file verifies the result.
 */
import { createHash } from 'node:crypto';
import { type FileHandle, open } from 'node:fs/promises';
import { z } from 'zod';
import {
  type Group,
  PIECE_DIGEST_BYTES,
  PIECE_MAX,
  type Piece,
  SentFile,
  groupsOf,
  restoreOffsets,
} from '../../workload/spore/pieces.ts';
import { cliError } from '../errors.ts';
import { type Channel } from './channel.ts';

/** Each list entry is a digest and a length. */
const ROW_BYTES = PIECE_DIGEST_BYTES + 4;
/** Enough for the largest zip file, and for any backup that is reasonable to send as one file. */
const SENT_BYTES_MAX = 64 * 1024 ** 3;
/** A group has at most 256 pieces. */
const GROUP_BYTES_MAX = 256 * PIECE_MAX;
const READ_BYTES = 1024 * 1024;

export const offerSchema = z.strictObject({
  bytes: z.int().min(0).max(SENT_BYTES_MAX),
  digest: z.string().regex(/^[0-9a-f]{64}$/),
  groups: z.int().min(0),
  /** See `SentFile`. */
  hasOffsets: z.boolean(),
  /** Disables reuse, because assembling the file from known pieces produced the wrong digest. */
  isWhole: z.boolean(),
});
export type Offer = z.infer<typeof offerSchema>;

const needSchema = z.strictObject({ need: z.enum(['bytes', 'pieces']) });
const listSchema = z.strictObject({ pieces: z.int().min(0) });

/**
 * Sends the parts of a file that the receiver lacks. The `offer` callback sends the offer and
 * returns whether the file is wanted.
 */
export async function sendFile(
  channel: Channel,
  path: string,
  options: {
    readonly isWhole: boolean;
    readonly offer: (offer: Offer) => Promise<boolean>;
    readonly onProgress: (done: number, total: number) => void;
  },
): Promise<void> {
  await using file = await SentFile.open(path);
  const groups: Group[] = [];
  for await (const group of groupsOf(file)) groups.push(group);
  const { bytes, hasOffsets } = file;
  const offer = { bytes, hasOffsets, digest: await digestOf(path), groups: groups.length };
  if (!(await options.offer({ ...offer, isWhole: options.isWhole }))) return;
  await channel.sendBytes(serializePieces(groups));
  const need = (await channel.receive(needSchema))?.need;
  const missing = await missingOf(channel, groups);
  let ranges: readonly { readonly position: number; readonly length: number }[] = missing;
  if (need === 'pieces') {
    const pieces = missing.flatMap(withPositions);
    await channel.send({ pieces: pieces.length });
    await channel.sendBytes(serializePieces(pieces));
    ranges = await missingOf(channel, pieces);
  }
  const total = ranges.reduce((sum, { length }) => sum + length, 0);
  let done = 0;
  for (const { position, length } of ranges) {
    await channel.sendBytes(await file.read(position, length));
    options.onProgress((done += length), total);
  }
}

/** Returns the pieces of a group with their positions in the file. */
function withPositions({
  position,
  pieces,
}: Group): readonly (Piece & { readonly position: number })[] {
  let at = position;
  return pieces.map((piece) => {
    const found = { ...piece, position: at };
    at += piece.length;
    return found;
  });
}

function serializePieces(pieces: readonly Piece[]): Buffer {
  const rows = Buffer.allocUnsafe(pieces.length * ROW_BYTES);
  for (const [nth, { digest, length }] of pieces.entries()) {
    digest.copy(rows, nth * ROW_BYTES);
    rows.writeUInt32LE(length, nth * ROW_BYTES + PIECE_DIGEST_BYTES);
  }
  return rows;
}

async function missingOf<One>(channel: Channel, all: readonly One[]): Promise<readonly One[]> {
  const bits = await channel.receiveBytes(Math.ceil(all.length / 8));
  return all.filter((_, nth) => ((bits[nth >> 3] ?? 0) & (1 << (nth & 7))) !== 0);
}

export async function digestOf(path: string): Promise<string> {
  const hash = createHash('sha256');
  await using file = await open(path, 'r');
  for await (const chunk of file.createReadStream({
    autoClose: false,
    highWaterMark: READ_BYTES,
  }))
    hash.update(chunk as Buffer);
  return hash.digest('hex');
}

/** The location of a piece in a local file. */
interface PieceLocation {
  readonly file: SentFile;
  readonly position: number;
}

/** An index of the pieces in local packages. */
class KnownPieces implements AsyncDisposable {
  readonly #locations = new Map<string, PieceLocation>();
  readonly #files: SentFile[] = [];

  async add(path: string): Promise<void> {
    const file = await SentFile.open(path);
    this.#files.push(file);
    for await (const group of groupsOf(file)) {
      this.#locations.set(keyOf(group), { file, position: group.position });
      for (const piece of withPositions(group))
        this.#locations.set(keyOf(piece), { file, position: piece.position });
    }
  }

  find(piece: Piece): PieceLocation | undefined {
    return this.#locations.get(keyOf(piece));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const file of this.#files) await file[Symbol.asyncDispose]();
  }
}

const keyOf = ({ digest, length }: Piece): string => `${digest.toString('latin1')}${length}`;

/**
 * Receives the missing pieces and assembles the file in `out`, which must be empty. The `known`
 * packages are indexed in order until little is missing. Returns false if the digest does not match
 * because an earlier package is corrupt; the file must then be resent in full.
 */
export async function receiveFile(
  channel: Channel,
  offer: Offer,
  { out, known }: { readonly out: FileHandle; readonly known: readonly string[] },
): Promise<boolean> {
  const { bytes, groups: count } = offer;
  // Group boundaries depend on the content, so a few groups can be small, but never this many.
  if (count > bytes / 2_048 + 1) throw invalid('it has too many groups');
  const groups = parsePieces(await channel.receiveBytes(count * ROW_BYTES), GROUP_BYTES_MAX);
  if (lengthOf(groups) !== bytes) throw invalid('its group lengths do not add up to the file size');
  await using pieces = new KnownPieces();
  const isMissing = (piece: Piece): boolean => pieces.find(piece) === undefined;
  for (const path of offer.isWhole ? [] : known) {
    await pieces.add(path);
    if (groups.filter(isMissing).length < groups.length * MISSING_FRACTION_MIN) break;
  }
  const missing = groups.filter(isMissing);
  const need = missing.length === groups.length ? 'bytes' : 'pieces';
  await channel.send({ need });
  await channel.sendBytes(bitsOf(groups, isMissing));
  const details = need === 'bytes' ? missing : await detailsOf(channel, missing, isMissing);
  const hash = createHash('sha256');
  let position = 0;
  let next = 0;
  const write = async (piece: Piece): Promise<void> => {
    const location = pieces.find(piece);
    for (let done = 0; done < piece.length;) {
      const length = Math.min(READ_BYTES, piece.length - done);
      const part = location
        ? await location.file.read(location.position + done, length)
        : await channel.receiveBytes(length);
      await out.write(part, 0, length, position + done);
      done += length;
    }
    position += piece.length;
  };
  for (const group of groups) {
    if (!isMissing(group)) {
      await write(group);
      continue;
    }
    for (const end = position + group.length; position < end; next++) {
      const piece = details[next];
      if (piece === undefined || position + piece.length > end)
        throw invalid('its piece lengths do not match their groups');
      await write(piece);
    }
  }
  if (next !== details.length) throw invalid('it has pieces that belong to no group');
  if (offer.hasOffsets && !(await restoreOffsets(out, bytes))) return false;
  for (let at = 0; at < bytes;) {
    const part = Buffer.allocUnsafe(Math.min(READ_BYTES, bytes - at));
    const { bytesRead } = await out.read(part, 0, part.length, at);
    if (bytesRead === 0) return false;
    hash.update(part.subarray(0, bytesRead));
    at += bytesRead;
  }
  return hash.digest('hex') === offer.digest;
}

/** Stop indexing packages once less than this fraction of the file is missing. */
const MISSING_FRACTION_MIN = 0.1;

async function detailsOf(
  channel: Channel,
  groups: readonly Piece[],
  isMissing: (piece: Piece) => boolean,
): Promise<readonly Piece[]> {
  const count = (await channel.receive(listSchema))?.pieces ?? -1;
  if (count < groups.length || count > groups.length * 256)
    throw invalid('the number of pieces is invalid');
  const pieces = parsePieces(await channel.receiveBytes(count * ROW_BYTES), PIECE_MAX);
  await channel.sendBytes(bitsOf(pieces, isMissing));
  return pieces;
}

function parsePieces(rows: Buffer, lengthMax: number): readonly Piece[] {
  const pieces: Piece[] = [];
  for (let at = 0; at < rows.length; at += ROW_BYTES) {
    const length = rows.readUInt32LE(at + PIECE_DIGEST_BYTES);
    if (length === 0 || length > lengthMax) throw invalid('a piece has an invalid length');
    pieces.push({ digest: rows.subarray(at, at + PIECE_DIGEST_BYTES), length });
  }
  return pieces;
}

const lengthOf = (pieces: readonly Piece[]): number =>
  pieces.reduce((sum, { length }) => sum + length, 0);

function bitsOf<One>(all: readonly One[], isSet: (one: One) => boolean): Buffer {
  const bits = Buffer.alloc(Math.ceil(all.length / 8));
  for (const [nth, one] of all.entries())
    if (isSet(one)) bits[nth >> 3] = (bits[nth >> 3] ?? 0) | (1 << (nth & 7));
  return bits;
}

const invalid = (reason: string) =>
  cliError('MESH_ERR_CLI_TRANSFER', `Could not receive the file: ${reason}.`);
