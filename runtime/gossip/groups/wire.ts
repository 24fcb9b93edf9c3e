/**
 * Signed group updates, and the messages that carry them.
 *
 *     body := {"group": base64 of a direct box with the JSON of `messageSchema`, "key": the sender's public key}
 *
 * The body travels in a `meta` envelope. A direct message would add a row to both feeds for every
 * greeting.
 */
import { hash, randomBytes } from 'node:crypto';
import { z } from 'zod';
import { signingKeySchema, type Envelope } from '../../../machines/gossip/envelope.ts';
import { UPDATE_TYPES } from '../../../machines/gossip/group-rule.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import { verifyEd25519 } from '../../system/ed25519.ts';
import { bodyOf, peerIdOf, type PeerKey } from '../envelope-crypto.ts';
import { openDirect, sealDirect } from '../sealed.ts';
import type { OwnKeys } from '../signer.ts';

/** Updates and secrets per envelope. In base64, this leaves room for the other fields in a meta body. */
const PART_BYTES_MAX = 384 * 1024;

/** Each costs the recipient a signature check. */
const FORMER_KEYS_MAX = 16;

const hex = signingKeySchema;
const signature = z.base64().length(88);

const updateSchema = z.strictObject({
  id: hex,
  type: z.enum(UPDATE_TYPES),
  by: hex,
  subjects: z.array(hex).min(1).readonly(),
  parents: z.array(hex).readonly(),
  restates: hex.optional(),
  generation: z.int().min(0).optional(),
  /** Decides which messages a new member is sent afterwards, and identifies a restated leave. */
  atMs: z.int(),
  nonce: z.string().length(16),
  signature,
  /** For a move: the signature of the next key. */
  proof: signature.optional(),
});
export type SignedUpdate = z.output<typeof updateSchema>;

const messageSchema = z.object({
  mesh: z.literal('group/2'),
  name: z.string(),
  /** A `request` is always answered. A `notice` tells a former member that it is out. */
  kind: z.enum(['news', 'request', 'notice']),
  /** The IDs of the sender's roots, and among them that of its `create`. */
  roots: z.array(hex).readonly(),
  origin: hex.optional(),
  heads: z.array(hex).readonly(),
  /** A notice has no heads. It names the updates that invited its sender instead. */
  invitations: z.array(hex).readonly().optional(),
  /** Parents first. */
  updates: z.array(updateSchema).readonly(),
  secrets: z.array(hex).readonly(),
  /** In a request for the whole history: the sender's former keys, which each sign its current one. */
  formerKeys: z
    .array(z.object({ key: hex, signature }))
    .max(FORMER_KEYS_MAX)
    .readonly()
    .optional(),
  /** The next envelope continues this message. */
  hasMore: z.boolean(),
});
export type GroupMessage = Omit<z.output<typeof messageSchema>, 'mesh'>;

type Fields = Omit<SignedUpdate, 'id' | 'signature' | 'proof'>;

export const bytesOfHex = (text: string): Buffer => Buffer.from(text, 'hex');
export const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
export const memberId = (publicKey: string): string => peerIdOf(bytesOfHex(publicKey));
/** The name of a secret in its `key` update. */
export const secretId = (secret: string): string =>
  hash('sha256', `mycelium-mesh secret ${secret}`);
export const sizeOf = (value: unknown): number => JSON.stringify(value).length;

function idOf(meshId: string, name: string, fields: Fields): string {
  const { type, by, subjects, parents, restates, generation, atMs, nonce } = fields;
  const signed = [meshId, name, type, by, subjects, parents, restates, generation, atMs, nonce];
  return hash('sha256', JSON.stringify(signed));
}

const signedBytes = (id: string): Buffer => Buffer.from(`mycelium-mesh group/2 ${id}`);

/** A move is signed by the former key and by the `next` one. */
export function signUpdate(
  { meshId, name }: { readonly meshId: string; readonly name: string },
  draft: Omit<Fields, 'by' | 'nonce'>,
  [signer, next]: readonly [PeerKey, PeerKey?],
): SignedUpdate {
  const fields = { ...draft, by: hexOf(signer.publicKey), nonce: randomBytes(8).toString('hex') };
  const id = idOf(meshId, name, fields);
  const signWith = (key: PeerKey) => Buffer.from(key.sign(signedBytes(id))).toString('base64');
  return { id, ...fields, signature: signWith(signer), ...(next && { proof: signWith(next) }) };
}

