/**
 * Groups: a name, a key that all members have, and who they are. A group lies in two files of the folder `groups`:
 *
 *     NAME.key        the key, 64 hex digits; below it former keys, for what was written before
 *     NAME.members    public keys of the other members, one a line
 *
 * Members learn of a group, of a new key and of each other by invitations: direct messages with a body of this form.
 */
import { mkdirSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { signingKeySchema } from '../../../machines/gossip/envelope.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { peerError } from '../errors.ts';
import { readGroupKeys } from '../sealed.ts';

/** Letters and digits of any script; four bytes each still make a file name. */
const GROUP_NAME = /^[\p{L}\p{N}][\p{L}\p{M}\p{N}_-]{0,49}$/u;
/** Keys that are tried on a group's message, and members that a message is sent to. */
const GROUPS_MAX = 64;
const MEMBERS_MAX = 256;
/** Former keys that are kept. */
const KEYS_MAX = 16;

/** A group that this peer is a member of. */
export interface Group {
  readonly name: string;
  /** The newest first; empty where its file cannot be used. */
  readonly keys: readonly Uint8Array[];
  /** Public keys of the other members, in hex. */
  readonly members: readonly string[];
  /** Why its file cannot be used. */
  readonly error: string | null;
}

/** Groups by name; the broken files of one hide nothing of the others. */
export function groupsIn(folder: string): Group[] {
  let names: string[];
  try {
    names = readdirSync(folder).filter((name) => name.endsWith('.key'));
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
  return names
    .toSorted()
    .slice(0, GROUPS_MAX)
    .map((file) => {
      const name = file.slice(0, -'.key'.length);
      try {
        const keys = readGroupKeys(join(folder, file));
        return { name, keys, members: membersOf(folder, name), error: null };
      } catch (error) {
        const found = errorMessage(error);
        return { name, keys: [], members: [], error: found };
      }
    });
}

/** One group; throws what its key does, and MESH_ERR_PEER_GROUP for a name that can be none. */
export function readGroup(folder: string, name: string): Group & { readonly key: Uint8Array } {
  const keys = readGroupKeys(join(folder, `${nameOf(name)}.key`));
  const [key = new Uint8Array()] = keys;
  return { name, keys, key, members: membersOf(folder, name), error: null };
}

export function nameOf(name: string): string {
  const normal = name.normalize('NFC');
  if (GROUP_NAME.test(normal)) return normal;
  throw peerError(
    'MESH_ERR_PEER_GROUP',
    `Finding the group ${JSON.stringify(name.slice(0, 60))}: this can be no name of a group.`,
  );
}

function membersOf(folder: string, name: string): string[] {
  try {
    const lines = readFileSync(join(folder, `${name}.members`), 'latin1').split('\n');
    return lines.filter((line) => /^[0-9a-f]{64}$/.test(line)).slice(0, MEMBERS_MAX);
  } catch (error) {
    // A key that was put there by hand has no list of members.
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
}

/** The members first: a crash in between costs nobody the key. */
export async function writeGroup(
  folder: string,
  { name, keys, members }: Pick<Group, 'name' | 'keys' | 'members'>,
): Promise<void> {
  const lines = keys.slice(0, KEYS_MAX).map((key) => `${Buffer.from(key).toString('hex')}\n`);
  const others = [...new Set(members)].slice(0, MEMBERS_MAX).map((key) => `${key}\n`);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const write = (file: string, text: string): Promise<void> =>
    writeFileAtomic(join(folder, file), text, { mode: 0o600 });
  await write(`${name}.members`, others.join(''));
  await write(`${name}.key`, lines.join(''));
}

/** Idempotent. */
export function removeGroup(folder: string, name: string): void {
  rmSync(join(folder, `${name}.key`), { force: true });
  rmSync(join(folder, `${name}.members`), { force: true });
}

const invitationSchema = z.strictObject({
  mesh: z.literal('group/1'),
  name: z.string().regex(GROUP_NAME),
  /** Null from a member that leaves, or is `members` from now on: it has a new key. */
  key: signingKeySchema.nullable(),
  members: z.array(signingKeySchema).max(MEMBERS_MAX),
});
export type Invitation = z.output<typeof invitationSchema>;

const BEFORE = '{"mesh":"group/1"';

export const invitationText = (invitation: Omit<Invitation, 'mesh'>): string =>
  JSON.stringify({ mesh: 'group/1', ...invitation } satisfies Invitation);

/** The invitation that a direct message is; undefined for any other text. */
export function invitationIn(text: string | null): Invitation | undefined {
  if (text?.startsWith(BEFORE) !== true) return undefined;
  try {
    return invitationSchema.parse(JSON.parse(text));
  } catch {
    // Somebody wrote a text that begins like one.
    return undefined;
  }
}

/**
 * What a member says of a group that this peer is in: another key, who is in it, or that he leaves. Gives the group
 * as it is from now on; undefined for what is not of a member.
 */
export function updated(
  group: Group,
  from: string,
  own: string,
  invitation: Invitation,
): Group | undefined {
  if (invitation.name !== group.name || !group.members.includes(from)) return undefined;
  if (invitation.key === null) {
    const others = group.members.filter((member) => member !== from);
    return { ...group, members: [...others, ...invitation.members.slice(0, 1)] };
  }
  const key = Buffer.from(invitation.key, 'hex');
  const former = group.keys.filter((one) => !key.equals(one));
  return { ...group, keys: [key, ...former], members: othersOf(invitation.members, from, own) };
}

/** Members beside this peer, of a list that its sender is not in. */
export const othersOf = (members: readonly string[], from: string, own: string): string[] =>
  [...new Set([from, ...members])].filter((member) => member !== own);
