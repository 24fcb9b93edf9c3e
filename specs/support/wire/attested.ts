/**
 * Reads an attested connection off a tap: TLS 1.3 (RFC 8446), with the secrets that `node --tls-keylog` has written;
 * in it the frames of attestation; after them HTTP/2 (RFC 9113). Nothing of the product is used for it.
 */
import { createDecipheriv, createHmac } from 'node:crypto';
import { unitsOf, type Piece, type Side } from './tap.ts';

const RECORD = { changeCipherSpec: 20, handshake: 22, data: 23 };
const HANDSHAKE = { 1: 'ClientHello', 2: 'ServerHello', 11: 'Certificate', 20: 'Finished' };
const ATTESTATION = { 1: 'hello', 2: 'evidence', 3: 'accepted', 4: 'refused' };
const SUITES = {
  0x1301: { cipher: 'aes-128-gcm', hash: 'sha256', keyBytes: 16 },
  0x1302: { cipher: 'aes-256-gcm', hash: 'sha384', keyBytes: 32 },
};
const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const TAG_BYTES = 16;

/** §7.1, for no more than one block. */
function expand(hash: string, secret: Buffer, label: string, bytes: number): Buffer {
  const name = Buffer.from(`tls13 ${label}`);
  const info = Buffer.concat([Buffer.of(0, bytes, name.length), name, Buffer.of(0, 1)]);
  return createHmac(hash, secret).update(info).digest().subarray(0, bytes);
}

/** §5.2, §5.3: opens the records that one secret protects, in their order. */
function opener({ cipher, hash, keyBytes }, secret: Buffer) {
  let sequence = 0;
  return (record: Buffer) => {
    const nonce = expand(hash, secret, 'iv', 12);
    nonce.writeUInt32BE((nonce.readUInt32BE(8) ^ sequence++) >>> 0, 8);
    const decipher = createDecipheriv(cipher, expand(hash, secret, 'key', keyBytes), nonce);
    decipher.setAAD(record.subarray(0, 5)).setAuthTag(record.subarray(-TAG_BYTES));
    const inner = Buffer.concat([
      decipher.update(record.subarray(5, -TAG_BYTES)),
      decipher.final(),
    ]);
    return { type: inner.at(-1), bytes: inner.subarray(0, -1) };
  };
}

/** A length that stands at `offset`, in `size` bytes, and counts what follows a head. */
const framed = (offset: number, size: number, head: number) => (bytes: Buffer) =>
  bytes.length < head ? undefined : head + bytes.readUIntBE(offset, size);

function decrypted(pieces: readonly Piece[], keyLog: string) {
  const records = unitsOf(pieces, framed(3, 2, 5));
  const random = records[0]?.bytes.toString('hex', 11, 43);
  // Written last: the handshake has not come to its end.
  if (!keyLog.includes(`CLIENT_TRAFFIC_SECRET_0 ${random}`)) return [];
  const serverHello = records.find(({ from }) => from === 'server').bytes;
  const suite = SUITES[serverHello.readUInt16BE(44 + serverHello[43])];
  const openerOf = (from: Side, phase: string) => {
    const line = new RegExp(`^${from.toUpperCase()}_${phase} ${random} (\\w+)`, 'm').exec(keyLog);
    return opener(suite, Buffer.from(line[1], 'hex'));
  };
  const open: Partial<Record<Side, ReturnType<typeof opener>>> = {};
  return records.flatMap(({ at, from, bytes: record }) => {
    if (record[0] === RECORD.changeCipherSpec) return [];
    if (record[0] !== RECORD.data)
      return [{ at, from, type: record[0], bytes: record.subarray(5) }];
    const { type, bytes } = (open[from] ??= openerOf(from, 'HANDSHAKE_TRAFFIC_SECRET'))(record);
    // OpenSSL gives each message of the handshake a record of its own.
    if (type === RECORD.handshake && HANDSHAKE[bytes[0]] === 'Finished')
      open[from] = openerOf(from, 'TRAFFIC_SECRET_0');
    return [{ at, from, type, bytes }];
  });
}

/**
 * What was said, in its order: `ClientHello`, `evidence`, `headers`, `message` and so on. A `message` is one of gRPC,
 * without its prefix. What only keeps TLS and HTTP/2 going is left out.
 */
export function messagesOn(pieces: readonly Piece[], keyLog: string) {
  const records = decrypted(pieces, keyLog);
  const handshake = records
    .filter(({ type, bytes }) => type === RECORD.handshake && bytes[0] in HANDSHAKE)
    .map(({ from, bytes }) => ({ from, what: HANDSHAKE[bytes[0]], bytes }));
  const isHttp = { client: false, server: false };
  const kinds: string[] = [];
  const units = unitsOf(
    records.filter(({ type }) => type === RECORD.data),
    (bytes, from) => {
      const isPreface = bytes.toString('latin1', 0, PREFACE.length) === PREFACE;
      const length = isPreface
        ? PREFACE.length
        : (isHttp[from] ? framed(0, 3, 9) : framed(1, 4, 5))(bytes);
      if (length === undefined || length > bytes.length) return undefined;
      const kind = isHttp[from] ? (['data', 'headers'][bytes[3]] ?? '') : ATTESTATION[bytes[0]];
      kinds.push(isPreface ? '' : kind);
      // The last frame of each end.
      isHttp[from] ||= kind === (from === 'client' ? 'accepted' : 'evidence');
      return length;
    },
  );
  const rest = units.flatMap(({ from, bytes }, index) => {
    const what = kinds[index];
    if (what === 'data')
      return bytes.length > 9 ? [{ from, what: 'message', bytes: bytes.subarray(14) }] : [];
    return what === '' ? [] : [{ from, what, bytes: bytes.subarray(what === 'headers' ? 9 : 5) }];
  });
  return [...handshake, ...rest];
}
