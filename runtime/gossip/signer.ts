import { z } from 'zod';
import type { EnvelopeDraft, Signer } from '../../actors/gossip/ports/envelopes.ts';
import { EVERYBODY, signingKeySchema, type Envelope } from '../../machines/gossip/envelope.ts';
import { TTL_SECONDS_MAX } from '../../machines/gossip/limits.ts';
import { isAcceptableKey, verifyEd25519 } from '../system/ed25519.ts';
import { createPeerKey, makeEnvelope, bodyOf, peerIdOf, type PeerKey } from './envelope-crypto.ts';

/** Creates a signer for one key, without exposing the key. */
export function createSigner(meshId: string, key: PeerKey): Signer {
  return {
    meshId,
    peerId: key.id,
    publicKey: Buffer.from(key.publicKey).toString('hex'),
    isOwn: (peerId) => peerId === key.id,
    keyChange: (formerId) => {
      throw new TypeError(`This peer never had the id ${formerId}.`);
    },
    sign: ({ recipientId, ...draft }) =>
      makeEnvelope(
        { ...draft, meshId, ...(recipientId === EVERYBODY ? {} : { recipientId }) },
        key,
      ),
  };
}

interface OwnKey {
  readonly key: PeerKey;
  /** The 64-byte Ed25519 secret key, for encryption. */
  readonly secretKey: Uint8Array;
  readonly signer: Signer;
}

/**
 * A peer's current and former keys. It signs with the newest, and can decrypt messages for any of
 * them.
 */
export class OwnKeys implements Signer {
  readonly meshId: string;
  #newest: OwnKey;
  #former: readonly OwnKey[];

  constructor(meshId: string, newest: Uint8Array, former: readonly Uint8Array[] = []) {
    this.meshId = meshId;
    this.#newest = this.#ownKey(newest);
    this.#former = former.map((secretKey) => this.#ownKey(secretKey));
  }

  get peerId(): string {
    return this.#newest.key.id;
  }

  get publicKey(): string {
    return this.#newest.signer.publicKey;
  }

  get secretKey(): Uint8Array {
    return this.#newest.secretKey;
  }

  /** The newest first. */
  get keys(): readonly PeerKey[] {
    return [this.#newest, ...this.#former].map(({ key }) => key);
  }

  sign(draft: EnvelopeDraft): Envelope {
    return this.#newest.signer.sign(draft);
  }

  isOwn(peerId: string): boolean {
    return this.#of(peerId) !== undefined;
  }

  keyChange(formerId: string, createdAtMs: number): Envelope {
    const former = this.#of(formerId)?.signer;
    if (former === undefined) throw new TypeError(`This peer never had the id ${formerId}.`);
    return former.sign({
      kind: 'public',
      recipientId: EVERYBODY,
      body: keyChangeBody(formerId, this.#newest.key),
      createdAtMs,
      seq: 0,
      ttlSeconds: TTL_SECONDS_MAX,
    });
  }

  /** The secret key for a current or former ID; undefined for any other ID. */
  secretKeyOf(peerId: string): Uint8Array | undefined {
    return this.#of(peerId)?.secretKey;
  }

  signerOf(peerId: string): Signer | undefined {
    return this.#of(peerId)?.signer;
  }

  /** Signs with this key from now on. */
  renew(secretKey: Uint8Array): void {
    this.#former = [this.#newest, ...this.#former];
    this.#newest = this.#ownKey(secretKey);
  }

  #of(peerId: string): OwnKey | undefined {
    return [this.#newest, ...this.#former].find(({ key }) => key.id === peerId);
  }

  #ownKey(secretKey: Uint8Array): OwnKey {
    const key = createPeerKey(secretKey);
    return { key, secretKey, signer: createSigner(this.meshId, key) };
  }
}

/*
 * A key change is announced in a public message signed by the former key. The new key also signs
 * the body, so that nobody can claim another peer's key.
 *
 *     {"mesh":"key/1","key":"<the new public key, 64 hex digits>","proof":"<its signature, base64>"}
 */

const changeSchema = z.strictObject({
  mesh: z.literal('key/1'),
  key: signingKeySchema,
  proof: z.base64().length(88),
});

/** The base64 prefix of every key change body. Its 15 bytes encode to exactly 20 characters. */
const BEGINNING = Buffer.from('{"mesh":"key/1"').toString('base64');

/** Less than half of a message's life, so that the relay has a copy even if the author is often offline. */
const KEY_CHANGE_EVERY_MS = 3 * 24 * 60 * 60_000;

/** The timestamp of the latest repetition of a key change. */
export function keyChangeTime(rotatedAtMs: number, nowMs: number): number {
  const repetitions = Math.floor((nowMs - rotatedAtMs) / KEY_CHANGE_EVERY_MS);
  return Math.max(0, rotatedAtMs + repetitions * KEY_CHANGE_EVERY_MS);
}

const signedBytes = (formerId: string, key: string): Buffer =>
  Buffer.from(`mycelium-mesh key/1 ${formerId} ${key}`);

/** The body of the message that `formerId` sends. */
export function keyChangeBody(formerId: string, next: PeerKey): Buffer {
  const key = Buffer.from(next.publicKey).toString('hex');
  const proof = Buffer.from(next.sign(signedBytes(formerId, key))).toString('base64');
  return Buffer.from(JSON.stringify({ mesh: 'key/1', key, proof }));
}

/** The new key, in hex, that a verified envelope announces; undefined for any other message. */
export function newKeyIn({ header, body }: Envelope): string | undefined {
  if (header.kind !== 'public' || !body.startsWith(BEGINNING)) return undefined;
  try {
    const { key, proof } = changeSchema.parse(JSON.parse(bodyOf({ body }).toString()));
    const publicKey = Buffer.from(key, 'hex');
    const signed = signedBytes(header.sender_id, key);
    const isProven =
      isAcceptableKey(publicKey) && verifyEd25519(publicKey, signed, Buffer.from(proof, 'base64'));
    return isProven && peerIdOf(publicKey) !== header.sender_id ? key : undefined;
  } catch {
    // An ordinary message that merely starts like a key change.
    return undefined;
  }
}
