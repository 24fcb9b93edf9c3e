import { codeThrownBy } from '../../../support/thrown-code.ts';
import { readFileSync, readdirSync } from 'node:fs';
import canonicalize from 'canonicalize';
import * as fc from 'fast-check';
import nacl from 'tweetnacl';
import { describe, expect, it } from 'vitest';
import { ENVELOPE_PAYLOAD_TYPE } from '../../../../machines/gossip/envelope.ts';
import { META_ENVELOPE_BYTES_MAX } from '../../../../machines/gossip/limits.ts';
import { preAuthEncoding } from '../../../../machines/workload/dsse.ts';
import {
  bodyOf,
  createPeerKey,
  decodeForm,
  encodeEnvelope,
  makeEnvelope,
  messageIdOf,
  peerIdOf,
  proveEnvelope,
  isKeyOf,
  signedText,
} from '../../../../runtime/gossip/envelope-crypto.ts';
import {
  metaMessage,
  publicMessage,
  samplePeer,
  secretKeyOf,
  withHeader,
} from '../../../support/gossip/envelopes.ts';
import { VECTORS, needs } from '../../../support/needs.ts';

const read = (path: string): unknown => JSON.parse(readFileSync(new URL(path, VECTORS), 'utf8'));

const [ann, bob] = [samplePeer(1), samplePeer(2)];
const message = publicMessage(ann);

const decodeText = (text: string): string | undefined =>
  codeThrownBy(() => decodeForm(Buffer.from(text)));

describe('makeEnvelope', () => {
  it("creates an envelope that survives encoding and verifies with its author's key", () => {
    const sealed = metaMessage(ann, bob, 3, { replyTo: message.header.message_id });
    for (const envelope of [message, sealed]) {
      const again = decodeForm(encodeEnvelope(envelope));
      expect(again).toEqual(envelope);
      proveEnvelope(again, ann.publicKey);
    }
    expect(bodyOf(message).toString()).toBe('message 0');
  });

  it('signs the DSSE encoding with the same result as tweetnacl', () => {
    const { message_id: _, ...unsigned } = message.header;
    const canonical = Buffer.from(canonicalize(unsigned) ?? '');
    const signed = preAuthEncoding(ENVELOPE_PAYLOAD_TYPE, canonical);
    const signature = nacl.sign.detached(signed, secretKeyOf(1));
    expect(message.signature).toBe(Buffer.from(signature).toString('base64'));
    expect(message.header.message_id).toBe(peerIdOf(signed));
    expect(Buffer.from(signedText(message.header))).toEqual(Buffer.from(signed));
  });

  it('is deterministic, and gives different content different ids', () => {
    expect(publicMessage(ann)).toEqual(message);
    const others = [publicMessage(ann, 1), publicMessage(bob), metaMessage(ann, bob)];
    const ids = new Set([message, ...others].map(({ header }) => header.message_id));
    expect(ids.size).toBe(4);
  });

  it('refuses to create an envelope that peers would reject', () => {
    const make = (change: object) => codeThrownBy(() => publicMessage(ann, 0, change));
    expect(make({ ttlSeconds: 0 })).toBe('MESH_ERR_ENVELOPE_MALFORMED');
    expect(make({ body: Buffer.alloc(65 * 1024) })).toBe('MESH_ERR_ENVELOPE_TOO_LARGE');
    const content = {
      meshId: 'Home',
      kind: 'public',
      createdAtMs: 0,
      seq: 0,
      ttlSeconds: 1,
    } as const;
    const body = Buffer.alloc(0);
    expect(codeThrownBy(() => makeEnvelope({ ...content, body }, ann))).toBe(
      'MESH_ERR_ENVELOPE_MALFORMED',
    );
  });

  it('rejects a key pair with an invalid public key', () => {
    const pair = new Uint8Array(64);
    expect(codeThrownBy(() => createPeerKey(pair))).toBe('MESH_ERR_ENVELOPE_KEY');
  });
});

