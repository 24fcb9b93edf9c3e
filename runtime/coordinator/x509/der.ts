/**
 * Reads and writes DER (X.690) with node-forge. Signing and verifying are left to OpenSSL through
 * Node.
 */
import { createRequire } from 'node:module';
import type forge from 'node-forge';
import { attestError } from '../../../machines/coordinator/attest-errors.ts';

/** A node of a DER tree. */
export type Der = forge.asn1.Asn1;

let loaded: typeof forge.asn1 | undefined;
/**
 * Loads only the ASN.1 module, on first use. Loading all of node-forge takes as long as a short
 * command.
 */
const asn1 = (): typeof forge.asn1 =>
  (loaded ??= createRequire(import.meta.url)('node-forge/lib/asn1.js') as typeof forge.asn1);

/** Bytes, a binary string as node-forge uses, or child nodes. */
type Content = Uint8Array | string | Der[];
const contentOf = (content: Content): string | Der[] =>
  content instanceof Uint8Array ? Buffer.from(content).toString('latin1') : content;

export const typed = (type: keyof typeof forge.asn1.Type, content: Content): Der =>
  asn1().create(
    asn1().Class.UNIVERSAL,
    asn1().Type[type],
    Array.isArray(content),
    contentOf(content),
  );
/** Builds a node with a context-specific tag. */
export const tagged = (tag: number, content: Content): Der =>
  asn1().create(asn1().Class.CONTEXT_SPECIFIC, tag, Array.isArray(content), contentOf(content));
export const sequence = (...parts: Der[]): Der => typed('SEQUENCE', parts);
export const oid = (id: string): Der => typed('OID', asn1().oidToDer(id).getBytes());
/** DER integers are signed, so a value with its top bit set needs a leading zero octet. */
export const integer = (bytes: Buffer): Der =>
  typed('INTEGER', (bytes[0] ?? 0) & 0x80 ? Buffer.concat([Buffer.of(0), bytes]) : bytes);
/** RFC 5280 §4.1.2.5: UTCTime through 2049, GeneralizedTime after. */
export const time = (date: Date): Der =>
  date.getUTCFullYear() < 2050
    ? typed('UTCTIME', asn1().dateToUtcTime(date))
    : typed('GENERALIZEDTIME', asn1().dateToGeneralizedTime(date));

export const encode = (node: Der): Buffer => Buffer.from(asn1().toDer(node).getBytes(), 'latin1');

/** The tag of an explicit `extensions [3]` in a certificate. */
const EXTENSIONS_TAG = 3;

/**
 * By default node-forge decodes a BIT STRING whose bits happen to look like DER, which affects
 * about one key or signature in 270. Its types do not declare these options.
 */
const STRICT = { strict: true, parseAllBytes: true, decodeBitStrings: false } as const;
type FromDer = (bytes: string, options: typeof STRICT) => Der;

/**
 * Creates a reader for the part of the evidence that `what` names. Its errors are
 * MESH_ERR_ATTEST_MALFORMED.
 */
export const evidenceReader = (what: string): DerReader =>
  new DerReader((found, cause) =>
    attestError('MESH_ERR_ATTEST_MALFORMED', `Cannot parse ${what}: ${found}.`, { cause }),
  );

export class DerReader {
  readonly #error: (found: string, cause?: unknown) => Error;

  constructor(error = (found: string, cause?: unknown): Error => new TypeError(found, { cause })) {
    this.#error = error;
  }

  /** Parses strict DER and rejects trailing bytes. */
  parse(bytes: Uint8Array): Der {
    const fromDer = asn1().fromDer as unknown as FromDer;
    try {
      return fromDer(Buffer.from(bytes).toString('latin1'), STRICT);
    } catch (cause) {
      throw this.#error('invalid DER', cause);
    }
  }

  children(node: Der | undefined, count?: number): readonly Der[] {
    if (node === undefined || !Array.isArray(node.value)) throw this.#error('expected a list');
    if (count !== undefined && node.value.length !== count)
      throw this.#error(`expected a list of ${count} elements, got ${node.value.length}`);
    return node.value;
  }

  bytes(node: Der | undefined): Buffer {
    if (node === undefined || typeof node.value !== 'string') throw this.#error('expected bytes');
    return Buffer.from(node.value, 'latin1');
  }

  oid(node: Der | undefined): string {
    if (!this.#is(node, 'OID')) throw this.#error('expected an OID');
    return asn1().derToOid(this.bytes(node).toString('latin1'));
  }

  /** Reads a small non-negative integer. */
  integer(node: Der | undefined): number {
    const bytes = this.bytes(node);
    if (!this.#is(node, 'INTEGER') || !isSmall(bytes)) throw this.#error('expected a number');
    return bytes.readUIntBE(0, bytes.length);
  }

  /** Reads a UTCTime or GeneralizedTime as milliseconds since the epoch. */
  timeMs(node: Der | undefined): number {
    const text = this.bytes(node).toString('latin1');
    const isUtc = this.#is(node, 'UTCTIME');
    const timeMs = (
      isUtc ? asn1().utcTimeToDate(text) : asn1().generalizedTimeToDate(text)
    ).getTime();
    if (!Number.isFinite(timeMs)) throw this.#error('expected a time');
    return timeMs;
  }

  /** Returns a certificate's extension values by OID. Duplicates are rejected (RFC 5280 §4.2). */
  extensions(certificate: Uint8Array): ReadonlyMap<string, Buffer> {
    const [tbs] = this.children(this.parse(certificate));
    const found = new Map<string, Buffer>();
    const tagged = this.children(tbs).find(
      (one) => this.isTagged(one) && (one.type as number) === EXTENSIONS_TAG,
    );
    for (const extension of tagged ? this.children(this.children(tagged)[0]) : []) {
      const fields = this.children(extension);
      const oid = this.oid(fields[0]);
      if (found.has(oid)) throw this.#error(`extension ${oid} appears twice`);
      found.set(oid, this.octets(fields.at(-1)));
    }
    return found;
  }

  /** Returns the content of an OCTET STRING, even if it was parsed as nested DER. */
  octets(node: Der | undefined): Buffer {
    if (node === undefined || !this.#is(node, 'OCTETSTRING'))
      throw this.#error('expected an octet string');
    return typeof node.value === 'string'
      ? this.bytes(node)
      : Buffer.concat(node.value.map((one) => encode(one)));
  }

  /** Whether the node has a context-specific tag. */
  isTagged(node: Der): boolean {
    return node.tagClass === asn1().Class.CONTEXT_SPECIFIC;
  }

  #is(node: Der | undefined, type: keyof typeof forge.asn1.Type): boolean {
    return node?.type === asn1().Type[type] && !this.isTagged(node);
  }

  fail(found: string): never {
    throw this.#error(found);
  }
}

const isSmall = (bytes: Buffer): boolean =>
  bytes.length >= 1 && bytes.length <= 5 && (bytes[0] ?? 0) < 0x80;
