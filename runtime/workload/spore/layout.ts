/**
 * The spore format: a zip file whose headers are fully determined by a few numbers. A reader
 * rebuilds each header and compares it, so nothing is open to interpretation.
 *
 *     manifest.json        stored
 *     binary               one program, deflated; or
 *     app/PATH …           a folder's files, sorted by name, deflated or stored
 *     central directory    one header per entry, in the same order
 *     end record
 *
 * The signature covers the SHA-256 of the program, or of one line per file:
 * `MODE BYTES SHA256 PATH\n`. The mode is octal, as in Git: 100644, 100755, or 120000 for a symlink,
 * whose content is its target.
 *
 * There are no extra fields, comments or data descriptors. The time is 1980-01-01 00:00:00, and
 * "version made by" is Unix 4.5. Source: PKWARE APPNOTE.TXT 6.3.10 §4.3.7, §4.3.12, §4.3.16.
 */

export const MANIFEST_NAME = 'manifest.json';
export const BINARY_NAME = 'binary';
export const APP_PREFIX = 'app/';
/** The name of an extracted binary that is not yet verified. It is never executable. */
export const PARTIAL_NAME = 'binary.partial';

export const MODES = { file: 0o100644, program: 0o100755, link: 0o120000 } as const;
export type FolderMode = (typeof MODES)[keyof typeof MODES];

/** The values that can vary in a file's headers. */
export interface Entry {
  readonly name: string;
  readonly mode: FolderMode;
  readonly bytes: number;
  readonly crc: number;
  readonly packedBytes: number;
  readonly isDeflated: boolean;
  /** The offset of the entry's local header. */
  readonly offset: number;
}

/** The size of a local header, excluding the name. */
export const LOCAL_BYTES = 30;
/** Offset of CRC-32, compressed size and size within a local header. */
export const LOCAL_CRC_OFFSET = 14;

/** Bytes from the start of the file to the manifest. */
export const MANIFEST_OFFSET = LOCAL_BYTES + MANIFEST_NAME.length;
/** Offsets within a central header, and its length without the name. */
export const CENTRAL = {
  method: 10,
  crc: 16,
  packed: 20,
  size: 24,
  name: 28,
  mode: 38,
  offset: 42,
  bytes: 46,
} as const;

/** Enough for the maximum number of files with long names. */
export const DIRECTORY_BYTES_MAX = 128 * 1024 * 1024;

/** MS-DOS "archive" attribute, which archiver sets on files. */
const DOS_ARCHIVE = 0x20;
/** 1980-01-01 in the high half, 00:00:00 in the low one. */
const DOS_TIME = 0x0021_0000;
/** General purpose bit 11: the name is UTF-8. */
const UTF8_NAME = 0x0800;
const NOT_ASCII = /[^\x20-\x7e]/;
const MADE_BY_UNIX_4_5 = (3 << 8) | 45;

/** One field of a header: its name for messages, its width and the only value it may have. */
type Field = readonly [name: string, bytes: 2 | 4, value: number];

export interface Header {
  readonly fields: readonly Field[];
  /** The file name, which follows the fields. */
  readonly name: string;
}

const sharedFields = (entry: Entry): Field[] => [
  ['version needed', 2, entry.isDeflated ? 20 : 10],
  ['flags', 2, NOT_ASCII.test(entry.name) ? UTF8_NAME : 0],
  ['method', 2, entry.isDeflated ? 8 : 0],
  ['time', 4, DOS_TIME],
  ['CRC-32', 4, entry.crc],
  ['compressed size', 4, entry.packedBytes],
  ['size', 4, entry.bytes],
  ['name length', 2, Buffer.byteLength(entry.name)],
  ['extra field length', 2, 0],
];

export const localHeader = (entry: Entry): Header => ({
  fields: [['signature', 4, 0x0403_4b50], ...sharedFields(entry)],
  name: entry.name,
});

export const localLength = (name: string): number => LOCAL_BYTES + Buffer.byteLength(name);

export const unixMode = (mode: FolderMode): number => (mode === MODES.link ? mode | 0o777 : mode);

export const centralHeader = (entry: Entry): Header => ({
  fields: [
    ['signature', 4, 0x0201_4b50],
    ['version made by', 2, MADE_BY_UNIX_4_5],
    ...sharedFields(entry),
    ['comment length', 2, 0],
    ['disk number', 2, 0],
    ['internal attributes', 2, 0],
    ['mode', 4, ((unixMode(entry.mode) << 16) | DOS_ARCHIVE) >>> 0],
    ['offset', 4, entry.offset],
  ],
  name: entry.name,
});