describe('decodeForm', () => {
  const text = encodeEnvelope(message).toString();

  it.each([
    ['white space', `${text} `],
    ['a byte order mark', `\ufeff${text}`],
    ['a member twice', text.replace('"kind"', '"kind":"meta","kind"')],
    ['another order', JSON.stringify({ ...message, body: message.body })],
    ['an escape that is not needed', text.replace('"public"', String.raw`"publi\u0063"`)],
    ['a fraction that is whole', text.replace('"seq":0', '"seq":0.0')],
    ['minus zero', text.replace('"seq":0', '"seq":-0')],
    ['an exponent', text.replace('"ttl_seconds":86400', '"ttl_seconds":864e2')],
    ['a prototype', text.replace('{"body"', '{"__proto__":{},"body"')],
    ['no JSON', text.slice(1)],
    ['nothing', ''],
    ['deep JSON', '['.repeat(500_000)],
    [
      'deep JSON in place of a body',
      text.replace(/"body":"[^"]*"/, `"body":${'['.repeat(90_000)}`),
    ],
  ])('refuses %s', (_, other) => {
    expect(decodeText(other)).toBe('MESH_ERR_ENVELOPE_MALFORMED');
  });

  it('rejects an envelope over the size limit of its kind', () => {
    const longer = Buffer.alloc(META_ENVELOPE_BYTES_MAX + 1, ' ');
    expect(codeThrownBy(() => decodeForm(longer))).toBe('MESH_ERR_ENVELOPE_TOO_LARGE');
    const padded = `${text}${' '.repeat(100 * 1024)}`;
    expect(decodeText(padded)).toBe('MESH_ERR_ENVELOPE_TOO_LARGE');
  });

  it.each([
    ['MESH_ERR_ENVELOPE_VERSION', text.replace('"version":1', '"version":2')],
    ['MESH_ERR_ENVELOPE_KIND', text.replace('"public"', '"poison"')],
  ])('throws %s', (code, other) => {
    expect(decodeText(other)).toBe(code);
  });

  it('rejects arbitrary bytes and any single changed byte with an error code', async () => {
    const code = /^MESH_ERR_ENVELOPE_/;
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400 }), (bytes) => {
        expect(codeThrownBy(() => decodeForm(bytes))).toMatch(code);
      }),
    );
    const bytes = encodeEnvelope(message);
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), (at, flip) => {
        const other = Buffer.from(bytes);
        other[at] = (other[at] ?? 0) ^ flip;
        const found = codeThrownBy(() => proveEnvelope(decodeForm(other), ann.publicKey));
        expect(found).toMatch(code);
      }),
      { numRuns: 500 },
    );
  });
});

describe('proveEnvelope', () => {
  it.each([
    ['MESH_ERR_ENVELOPE_ID', withHeader(message, { seq: 9 }), ann],
    ['MESH_ERR_ENVELOPE_BODY', { ...message, body: 'aGVsbG8=' }, ann],
    ['MESH_ERR_ENVELOPE_KEY', message, bob],
    [
      'MESH_ERR_ENVELOPE_SIGNATURE',
      { ...message, signature: publicMessage(ann, 1).signature },
      ann,
    ],
  ])('throws %s', (code, envelope, peer) => {
    expect(codeThrownBy(() => proveEnvelope(envelope, peer.publicKey))).toBe(code);
  });

  it('rejects a message with a forged sender id', () => {
    const forged = withHeader(publicMessage(bob), { sender_id: ann.id });
    const named = withHeader(forged, { message_id: messageIdOf(forged.header) });
    for (const [peer, code] of [
      [ann, 'MESH_ERR_ENVELOPE_SIGNATURE'],
      [bob, 'MESH_ERR_ENVELOPE_KEY'],
    ] as const)
      expect(codeThrownBy(() => proveEnvelope(named, peer.publicKey))).toBe(code);
  });
});

interface Case {
  readonly vk_bytes: string;
}

describe('against vectors', needs('vectors'), () => {
  it('rejects the keys of all 196 small-order and non-canonical cases', () => {
    const cases = read('ed25519/zip215.json') as readonly Case[];
    const keys = cases.map((one) => Buffer.from(one.vk_bytes, 'hex'));
    expect(keys.length).toBe(196);
    const accepted = keys.filter((key) => isKeyOf(key, peerIdOf(key)));
    expect(accepted).toEqual([]);
  });

  it('matches the DSSE example encoding', () => {
    const { body, payloadType, pae } = read('gossip/dsse-vector.json') as Record<string, string>;
    const encoded = preAuthEncoding(payloadType ?? '', Buffer.from(body ?? ''));
    expect(Buffer.from(encoded).toString()).toBe(pae);
  });

  it('uses a canonical JSON form that passes the RFC 8785 cases', () => {
    for (const name of readdirSync(new URL('jcs/input/', VECTORS))) {
      const output = readFileSync(new URL(`jcs/output/${name}`, VECTORS), 'utf8');
      expect(canonicalize(read(`jcs/input/${name}`))).toBe(output);
    }
  });
});
