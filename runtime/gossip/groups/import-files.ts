/**
 * The part of store version 6 that needs the peer's key and files: it moves the groups out of the `groups` directory.
 *
 *     NAME.key        the group's keys in hex, newest first
 *     NAME.members    the other members' public keys; 0.1.0 has no such file
 *     NAME.excluded   the public keys that were locked out; since 0.5.0
 *
 * Up to 0.5.0, these files are the only record of a group. 0.6.0 wrote them as a copy of the group's log.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { savedText } from '../../system/saved-text.ts';
import type { GroupLog } from '../store/group-store.ts';
import { emptyLog, GroupDraft, type GroupList, type GroupParts } from './draft.ts';
import { opens, sealedMessages } from './reading.ts';

/** 0.6.0 stored `isWritten: false` from a commit until the files matched it. */
type StoredLog = GroupLog & { readonly isWritten?: boolean };

/** Call it when the store has been opened. The import is one transaction, so a crash only repeats it. */
export async function importGroupFiles(parts: GroupParts): Promise<void> {
  const { store, paths } = parts;
  const hasFiles = existsSync(paths.groups);
  // The files stay next to `peer.sqlite.v5`, the copy of the store from before its migration.
  const copy = `${paths.groups}.v5`;

  if ((await store.mark('imported')) === 0) {
    // Earlier versions did not record whom they invited. After any invitation, all contacts got the announcements.
    if (existsSync(paths.invited))
      await store.addGuests((await store.peers()).map(({ peerId }) => peerId));
    const logs = hasFiles ? await logsWithFiles(parts) : await store.groupLogs();
    if (hasFiles) rmSync(copy, { recursive: true, force: true });
    await store.importGroups(logs.map((log) => ({ ...log, isWritten: undefined })));
  }
  if (hasFiles && !existsSync(copy)) renameSync(paths.groups, copy);
}

async function logsWithFiles(parts: GroupParts): Promise<GroupLog[]> {
  const stored: readonly StoredLog[] = await parts.store.groupLogs();
  const keyFiles = readdirSync(parts.paths.groups, { withFileTypes: true }).filter(
    (entry) => entry.name.endsWith('.key') && !entry.isDirectory(),
  );
  const listed = new Set(keyFiles.map(({ name }) => name.slice(0, -'.key'.length)));
  const logs = new Map(stored.map((log) => [log.id, log]));

  for (const name of listed.union(new Set(stored.map((log) => log.name)))) {
    const named = stored.filter((log) => log.name === name);
    if (named.some(({ isWritten }) => isWritten === false)) continue;
    const joined = named.find(({ status }) => status === 'joined');
    const draft = joined && new GroupDraft(parts, joined);
    const files = listed.has(name) ? await readFiles(parts, name) : undefined;
    const changed = files ? withFiles(parts, name, files, draft) : withoutFiles(draft);
    for (const log of changed) logs.set(log.id, log);
  }
  return [...logs.values()];
}

/** A member without files has left the group during a downgrade from 0.6.0. */
const withoutFiles = (draft?: GroupDraft): GroupLog[] =>
  draft?.isMember && draft.log.secrets.length > 0 ? [{ ...draft.log, status: 'left' }] : [];

/** Returns the logs that change. Their members hear of it in the next greeting. */
function withFiles(parts: GroupParts, name: string, files: GroupList, joined?: GroupDraft) {
  const [newest] = files.secrets.slice(-1);
  if (newest === undefined) {
    if (!joined) process.emitWarning(`The group ${name} was skipped: its key file has no key.`);
    return [];
  }

  // Files that are ahead of a log were changed during a downgrade from 0.6.0.
  const hasNewKey = joined?.log.secrets.includes(newest) !== true;
  if (joined?.isMember) {
    const { log, state } = joined;
    const restates = parts.own.publicKey;
    const invited = files.members.filter((key) => state.standingOf(key) === 'unknown');
    const excluded = files.excluded.filter((key) => state.standingOf(key) !== 'excluded');
    joined.issue('invite', invited, { restates });
    if (hasNewKey) {
      joined.addSecrets(files.secrets);
      joined.issue('exclude', excluded, { restates });
      joined.rotate();
    }
    return joined.log === log ? [] : [{ ...joined.log, greetedAtMs: 0 }];
  }
  if (!hasNewKey) return [];

  const draft = new GroupDraft(parts, { ...emptyLog(name), status: 'joined' });
  draft.adopt(files);
  return joined ? [{ ...joined.log, status: 'left' as const }, draft.log] : [draft.log];
}

async function readFiles(parts: GroupParts, name: string): Promise<GroupList> {
  const keysIn = (kind: string): string[] | undefined => {
    const path = join(parts.paths.groups, `${name}.${kind}`);
    if (!existsSync(path)) return undefined;
    return (
      savedText(readFileSync(path), path, { isLenient: true }).match(/\b[0-9a-f]{64}\b/g) ?? []
    );
  };
  const secrets = (keysIn('key') ?? []).toReversed();
  const members = keysIn('members') ?? (await usersOf(parts, secrets));
  return { secrets, members, excluded: keysIn('excluded') ?? [] };
}

/** Without a list, every peer that sent or received a message with one of the keys is a member. */
async function usersOf(parts: GroupParts, secrets: readonly string[]): Promise<string[]> {
  const ids = new Set<string>();
  for await (const { envelope } of sealedMessages(parts, 'group'))
    if (opens(parts, secrets, envelope))
      ids.add(envelope.header.sender_id).add(envelope.header.recipient_id);
  const others = [...ids].filter((id) => !parts.own.isOwn(id));
  return Object.values(await parts.store.keysOf(others));
}
