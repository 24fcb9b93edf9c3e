/** A peer's files and keys. */
import {
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { syncFolder } from '../../system/durable.ts';
import { ensureHome, homePaths } from '../../system/home.ts';
import { generateKey, readKey } from '../../workload/spore/keys.fs.ts';
import type { KeyFile } from '../../workload/spore/signing.ts';
import { peerError } from '../errors.ts';
import { OwnKeys } from '../signer.ts';

/** The number of former keys in use. Each has its own inbox at the relay. */
const FORMER_KEYS_MAX = 8;

/** Paths inside the state directory. */
export interface PeerPaths {
  readonly folder: string;
  /** PKCS #8 PEM, 0600. */
  readonly key: string;
  readonly publicKey: string;
  /** The new key, during a key rotation. */
  readonly nextKey: string;
  /** The directory of former keys, named ID.key. */
  readonly formerKeys: string;
  readonly store: string;
  /** The journal of the peer's actors, if they run in their own tree. */
  readonly journal: string;
  /** Control socket, 0600. */
  readonly socket: string;
  /** The web feed's port and sessions, 0600. */
  readonly pages: string;
  /** The group files of store version 5 and earlier, until they are imported. */
  readonly groups: string;
  /** The directory of open invitations, created with the first one. */
  readonly invited: string;
  /** An empty marker file that exists while the mesh is configured to announce. */
  readonly announcing: string;
  /** The relays saved from an invitation. */
  readonly relay: string;
}

export function peerPaths(home: string): PeerPaths {
  const folder = join(homePaths(home).home, 'peer');
  return {
    folder,
    key: join(folder, 'peer.key'),
    publicKey: join(folder, 'peer.pub'),
    nextKey: join(folder, 'next.key'),
    formerKeys: join(folder, 'former'),
    store: join(folder, 'peer.sqlite'),
    journal: join(folder, 'journal.sqlite'),
    socket: join(folder, 'peer.sock'),
    pages: join(folder, 'pages.json'),
    groups: join(folder, 'groups'),
    invited: join(folder, 'invited'),
    announcing: join(folder, 'announcing'),
    relay: join(folder, 'relay.json'),
  };
}

/**
 * Creates the state directory and the peer's directory, mode 0700. Throws
 * MESH_ERR_CONTROL_HOME_UNUSABLE or MESH_ERR_PEER_HOME.
 */
export function ensurePeerFolder(home: string): PeerPaths {
  ensureHome(home);
  const paths = peerPaths(home);
  try {
    mkdirSync(paths.folder, { recursive: true, mode: 0o700 });
  } catch (cause) {
    throw peerError('MESH_ERR_PEER_HOME', `Could not create ${paths.folder}: ${String(cause)}.`, {
      cause,
    });
  }
  return paths;
}

/**
 * Returns the peer's key pair, creating it on first use. Creation is safe against concurrent
 * processes and crashes. Throws the errors of `readKey`.
 */
export async function ensurePeerKey(home: string): Promise<KeyFile> {
  const paths = ensurePeerFolder(home);
  if (!existsSync(paths.key)) await makeKey(paths, paths.key, paths.publicKey);
  return readKey(paths.key);
}

/** Loads a peer's current and former keys, creating the first key if necessary. */
export async function openOwnKeys(home: string, meshId: string): Promise<OwnKeys> {
  const { secretKey } = await ensurePeerKey(home);
  return new OwnKeys(meshId, secretKey, formerKeysIn(peerPaths(home).formerKeys));
}

function formerKeysIn(folder: string): Uint8Array[] {
  if (!existsSync(folder)) return [];
  const files = readdirSync(folder).filter((name) => name.endsWith('.key'));
  const made = files.map((name) => ({
    path: join(folder, name),
    at: statSync(join(folder, name)),
  }));
  return made
    .toSorted((a, b) => b.at.mtimeMs - a.at.mtimeMs)
    .slice(0, FORMER_KEYS_MAX)
    .map(({ path }) => readKey(path).secretKey);
}

/** Returns the next key, which stays the same until `useNextKey`, even across a crash. */
export async function ensureNextKey(paths: PeerPaths): Promise<KeyFile> {
  if (!existsSync(paths.nextKey)) await makeKey(paths, paths.nextKey, `${paths.nextKey}.pub`);
  return readKey(paths.nextKey);
}

/** Makes the next key current, and keeps the current key as a former key. Idempotent. */
export async function useNextKey(paths: PeerPaths): Promise<void> {
  const { id } = readKey(paths.key);
  mkdirSync(paths.formerKeys, { recursive: true, mode: 0o700 });
  const former = join(paths.formerKeys, `${id}.key`);
  if (!existsSync(former)) linkSync(paths.key, former);
  await syncFolder(paths.formerKeys);
  const nextPublicKey = `${paths.nextKey}.pub`;
  if (existsSync(nextPublicKey)) renameSync(nextPublicKey, paths.publicKey);
  renameSync(paths.nextKey, paths.key);
  await syncFolder(paths.folder);
}

async function makeKey(paths: PeerPaths, keyPath: string, publicKeyPath: string): Promise<void> {
  const folder = mkdtempSync(join(paths.folder, 'new-key-'));
  try {
    const made = await generateKey('peer', folder);
    try {
      // Linking is atomic and never overwrites an existing key.
      linkSync(made.keyPath, keyPath);
      renameSync(made.publicKeyPath, publicKeyPath);
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') throw error;
    }
    await syncFolder(paths.folder);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
