import { createHash, randomBytes } from 'node:crypto';
import { z } from 'zod';
import { trimmed } from '../../system/saved-text.ts';
import { machineError } from './errors.ts';

const PREFIX = 'mesh1.';
/** An invitation ends after this, timed by the store. */
export const INVITATION_SECONDS = 3_600;

const schema = z.strictObject({
  /** Addresses of machines that take in others. */
  a: z.array(z.string()).min(1).max(16),
  /** SHA-256 of the public key of the mesh's authority: nobody else is believed to be the mesh. */
  p: z.string().length(43),
  /** Names the invitation. */
  i: z.string().length(16),
  /** Proves that it was given. */
  s: z.string().length(22),
  /** The mesh uses an etcd of the user's, so that whoever joins needs none. */
  e: z.literal(true).exactOptional(),
});

/** What `mesh invite` prints, taken apart. */
export interface Invitation {
  readonly addresses: readonly string[];
  readonly authorityHash: string;
  readonly id: string;
  readonly secret: string;
  readonly hasStore: boolean;
}

/** What the store keeps of an invitation: whoever reads it there cannot use it. */
export const secretHash = (secret: string): string =>
  createHash('sha256').update(secret).digest('hex');

/** A new invitation, and the text that stands for it. */
export function createInvitation(
  addresses: readonly string[],
  authorityHash: string,
  hasStore = false,
): Invitation & { readonly token: string } {
  const id = randomBytes(8).toString('hex');
  const secret = randomBytes(16).toString('base64url');
  const parts = { a: addresses, p: authorityHash, i: id, s: secret, ...(hasStore && { e: true }) };
  const text = JSON.stringify(parts);
  const token = PREFIX + Buffer.from(text).toString('base64url');
  return { addresses, authorityHash, id, secret, hasStore, token };
}

/** MESH_ERR_MACHINE_JOIN for what is no invitation. */
export function readInvitation(token: string): Invitation {
  const text = trimmed(token);
  const refuse = (found: string): Error =>
    machineError('MESH_ERR_MACHINE_JOIN', `That is no invitation: ${found}.`);
  if (!text.startsWith(PREFIX)) throw refuse(`it does not begin with "${PREFIX}"`);
  try {
    const json: unknown = JSON.parse(
      Buffer.from(text.slice(PREFIX.length), 'base64url').toString(),
    );
    const { a, p, i, s, e = false } = schema.parse(json);
    return { addresses: a, authorityHash: p, id: i, secret: s, hasStore: e };
  } catch {
    // The parser would quote the secret.
    throw refuse('a part of it is missing or changed; copy the whole line');
  }
}