export function isAuthentic(meshId: string, name: string, update: SignedUpdate): boolean {
  const { id, type, by, subjects, parents, proof = '' } = update;
  const isSigned = (key: string, text: string): boolean =>
    verifyEd25519(bytesOfHex(key), signedBytes(id), Buffer.from(text, 'base64'));
  return (
    id === idOf(meshId, name, update) &&
    (parents.length === 0) === (type === 'create' || type === 'adopt') &&
    isSigned(by, update.signature) &&
    (type !== 'move' || subjects.every((next) => isSigned(next, proof)))
  );
}

export const formerKeysOf = ({ keys, publicKey }: OwnKeys): GroupMessage['formerKeys'] =>
  keys.slice(1, 1 + FORMER_KEYS_MAX).map((former) => ({
    key: hexOf(former.publicKey),
    signature: Buffer.from(former.sign(signedBytes(`before ${publicKey}`))).toString('base64'),
  }));

/** The one of these keys that a message proves to be a former key of its sender. */
export const formerKeyIn = (
  keys: readonly string[],
  { from, formerKeys = [] }: GroupMessage & { readonly from: string },
): string | undefined =>
  formerKeys.find(
    ({ key, signature: text }) =>
      keys.includes(key) &&
      verifyEd25519(bytesOfHex(key), signedBytes(`before ${from}`), Buffer.from(text, 'base64')),
  )?.key;

/** The base64 prefix of every body. Its 9 bytes encode to exactly 12 characters. */
const BEGINNING = Buffer.from('{"group":').toString('base64');

export const isGroupMessage = ({ header, body }: Envelope): boolean =>
  header.kind === 'meta' && body.startsWith(BEGINNING);

/** Returns one envelope, or several for a long history. Throws MESH_ERR_SEALED_KEY. */
export function sealMessage(
  own: OwnKeys,
  to: string,
  { updates, secrets, ...rest }: Omit<GroupMessage, 'hasMore'>,
  nowMs: number,
): Envelope[] {
  let bytes = 0;
  const parts = Map.groupBy([...updates, ...secrets], (item) =>
    Math.floor((bytes += sizeOf(item)) / PART_BYTES_MAX),
  );

  return (parts.size === 0 ? [[]] : [...parts.values()]).map((items, at) => {
    const text = JSON.stringify({
      mesh: 'group/2',
      ...rest,
      updates: items.filter((item) => typeof item !== 'string'),
      secrets: items.filter((item) => typeof item === 'string'),
      hasMore: at < parts.size - 1,
    });
    const box = sealDirect(Buffer.from(text), {
      secretKey: own.secretKey,
      otherKey: bytesOfHex(to),
    });
    const body = JSON.stringify({ group: Buffer.from(box).toString('base64'), key: own.publicKey });
    return own.sign({
      kind: 'meta',
      recipientId: memberId(to),
      body: Buffer.from(body),
      createdAtMs: nowMs,
      seq: 0,
      ttlSeconds: TTL_SECONDS_MAX,
    });
  });
}

const bodySchema = z.object({ group: z.string(), key: hex });

/** Opens a verified envelope. Undefined if its body is invalid. */
export function openMessage(
  own: OwnKeys,
  envelope: Envelope,
): (GroupMessage & { readonly from: string }) | undefined {
  try {
    const { group, key } = bodySchema.parse(JSON.parse(bodyOf(envelope).toString()));
    const secretKey = own.secretKeyOf(envelope.header.recipient_id);
    if (secretKey === undefined || memberId(key) !== envelope.header.sender_id) return undefined;
    const text = openDirect(Buffer.from(group, 'base64'), { secretKey, otherKey: bytesOfHex(key) });
    return { ...messageSchema.parse(JSON.parse(Buffer.from(text).toString())), from: key };
  } catch {
    // The caller counts the refusal.
    return undefined;
  }
}
