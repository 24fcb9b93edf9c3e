import { statSync } from 'node:fs';
import {
  relayInUse,
  type MessageView,
  type PeerView,
  type RelayRow,
} from '../../gossip/message-view.ts';
import type { PeerLine } from '../ui/views.types.ts';
import type { MeshSource } from './mesh-source.types.ts';

/** How many of the newest messages to read. */
const MESSAGES_MAX = 500;

/** Imported on first use, because it loads all of gossip's cryptography. */
const runningPeer = async (home: string) =>
  (await import('../../gossip/peer/control-socket.ts')).runningPeer(home);

/** Reads the messages, contacts and relay status of the peer in a state directory. */
export const gossipOf = (
  home: string,
  meshId = 'mesh',
): Required<Pick<MeshSource, 'messages' | 'peers' | 'relay'>> => ({
  messages: messageReader(home, meshId),
  peers: async () => (await (await runningPeer(home))?.peers())?.map(peerLine),
  relay: async () => {
    const relays = (await (await runningPeer(home))?.info())?.relays ?? [];
    const used = relayInUse(relays);
    const one = ({ url, state }: RelayRow): string => (relays.length > 1 ? `${url} ${state}` : url);
    return used && { address: relays.map(one).join(', '), state: used.state };
  },
});

/** Messages expire without a write, so an unchanged store is still read again this often. */
const REREAD_MS = 60_000;

/**
 * Like `mesh msg ls`, this reads the store directly if no peer is running. Opening the store locks
 * it, so the messages are cached until the file changes.
 */
function messageReader(home: string, meshId: string) {
  let cached: { readonly version: string; readonly rows: readonly MessageView[] } | undefined;
  return async (): Promise<readonly MessageView[] | undefined> => {
    const { peerPaths } = await import('../../gossip/peer/peer-home.ts');
    const file = statSync(peerPaths(home).store, { throwIfNoEntry: false });
    if (file === undefined) return undefined;
    const version = `${file.mtimeMs} ${Math.floor(Date.now() / REREAD_MS)}`;
    if (cached?.version === version && !(await runningPeer(home))) return cached.rows;
    const { withPeerApi } = await import('../../gossip/peer/control-socket.ts');
    const rows = await withPeerApi(home, meshId, (api) => api.messages({ limit: MESSAGES_MAX }));
    cached = { version, rows: rows.toSorted((a, b) => b.row - a.row) };
    return cached.rows;
  };
}

const peerLine = ({ peerId, name, state, outcome, completedAt }: PeerView): PeerLine => ({
  peer: name ?? peerId,
  state: outcome === null ? state : `${state}, last ${outcome}`,
  ...(outcome !== null && { outcome }),
  address: null,
  lastSeenMs: completedAt === null ? null : Date.parse(completedAt),
});
