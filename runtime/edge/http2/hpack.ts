/** HPACK, the header compression of HTTP/2 (RFC 7541). */

/** The static table (Appendix A). A value follows its name after `|`. */
const STATIC = (
  ':authority,:method|GET,:method|POST,:path|/,:path|/index.html,:scheme|http,:scheme|https,:status|200,' +
  ':status|204,:status|206,:status|304,:status|400,:status|404,:status|500,accept-charset,' +
  'accept-encoding|gzip; deflate,accept-language,accept-ranges,accept,access-control-allow-origin,age,' +
  'allow,authorization,cache-control,content-disposition,content-encoding,content-language,' +
  'content-length,content-location,content-range,content-type,cookie,date,etag,expect,expires,from,host,' +
  'if-match,if-modified-since,if-none-match,if-range,if-unmodified-since,last-modified,link,location,' +
  'max-forwards,proxy-authenticate,proxy-authorization,range,referer,refresh,retry-after,server,' +
  'set-cookie,strict-transport-security,transfer-encoding,user-agent,vary,via,www-authenticate'
)
  .split(',')
  .map((entry) => entry.replace(';', ',').split('|') as [string, string?]);

/** The size of the dynamic table in each direction. This is the protocol's default. */
const TABLE_BYTES_MAX = 4096;
/** The overhead added to each field when sizes are counted (RFC 9113 §6.5.2). */
export const FIELD_OVERHEAD_BYTES = 32;

/**
 * A decoded field. Derived values are computed once and reused whenever the field is referenced.
 */
export class Field {
  readonly name: string;
  readonly value: string;
  readonly size: number;
  /** The field as an HTTP/1.1 header line. */
  readonly line: string;
  /** Whether the field is valid in HTTP/2 (RFC 9113 §8.2). */
  readonly isValid: boolean;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
    this.size = name.length + value.length + FIELD_OVERHEAD_BYTES;
    this.line = `${name}: ${value}\r\n`;
    this.isValid =
      NAME.test(name) &&
      !BAD_VALUE.test(value) &&
      !CONNECTION_FIELDS.has(name) &&
      (name !== 'te' || value === 'trailers');
  }
}

