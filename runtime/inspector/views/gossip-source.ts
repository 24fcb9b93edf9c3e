import { relayInUse, type PeerView, type RelayRow } from '../../gossip/message-view.ts';
import type { PeerLine } from '../ui/views.types.ts';
import type { MeshSource } from './mesh-source.types.ts';

/** Newest messages that are asked for. */
const MESSAGES_ASKED = 500;

/** Loaded when somebody first looks: it brings all of gossip's cryptography along. */
const runningPeer = async (home: string) =>
  (await import('../../gossip/peer/control-socket.ts')).runningPeer(home);

/** What the peer of a state folder shows, while one runs there. */
export const gossipOf = (
  home: string,
): Required<Pick<MeshSource, 'messages' | 'peers' | 'relay'>> => ({
  messages: async () => {
    const rows = await (await runningPeer(home))?.messages({ limit: MESSAGES_ASKED });
    return rows?.toSorted((a, b) => b.row - a.row);
  },
  peers: async () => (await (await runningPeer(home))?.peers())?.map(peerLine),
  relay: async () => {
    const relays = (await (await runningPeer(home))?.info())?.relays ?? [];
    const used = relayInUse(relays);
    const one = ({ url, state }: RelayRow): string => (relays.length > 1 ? `${url} ${state}` : url);
    return used && { address: relays.map(one).join(', '), state: used.state };
  },
});

const peerLine = ({ peerId, name, state, outcome, completedAt }: PeerView): PeerLine => ({
  peer: name ?? peerId,
  state: outcome === null ? state : `${state}, last ${outcome}`,
  address: null,
  lastSeenMs: completedAt === null ? null : Date.parse(completedAt),
});
