/**
 * An invitation is one line of text that makes two peers contacts. The guest adds the key in it and
 * returns its token in a direct message. The inviter adds the first peer that presents the token.
 * Files in the peer's directory:
 *
 *     invited/HASH    an open invitation, named by its token's SHA-256; holds the guest's name
 *     relay.json      the invitation's relays, used by commands that specify none
 */
import { hash, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { z } from 'zod';
import { signingKeySchema } from '../../../machines/gossip/envelope.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { peerError } from '../errors.ts';
import type { PeerPaths } from './peer-home.ts';

const LIFETIME_MS = TTL_SECONDS_MAX * 1_000;
const TOKEN_BYTES = 16;
const ID_CHARS = 12;
const LINE_PREFIX = 'peer1-';
const ACCEPTANCE = /^\{"mesh":"contact\/1","token":"([\w-]{22})"\}$/;

const urls = z.array(z.string().max(512)).min(1).max(8);
const lineSchema = z.object({
  key: signingKeySchema,
  /** A suggested contact name for the inviter. */
  name: z.string().max(63),
  meshId: z.string().max(128),
  relays: urls,
  token: z.string().regex(/^[\w-]{22}$/),
  endsAtMs: z.int(),
});
export type PeerInvitation = z.output<typeof lineSchema>;

const fileOf = (paths: PeerPaths, token: string): string =>
  join(paths.invited, hash('sha256', token));
const hasEnded = (file: string): boolean => statSync(file).mtimeMs + LIFETIME_MS < Date.now();

export interface OpenInvitation {
  /** The first digits of the token's hash. */
  readonly id: string;
  readonly name: string;
  /** RFC 3339. */
  readonly expiresAt: string;
}

const openFiles = ({ invited }: PeerPaths): string[] =>
  (existsSync(invited) ? readdirSync(invited) : [])
    .filter((name) => /^[0-9a-f]{64}$/.test(name))
    .map((name) => join(invited, name))
    .filter((file) => !hasEnded(file));

const describe = (file: string): OpenInvitation => ({
  id: basename(file).slice(0, ID_CHARS),
  name: readFileSync(file, 'utf8'),
  expiresAt: new Date(statSync(file).mtimeMs + LIFETIME_MS).toISOString(),
});

/** Lists the invitations that can still be accepted, oldest first. */
export const openInvitations = (paths: PeerPaths): OpenInvitation[] =>
  openFiles(paths)
    .map(describe)
    .toSorted((a, b) => a.expiresAt.localeCompare(b.expiresAt));

/** Revokes the open invitations with this guest name or ID, and returns them. */
export const revokeInvitations = (paths: PeerPaths, nameOrId: string): OpenInvitation[] =>
  openFiles(paths).flatMap((file) => {
    const one = describe(file);
    if (one.id !== nameOrId && one.name !== nameOrId.normalize('NFC')) return [];
    rmSync(file, { force: true });
    return one;
  });

/** Creates an invitation for the named guest. It works once and expires after seven days. */
export async function invite(
  paths: PeerPaths,
  guest: string,
  from: Omit<PeerInvitation, 'token' | 'endsAtMs'>,
): Promise<string> {
  mkdirSync(paths.invited, { recursive: true, mode: 0o700 });
  for (const file of readdirSync(paths.invited).map((name) => join(paths.invited, name)))
    if (hasEnded(file)) rmSync(file, { force: true });
  const { token, line } = newInvitation(from);
  await writeFileAtomic(fileOf(paths, token), guest, { mode: 0o600 });
  return line;
}

/** Until its token is saved, an invitation adds no contact. */
export function newInvitation(from: Omit<PeerInvitation, 'token' | 'endsAtMs'>) {
  const token = randomBytes(TOKEN_BYTES).toString('base64url');
  const invitation: PeerInvitation = { ...from, token, endsAtMs: Date.now() + LIFETIME_MS };
  return {
    token,
    line: LINE_PREFIX + Buffer.from(JSON.stringify(invitation)).toString('base64url'),
  };
}

/**
 * Parses an invitation, ignoring whitespace because email clients wrap long lines. Throws
 * MESH_ERR_PEER_INVITATION.
 */
export function readInvitation(input: string): PeerInvitation {
  const line = input.replace(/^\s*mesh peer join/, '').replace(/\s/g, '');
  const text = Buffer.from(line.slice(LINE_PREFIX.length), 'base64url').toString();
  const { data } = lineSchema.safeParse(jsonIn(text));
  if (!line.startsWith(LINE_PREFIX) || data === undefined)
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      'That is not a complete invitation from `mesh peer invite`.',
    );
  if (data.endsAtMs < Date.now())
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      `The invitation expired at ${new Date(data.endsAtMs).toISOString()}.`,
    );
  return data;
}

/** The direct message by which a guest accepts. */
export const acceptanceText = (token: string): string =>
  JSON.stringify({ mesh: 'contact/1', token });

export const isAcceptance = (text: string | null): boolean => ACCEPTANCE.test(text ?? '');

/** The open invitation that a direct message accepts. */
export function acceptedBy(paths: PeerPaths, text: string | null) {
  const [, token] = ACCEPTANCE.exec(text ?? '') ?? [];
  const file = token === undefined ? undefined : fileOf(paths, token);
  if (file === undefined || !existsSync(file) || hasEnded(file)) return undefined;
  return { guest: readFileSync(file, 'utf8'), close: () => rmSync(file, { force: true }) };
}

const relaySchema = z.object({
  urls,
  /** The listen address, if the mesh in this state directory hosts the relay itself. */
  own: z.object({ host: z.string(), port: z.int() }).exactOptional(),
});
export type SavedRelay = z.output<typeof relaySchema>;

/** Reads the saved relays. Throws MESH_ERR_PEER_RELAY if the file is damaged. */
export function readSavedRelay({ relay: path }: PeerPaths): SavedRelay | undefined {
  if (!existsSync(path)) return undefined;
  const { data } = relaySchema.safeParse(jsonIn(readFileSync(path, 'utf8')));
  if (data !== undefined) return data;
  throw peerError('MESH_ERR_PEER_RELAY', `${path} does not contain a valid relay address.`, {
    hint: 'Delete the file, then invite or join again.',
  });
}

export const saveRelay = (paths: PeerPaths, relay: SavedRelay): Promise<void> =>
  writeFileAtomic(paths.relay, `${JSON.stringify(relay)}\n`);