const endRecord = (entries: number, bytes: number, offset: number): Header => ({
  fields: [
    ['signature', 4, 0x0605_4b50],
    ['disk number', 2, 0],
    ['first disk', 2, 0],
    ['entries on disk', 2, entries],
    ['entries', 2, entries],
    ['directory size', 4, bytes],
    ['directory offset', 4, offset],
    ['comment length', 2, 0],
  ],
  name: '',
});

/** Serializes a header. */
export function bytesOf({ fields, name }: Header): Buffer {
  const length = fields.reduce((sum, [, width]) => sum + width, Buffer.byteLength(name));
  const bytes = Buffer.allocUnsafe(length);
  let at = 0;
  for (const [, width, value] of fields) at = bytes.writeUIntLE(value, at, width);
  bytes.write(name, at);
  return bytes;
}

const END_BYTES = 22;
/**
 * The largest entry count in an end record. Larger counts are stored in ZIP64 records before it.
 */
const COUNT_MAX = 0xfffe;
/** Bytes of the ZIP64 records: the end record itself and its locator. */
const ZIP64_BYTES = 56 + 20;

/**
 * Serializes the records that follow the central directory. Source: PKWARE APPNOTE.TXT 6.3.10
 * §4.3.14 to §4.3.16.
 */
export function endBytes(entries: number, bytes: number, offset: number): Buffer {
  if (entries <= COUNT_MAX) return bytesOf(endRecord(entries, bytes, offset));
  const zip64 = Buffer.alloc(ZIP64_BYTES);
  zip64.writeUInt32LE(0x0606_4b50, 0);
  zip64.writeBigUInt64LE(44n, 4);
  zip64.writeUInt16LE((3 << 8) | 45, 12);
  zip64.writeUInt16LE(45, 14);
  zip64.writeBigUInt64LE(BigInt(entries), 24);
  zip64.writeBigUInt64LE(BigInt(entries), 32);
  zip64.writeBigUInt64LE(BigInt(bytes), 40);
  zip64.writeBigUInt64LE(BigInt(offset), 48);
  zip64.writeUInt32LE(0x0706_4b50, 56);
  zip64.writeBigUInt64LE(BigInt(offset + bytes), 64);
  zip64.writeUInt32LE(1, 72);
  return Buffer.concat([zip64, bytesOf(endRecord(0xffff, bytes, offset))]);
}

/**
 * Reads the central directory's location from the end of a file. The caller must check that
 * `endBytes` reproduces those bytes.
 */
export function readEnd(end: Buffer): { entries: number; bytes: number; offset: number } {
  const at = end.length - END_BYTES;
  const entries = end.readUInt16LE(at + 10);
  const isLong = entries > COUNT_MAX && at >= ZIP64_BYTES;
  return {
    entries: isLong ? end.readUInt32LE(at - ZIP64_BYTES + 32) : entries,
    bytes: end.readUInt32LE(at + 12),
    offset: end.readUInt32LE(at + 16),
  };
}

/** The number of trailing bytes that `readEnd` needs. */
export const END_READ_BYTES = ZIP64_BYTES + END_BYTES;

/** Returns a file's line in the folder hash. Lines are hashed in entry order. */
export const hashedLine = (
  { mode, bytes, name }: Pick<Entry, 'mode' | 'bytes' | 'name'>,
  sha256: string,
): string => `${mode.toString(8)} ${bytes} ${sha256} ${name.slice(APP_PREFIX.length)}\n`;

/** The maximum length of a relative path. */
const PATH_BYTES_MAX = 1024;

/** Returns the reason that a relative path is invalid, or undefined if it is valid. */
export function pathProblem(path: string): string | undefined {
  if (path === '' || Buffer.byteLength(path) > PATH_BYTES_MAX)
    return `its path must be 1 to ${PATH_BYTES_MAX} bytes long`;
  if (!path.isWellFormed() || /[\p{Control}\\]/u.test(path))
    return 'its path contains a control character, a backslash or invalid Unicode';
  if (path.split('/').some((part) => part === '' || part === '.' || part === '..'))
    return 'its path points outside the folder';
  return undefined;
}

/** Whether the target of a link stays within the folder. */
export function isInnerTarget(path: string, target: string): boolean {
  if (target === '' || target.startsWith('/') || /[\0\\]/.test(target)) return false;
  const depth = path.split('/').slice(0, -1);
  for (const part of target.split('/')) {
    if (part === '..' && depth.pop() === undefined) return false;
    if (part !== '..' && part !== '.' && part !== '') depth.push(part);
  }
  return true;
}
