import { attestError } from '../../../machines/coordinator/attest-errors.ts';

/**
 * Reads a fixed binary layout sequentially. A read past the end throws MESH_ERR_ATTEST_MALFORMED
 * with the offset. Numbers are little-endian, as in AMD's and Intel's formats.
 */
export class ByteReader {
  readonly #bytes: Buffer;
  readonly #what: string;
  #at = 0;

  constructor(bytes: Uint8Array, what: string) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#what = what;
  }

  get offset(): number {
    return this.#at;
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /** Returns a view, not a copy. */
  take(count: number): Buffer {
    if (count > this.left) this.fail(`expected ${count} bytes, but only ${this.left} are left`);
    const from = this.#at;
    this.#at += count;
    return this.#bytes.subarray(from, this.#at);
  }

  hex(count: number): string {
    return this.take(count).toString('hex');
  }

  u8(): number {
    return this.take(1).readUInt8();
  }

  u16(): number {
    return this.take(2).readUInt16LE();
  }

  u32(): number {
    return this.take(4).readUInt32LE();
  }

  /** Returns 16 hex digits, most significant first. */
  u64Hex(): string {
    return this.take(8).readBigUInt64LE().toString(16).padStart(16, '0');
  }

  /** Skips reserved bytes, which must be zero. */
  zeros(count: number): void {
    const from = this.#at;
    if (this.take(count).some((byte) => byte !== 0))
      this.fail(`reserved bytes at offset ${from} are not zero`);
  }

  fail(found: string): never {
    throw attestError(
      'MESH_ERR_ATTEST_MALFORMED',
      `Cannot parse ${this.#what} at offset ${this.#at}: ${found}.`,
    );
  }
}
