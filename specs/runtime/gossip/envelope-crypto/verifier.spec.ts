import { readFileSync } from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import { expiresAt } from '../../../../machines/gossip/envelope.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { createEnvelopeVerifier } from '../../../../runtime/gossip/envelope-crypto.ts';
import { metaCodec } from '../../../../runtime/gossip/meta-codec.ts';
import { createSigner } from '../../../../runtime/gossip/signer.ts';
import { createWorkerPool } from '../../../../runtime/system/pool/worker-pool.piscina.ts';
import {
  MESH,
  NOW_MS,
  publicMessage,
  samplePeer,
  withHeader,
} from '../../../support/gossip/envelopes.ts';
import { VECTORS, needs } from '../../../support/needs.ts';
import { codeThrownBy } from '../../../support/thrown-code.ts';

const pool = createWorkerPool();
afterAll(() => pool.close());
const verifier = createEnvelopeVerifier({ meshId: MESH, pool });
const [ann, bob] = [samplePeer(1), samplePeer(2)];
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const [annKey, bobKey] = [hex(ann.publicKey), hex(bob.publicKey)];

describe('EnvelopeVerifier', () => {
  it('opens each item independently, and returns an error code for each invalid item', async () => {
    const good = publicMessage(ann);
    const id = good.header.message_id;
    const foreign = publicMessage(ann, 1, { meshId: 'office' });
    const early = publicMessage(ann, 2, { createdAtMs: NOW_MS + 10 * 60_000 });
    const old = publicMessage(ann, 3, { createdAtMs: NOW_MS - 60_000, ttlSeconds: 60 });
    const items = [
      good,
      7,
      { ...good, hops: 1 },
      withHeader(good, { version: 2 }),
      withHeader(good, { kind: 'rumour' }),
      withHeader(good, { seq: 1 }),
      { ...good, body: 'aGVsbG8=' },
      foreign,
      early,
      old,
      { ...good, body: 'A'.repeat(100_000) },
      good,
    ];
    const opened = await verifier.open(items, NOW_MS);
    expect(opened.map((one) => (one.ok ? one.envelope : one.code))).toEqual([
      good,
      'MESH_ERR_ENVELOPE_MALFORMED',
      'MESH_ERR_ENVELOPE_MALFORMED',
      'MESH_ERR_ENVELOPE_VERSION',
      'MESH_ERR_ENVELOPE_KIND',
      'MESH_ERR_ENVELOPE_ID',
      'MESH_ERR_ENVELOPE_BODY',
      'MESH_ERR_ENVELOPE_FOREIGN_MESH',
      'MESH_ERR_ENVELOPE_FUTURE',
      'MESH_ERR_ENVELOPE_EXPIRED',
      'MESH_ERR_ENVELOPE_TOO_LARGE',
      good,
    ]);
    expect(opened[5]).toMatchObject({ messageId: id });
    const [alive] = await verifier.open([old], expiresAt(old.header) - 1);
    expect(alive?.ok).toBe(true);
  });

  it('gives one verdict for each signature, in order, over many batches', async () => {
    const envelopes = Array.from({ length: 200 }, (_, seq) => publicMessage(ann, seq));
    const checks = envelopes.map((envelope, seq) =>
      seq % 7 === 0
        ? {
            envelope: { ...envelope, signature: publicMessage(bob, seq).signature },
            publicKey: annKey,
          }
        : { envelope, publicKey: seq % 5 === 0 ? bobKey : annKey },
    );
    const verdicts = await verifier.verify(checks);
    expect(verdicts).toEqual(envelopes.map((_, seq) => seq % 7 !== 0 && seq % 5 !== 0));
  });

  it('rejects a key that is malformed or does not belong to the sender', async () => {
    const envelope = publicMessage(ann);
    const keys = [annKey, annKey.toUpperCase(), annKey.slice(2), '', 'é', `${annKey}00`, bobKey];
    const verdicts = await verifier.verify(keys.map((publicKey) => ({ envelope, publicKey })));
    expect(verdicts).toEqual([true, false, false, false, false, false, false]);
    expect(verifier.peerIdOf(annKey)).toBe(ann.id);
    expect(keys.slice(1, 6).map((key) => verifier.peerIdOf(key))).toEqual(
      keys.slice(1, 6).map(() => undefined),
    );
  });

  it('returns no peer id for a small-order or non-canonical key', needs('vectors'), () => {
    const cases = JSON.parse(readFileSync(new URL('ed25519/zip215.json', VECTORS), 'utf8')) as {
      vk_bytes: string;
    }[];
    const peers = cases.map(({ vk_bytes: key }) => verifier.peerIdOf(key));
    expect(peers).toEqual(Array.from({ length: 196 }, () => undefined));
  });

  it('stops when its signal is aborted', async () => {
    const envelope = publicMessage(ann);
    const asked = verifier.verify([{ envelope, publicKey: annKey }], AbortSignal.abort());
    expect(await asked.catch(codeOf)).toBe('MESH_ERR_POOL_CANCELLED');
  });
});

describe('createSigner', () => {
  it('signs envelopes that pass verification', async () => {
    const signer = createSigner(MESH, ann);
    const draft = {
      kind: 'public',
      recipientId: '*',
      createdAtMs: NOW_MS,
      seq: 4,
      ttlSeconds: 60,
    } as const;
    const envelope = signer.sign({ ...draft, body: Buffer.from('hello') });
    expect(await verifier.open([envelope], NOW_MS)).toEqual([{ ok: true, envelope }]);
    expect(await verifier.verify([{ envelope, publicKey: signer.publicKey }])).toEqual([true]);
    const sealed = signer.sign({
      ...draft,
      kind: 'direct',
      recipientId: bob.id,
      body: Buffer.of(),
    });
    expect(sealed.header).toMatchObject({ recipient_id: bob.id, sender_id: signer.peerId });
  });
});

describe('metaCodec', () => {
  const base64 = (text: string | Buffer): string => Buffer.from(text).toString('base64');

  it('decodes what it encoded', () => {
    const message = { type: 'x', list: [1, null, true, 'ü'], envelope: publicMessage(ann) };
    const bytes = metaCodec.encode(message);
    expect(metaCodec.decode(base64(Buffer.from(bytes)))).toEqual(message);
  });

  it.each([
    ['a member twice', base64('{"a":1,"a":1}')],
    ['white space', base64('{"a": 1}')],
    ['another spelling of a number', base64('{"a":1.0}')],
    ['another spelling of a character', base64(String.raw`{"a":"\u0061"}`)],
    ['a byte order mark', base64('\ufeff{}')],
    ['no JSON', base64('{')],
    ['no UTF-8', base64(Buffer.of(0x22, 0xff, 0x22))],
    ['no base64', '{}'],
    ['base64 of another form', 'e30'],
    ['excessive nesting', base64('['.repeat(200_000) + ']'.repeat(200_000))],
  ])('refuses %s', (_, body) => {
    expect(codeThrownBy(() => metaCodec.decode(body))).toBe('MESH_ERR_ENVELOPE_MALFORMED');
  });
});