const NAME = /^:?[0-9a-z_!#$%&'*+.^`|~-]+$/;
const BAD_VALUE = /^[ \t]|[\0\r\n]|[ \t]$/;
/** Connection-specific headers (RFC 9113 §8.2.2). */
const CONNECTION_FIELDS = new Set(
  'connection,transfer-encoding,keep-alive,upgrade,proxy-connection'.split(','),
);

const STATIC_FIELDS = STATIC.map(([name, value = '']) => new Field(name, value));

const NOTHING: Buffer = Buffer.alloc(0);

/** Decodes the header blocks of one connection. */
export class FieldDecoder {
  /** The dynamic table, oldest first. */
  readonly #table: Field[] = [];
  #tableBytes = 0;
  #tableBytesMax = TABLE_BYTES_MAX;
  readonly #listBytesMax: number;
  #bytes = NOTHING;
  #at = 0;
  #end = 0;

  /** Fields past `listBytesMax` are dropped, except the one that crosses the limit. */
  constructor(listBytesMax: number) {
    this.#listBytesMax = listBytesMax;
  }

  /** Returns null if the block is invalid. Later blocks then cannot be decoded either. */
  decode(bytes: Buffer, start: number, end: number): Field[] | null {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    const fields: Field[] = [];
    let size = 0;
    while (this.#at < end) {
      const first = bytes[this.#at] as number;
      if (first >> 5 === 1) {
        const max = this.#integer(5);
        if (fields.length > 0 || max > TABLE_BYTES_MAX) return null;
        this.#tableBytesMax = max;
        this.#evict();
        continue;
      }
      const field = first >= 128 ? this.#fieldAt(this.#integer(7)) : this.#literal(first);
      if (field === undefined) return null;
      if (size <= this.#listBytesMax) fields.push(field);
      size += field.size;
    }
    // Release the buffer, so that an idle connection does not retain it.
    this.#bytes = NOTHING;
    return this.#at === end ? fields : null;
  }

  #fieldAt(index: number): Field | undefined {
    return index <= STATIC_FIELDS.length
      ? STATIC_FIELDS[index - 1]
      : this.#table[this.#table.length - index + STATIC_FIELDS.length];
  }

  #literal(first: number): Field | undefined {
    const isIndexed = first >= 64;
    const index = this.#integer(isIndexed ? 6 : 4);
    const name = index === 0 ? this.#text() : this.#fieldAt(index)?.name;
    const value = this.#text();
    if (name === undefined || value === undefined) return undefined;
    const field = new Field(name, value);
    if (isIndexed) {
      this.#table.push(field);
      this.#tableBytes += field.size;
      this.#evict();
    }
    return field;
  }

  #evict(): void {
    while (this.#tableBytes > this.#tableBytesMax)
      this.#tableBytes -= this.#table.shift()?.size ?? 0;
  }

  /** Reads an integer (§5.1). An oversized or truncated integer moves the position past the end. */
  #integer(bits: number): number {
    const max = 2 ** bits - 1;
    let value = (this.#bytes[this.#at++] as number) & max;
    if (value < max) return value;
    for (let shift = 0; shift <= 21 && this.#at < this.#end; shift += 7) {
      const next = this.#bytes[this.#at++] as number;
      value += (next & 127) << shift;
      if (next < 128) return value;
    }
    this.#at = Infinity;
    return 0;
  }

  /** Reads a string literal (§5.2). */
  #text(): string | undefined {
    if (this.#at >= this.#end) return undefined;
    const isHuffman = (this.#bytes[this.#at] as number) >= 128;
    const length = this.#integer(7);
    const start = this.#at;
    this.#at += length;
    if (this.#at > this.#end) return undefined;
    if (isHuffman) return huffmanText(this.#bytes, start, this.#at) ?? undefined;
    return this.#bytes.toString('latin1', start, this.#at);
  }
}

/** The first static table index of each name, and the index of each status. */
const STATIC_NAMES = new Map<string, number>();
const STATIC_STATUS = new Map<string, number>();
for (const [at, { name, value }] of STATIC_FIELDS.entries()) {
  if (!STATIC_NAMES.has(name)) STATIC_NAMES.set(name, at + 1);
  if (name === ':status') STATIC_STATUS.set(value, at + 1);
}

/**
 * Headers that are not indexed. They either change with every response, or are secrets that
 * compression could leak.
 */
const NOT_INDEXED = new Set(
  'age,content-length,content-range,etag,last-modified,location,set-cookie,x-mycelium-edge,x-request-id'.split(
    ',',
  ),
);

function integer(value: number, bits: number, flags: number): string {
  const max = 2 ** bits - 1;
  if (value < max) return String.fromCharCode(flags | value);
  let text = String.fromCharCode(flags | max);
  for (value -= max; value > 127; value >>= 7) text += String.fromCharCode((value & 127) | 128);
  return text + String.fromCharCode(value);
}

/** Returns the HPACK size of a field written as `name: value`. */
const sizeOf = (line: string): number => line.length - 2 + FIELD_OVERHEAD_BYTES;

const literal = (text: string): string => integer(text.length, 7, 0) + text;

/** A dynamic table size update to 0 (§6.3). */
const EMPTY_TABLE = '\x20';

/** Encodes the header blocks of one connection as latin1 strings. */
export class FieldEncoder {
  /** The dynamic table, oldest first. Maps each header line to its insertion number. */
  readonly #table = new Map<string, number>();
  #added = 0;
  #tableBytes = 0;
  #tableBytesMax = TABLE_BYTES_MAX;
  /** The prefix of the next header block. */
  #start = '';

  /** Applies the peer's table size limit. A limit below the default disables the dynamic table. */
  resize(bytesMax: number): void {
    if (bytesMax >= TABLE_BYTES_MAX || this.#tableBytesMax === 0) return;
    this.#tableBytesMax = 0;
    this.#table.clear();
    this.#start = EMPTY_TABLE;
  }

  start(): string {
    const start = this.#start;
    this.#start = '';
    return start;
  }

  status(code: string): string {
    const known = STATIC_STATUS.get(code);
    return known === undefined ? `\x08\x03${code}` : String.fromCharCode(128 | known);
  }

  /** Returns the indexed form of a line, or an empty string if the line is not in the table. */
  known(line: string): string {
    const added = this.#table.get(line);
    return added === undefined ? '' : integer(STATIC.length + 1 + this.#added - added, 7, 128);
  }

  /** Encodes a literal field. `line` is the key by which `known` looks it up later. */
  field(name: string, value: string, line: string): string {
    const index = STATIC_NAMES.get(name) ?? 0;
    const size = sizeOf(line);
    const isIndexable = !NOT_INDEXED.has(name) && size <= this.#tableBytesMax / 4;
    if (isIndexable) {
      this.#table.set(line, ++this.#added);
      this.#tableBytes += size;
      this.#evict();
    }
    const start = isIndexable ? integer(index, 6, 64) : integer(index, 4, 0);
    return start + (index === 0 ? literal(name) : '') + literal(value);
  }

  #evict(): void {
    for (const line of this.#table.keys()) {
      if (this.#tableBytes <= this.#tableBytesMax) return;
      this.#table.delete(line);
      this.#tableBytes -= sizeOf(line);
    }
  }
}

/**
 * The Huffman code (Appendix B), as the code length of each byte and of EOS in base 36. Codes of
 * equal length are assigned in byte order.
 */
const LENGTHS =
  'dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6cad677777777777777' +
  '77777777878djde6f56565666577666567655677777fbedskmkkmmmnmnnnnnonoomnonnnnlmnmnno' +
  'mlkmmnnlnmmolmnnllmlnmnnkmmmnmmnqqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqn' +
  'qrqqrrrrrsrrrrrqu';
const BITS_MIN = 5;
const BITS_MAX = 30;
const END = 256;

/**
 * Builds the decoding tree. Each node has two entries: the next node, or the bitwise complement of
 * the decoded byte.
 */
function codeTree(): Int16Array {
  const sides = new Int16Array(2 * END);
  let nodes = 1;
  let code = 0;
  for (let bits = BITS_MIN; bits <= BITS_MAX; bits++, code *= 2)
    for (let byte = 0; byte <= END; byte++) {
      if (Number.parseInt(LENGTHS.charAt(byte), 36) !== bits) continue;
      let at = 0;
      for (let bit = bits - 1; bit > 0; bit--) {
        const side = 2 * at + ((code >> bit) & 1);
        sides[side] ||= nodes++;
        at = sides[side] ?? 0;
      }
      sides[2 * at + (code & 1)] = ~byte;
      code++;
    }
  return sides;
}

const SIDES = codeTree();

/** Decodes Huffman data to latin1, or returns null if it is invalid. */
function huffmanText(bytes: Buffer, start: number, end: number): string | null {
  const text = Buffer.allocUnsafe(Math.ceil(((end - start) * 8) / BITS_MIN));
  let length = 0;
  let node = 0;
  /**
   * The length of the current code and whether it is all ones. Valid padding is fewer than 8 one
   * bits.
   */
  let bits = 0;
  let isPadding = true;
  for (let at = start; at < end; at++)
    for (let bit = 7; bit >= 0; bit--) {
      const one = ((bytes[at] as number) >> bit) & 1;
      node = SIDES[2 * node + one] as number;
      bits++;
      isPadding &&= one === 1;
      if (node >= 0) continue;
      if (node === ~END) return null;
      text[length++] = ~node;
      node = 0;
      bits = 0;
      isPadding = true;
    }
  return isPadding && bits < 8 ? text.toString('latin1', 0, length) : null;
}
