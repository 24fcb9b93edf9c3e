/**
 * Peer discovery for Coordinators that share a history. Each writes a small file next to the history
 * every two seconds, which is valid for six. A file only provides an address, so the peer must still
 * attest itself.
 *
 *     <name>.json   {"name","host","port","state","announcedAtMs"}
 */
import { mkdir, open, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import {
  ANNOUNCEMENT_LIFETIME_MS,
  type PeerRegister,
} from '../../../actors/coordinator/ports/front.ts';
import type { PeerDirectory } from '../../../actors/coordinator/ports/peers.ts';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import type { GuardStatus } from '../../../machines/coordinator/stateguard.machine.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';

/** The name and address of another Coordinator. */
export interface PeerAddress {
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

/** A known peer and its last announced state. */
export interface KnownPeer extends PeerAddress {
  /** `null` if the peer is only configured. */
  readonly state: GuardStatus | null;
  /** False if the peer has not renewed its file in time. */
  readonly isLive: boolean;
}

export interface PeerFolderOptions {
  /** The directory of announcements, which is created if it is missing. */
  readonly folder: string;
  /** This Coordinator's name. */
  readonly name: string;
  /** Peers on other servers, which cannot be discovered here. They are always tried. */
  readonly configured?: readonly PeerAddress[];
  readonly clock: Pick<Clock, 'now'>;
}

/** Announces one Coordinator and discovers its peers. */
export interface PeerFolder extends PeerDirectory, PeerRegister {
  /** Returns all other Coordinators, sorted by name. */
  list(): Promise<readonly KnownPeer[]>;
  /** Throws MESH_ERR_COORDINATOR_PEER_REFUSED for an unknown peer. */
  addressOf(name: string): PeerAddress;
}

/**
 * The maximum number of files read. More Coordinators than this on one history indicate a mistake.
 */
const PEERS_READ_MAX = 64;
const FILE_BYTES_MAX = 1024;
/**
 * A file left behind by a crashed Coordinator is removed after this time, when another Coordinator
 * starts.
 */
const FORGET_MS = 3_600_000;
const SUFFIX = '.json';

const STATES = ['empty', 'recovering', 'ready', 'stale', 'storeUnavailable'] as const;
const entrySchema = z.strictObject({
  name: z.string().refine(isName),
  host: z.string().min(1).max(253),
  port: z.int().min(1).max(65_535),
  state: z.enum(STATES),
  announcedAtMs: z.int().min(0),
});
type Entry = z.output<typeof entrySchema>;

/** Creates the register without touching the disk. */
export function createPeerFolder(options: PeerFolderOptions): PeerFolder {
  const { folder, name, configured = [], clock } = options;
  const known = new Map<string, PeerAddress>(configured.map((one) => [one.name, one]));
  const isLive = ({ announcedAtMs }: Entry): boolean =>
    Math.abs(clock.now() - announcedAtMs) <= ANNOUNCEMENT_LIFETIME_MS;
  let isSwept = false;
  const list = async (): Promise<readonly KnownPeer[]> => {
    const found = (await readEntries(folder)).filter((entry) => entry.name !== name);
    for (const { name: peer, host, port } of found) known.set(peer, { name: peer, host, port });
    const announced = found.map((entry): KnownPeer => {
      const { announcedAtMs: _, ...rest } = entry;
      return { ...rest, isLive: isLive(entry) };
    });
    const isAnnounced = new Set(found.map((entry) => entry.name));
    return [
      ...configured
        .filter((one) => one.name !== name && !isAnnounced.has(one.name))
        .map((one): KnownPeer => ({ ...one, state: null, isLive: true })),
      ...announced,
    ].toSorted((one, other) => (one.name < other.name ? -1 : 1));
  };
  return {
    list,
    peers: async () => recoverySources(await list()),
    addressOf: (peer) => {
      const address = known.get(peer);
      if (address !== undefined) return address;
      throw coordinatorError(
        'MESH_ERR_COORDINATOR_PEER_REFUSED',
        `Cannot recover from ${peer}: no peer has that name.`,
      );
    },
    announce: async ({ host, port, state }) => {
      // The directory may have been deleted along with a damaged history.
      await mkdir(folder, { recursive: true, mode: 0o700 });
      if (!isSwept) {
        await sweep(folder, clock.now());
        isSwept = true;
      }
      const entry: Entry = { name, host, port, state, announcedAtMs: clock.now() };
      const temp = join(folder, `.${name}.tmp`);
      // No fsync is needed, because no Coordinator survives a power loss.
      await writeFile(temp, JSON.stringify(entry), { mode: 0o600 });
      await rename(temp, join(folder, `${name}${SUFFIX}`));
    },
    withdraw: () => rm(join(folder, `${name}${SUFFIX}`), { force: true }),
  };
}

async function readEntries(folder: string): Promise<Entry[]> {
  const names = await readdir(folder).catch((error: unknown) => {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  });
  const files = names.filter((file) => !file.startsWith('.') && file.endsWith(SUFFIX));
  const read = files.toSorted().slice(0, PEERS_READ_MAX);
  const entries = await Promise.all(read.map((file) => readEntry(folder, file)));
  return entries.filter((entry) => entry !== undefined);
}

/** An unreadable or invalid file is skipped, so that it does not hide the other peers. */
async function readEntry(folder: string, file: string): Promise<Entry | undefined> {
  const text = await readStart(join(folder, file));
  if (text === undefined) return undefined;
  const parsed = entrySchema.safeParse(jsonIn(text));
  return parsed.success && `${parsed.data.name}${SUFFIX}` === file ? parsed.data : undefined;
}

async function readStart(path: string): Promise<string | undefined> {
  try {
    await using file = await open(path, 'r');
    const { buffer, bytesRead } = await file.read(Buffer.alloc(FILE_BYTES_MAX + 1));
    return bytesRead > FILE_BYTES_MAX ? undefined : buffer.toString('utf8', 0, bytesRead);
  } catch {
    // The file may have been removed since the directory was listed.
    return undefined;
  }
}

async function sweep(folder: string, nowMs: number): Promise<void> {
  for (const { name, announcedAtMs } of await readEntries(folder))
    if (nowMs - announcedAtMs > FORGET_MS)
      await rm(join(folder, `${name}${SUFFIX}`), { force: true });
}

/** Returns the names of the peers that can be asked for their state. */
export const recoverySources = (peers: readonly KnownPeer[]): string[] =>
  peers
    .filter(({ isLive, state }) => isLive && (state === null || state === 'ready'))
    .map(({ name }) => name);
