import { hash, randomBytes } from 'node:crypto';
import { z } from 'zod';
import { trimmed } from '../../system/saved-text.ts';
import { serverError } from './errors.ts';

const PREFIX = 'mesh1.';
/** The lifetime of an invitation, enforced by an etcd lease. */
export const INVITATION_SECONDS = 3_600;

const schema = z.strictObject({
  /** The addresses of servers that accept joins. */
  a: z.array(z.string()).min(1).max(16),
  /** The SHA-256 hash of the mesh CA's public key. The joining server trusts no other CA. */
  p: z.string().length(43),
  /** The invitation's ID. */
  i: z.string().length(16),
  /** The secret that authorizes the join. */
  s: z.string().length(22),
  /** Set if the mesh uses an external etcd, so the joining server need not install one. */
  e: z.literal(true).exactOptional(),
});

/** The parsed output of `mesh invite`. */
export interface Invitation {
  readonly addresses: readonly string[];
  readonly authorityHash: string;
  readonly id: string;
  readonly secret: string;
  readonly hasStore: boolean;
}

/** etcd stores only this hash, so read access to etcd is not enough to use an invitation. */
export const secretHash = (secret: string): string => hash('sha256', secret);

/** Creates an invitation and its token. */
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

/** Parses a token. Throws MESH_ERR_MACHINE_JOIN if it is invalid. */
export function readInvitation(token: string): Invitation {
  const text = trimmed(token);
  const refuse = (found: string): Error =>
    serverError('MESH_ERR_MACHINE_JOIN', `The invitation is invalid: ${found}.`);
  if (!text.startsWith(PREFIX)) throw refuse(`it does not begin with "${PREFIX}"`);
  try {
    const json: unknown = JSON.parse(
      Buffer.from(text.slice(PREFIX.length), 'base64url').toString(),
    );
    const { a, p, i, s, e = false } = schema.parse(json);
    return { addresses: a, authorityHash: p, id: i, secret: s, hasStore: e };
  } catch {
    // Drop the cause, because the parser's error would quote the secret.
    throw refuse('part of it is missing or was changed; copy the whole line');
  }
}

/** The refusal of a server that has no CA key. The joining server then tries the next address. */
export const NO_JOINS = 'This server does not accept joins.';
