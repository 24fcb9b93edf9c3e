/** The gossip options of a mesh that is started from the CLI. */
import type { MeshPeerOptions } from '../mesh/mesh-peer.ts';
import type { Settings } from './config.ts';
import { freePort } from '../system/free-port.ts';

/** Preferred port of the built-in relay. */
const RELAY_PORT = 7070;

/** Unless `announce` is set explicitly, announcements go only to invited peers. */
const announceOptionsOf = ({ meshId, announce, sources }: Settings): MeshPeerOptions => ({
  meshId,
  announce: sources['announce'] === 'default' ? 'invited' : announce,
});

/** `mesh dev` always runs a peer, and also a relay unless one is configured. */
export async function devPeer(settings: Settings): Promise<MeshPeerOptions> {
  const { relay, port } = settings;
  const at =
    relay.length === 0 ? { relayPort: port === 0 ? 0 : await freePort(RELAY_PORT) } : { relay };
  return { ...at, ...announceOptionsOf(settings) };
}

/** `mesh up` runs a peer if a relay is configured, `announce` is set, or a peer was invited. */
export function upPeer(settings: Settings): { readonly peer: MeshPeerOptions } {
  const { relay, announce } = settings;
  return {
    peer: {
      ...(relay.length === 0 ? { isOnDemand: !announce } : { relay }),
      ...announceOptionsOf(settings),
    },
  };
}
