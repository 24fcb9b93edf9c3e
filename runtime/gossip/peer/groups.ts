/** Group names and keys, and the format of the `group/1` texts. The groups themselves are in `../groups/`. */
import { randomBytes } from 'node:crypto';
import { z } from 'zod';
import { signingKeySchema } from '../../../machines/gossip/envelope.ts';
import { peerError } from '../errors.ts';

/** Letters and digits in any script. */
const GROUP_NAME = /^[\p{L}\p{N}][\p{L}\p{M}\p{N}_-]{0,49}$/u;
export const MEMBERS_MAX = 256;

/** The keys that decrypt a group's messages, newest first. */
export interface GroupKeys {
  readonly name: string;
  readonly keys: readonly Uint8Array[];
}

export const noGroupKey = (name: string): Error =>
  peerError('MESH_ERR_SEALED_GROUP_KEY', `This peer has no key for a group named ${name}.`);

export const isGroupName = (name: string): boolean =>
  GROUP_NAME.test(name) && name === name.normalize('NFC');

export function nameOf(name: string): string {
  const normal = name.normalize('NFC');
  if (GROUP_NAME.test(normal)) return normal;
  throw peerError(
    'MESH_ERR_PEER_GROUP',
    `${JSON.stringify(name.slice(0, 60))} is not a valid group name.`,
  );
}

const invitationSchema = z.strictObject({
  mesh: z.literal('group/1'),
  name: z.string().regex(GROUP_NAME),
  /**
   * Null if the sender is leaving the group, or has changed its own key to the one in `members`.
   * A sender that lists its own key twice asks for the group's state. If more keys follow, the sender
   * has excluded them instead.
   */
  key: signingKeySchema.nullable(),
  members: z.array(signingKeySchema).max(MEMBERS_MAX),
});
export type Invitation = z.output<typeof invitationSchema>;

const BEFORE = '{"mesh":"group/1"';

export const invitationText = (invitation: Omit<Invitation, 'mesh'>): string =>
  JSON.stringify({ mesh: 'group/1', ...invitation } satisfies Invitation);

/** Parses a direct message as an invitation; undefined for any other text. */
export function invitationIn(text: string | null): Invitation | undefined {
  if (text?.startsWith(BEFORE) !== true) return undefined;
  try {
    return invitationSchema.parse(JSON.parse(text));
  } catch {
    // An ordinary message that merely starts like an invitation.
    return undefined;
  }
}

/** The public keys that an update locks out. */
export const excludedBy = ({ key, members }: Invitation): string[] =>
  key === null ? members.slice(2) : [];

/** A key begins with this marker and a two-byte generation, which orders keys. 208 bits are random. */
const KEY_MARKER = Buffer.from('Mkey');
const KEY_BYTES = 32;

/** 0 for a stored key without the marker. */
export const generationOf = (key: Uint8Array): number =>
  KEY_MARKER.equals(key.subarray(0, 4)) ? Buffer.from(key).readUInt16BE(4) : 0;

/** Generates the key that follows these. */
export function keyAfter(keys: readonly Uint8Array[]): Uint8Array {
  const key = randomBytes(KEY_BYTES);
  const generation = keys.reduce((max, one) => Math.max(max, generationOf(one)), 0) + 1;
  key.writeUInt16BE(Math.min(generation, 0xffff), KEY_MARKER.copy(key));
  return key;
}
