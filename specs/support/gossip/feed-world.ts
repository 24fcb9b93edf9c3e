/** The feed of a peer with a store and a key, and a stranger who writes to it. */
import nacl from 'tweetnacl';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openPeerStore } from '../../../runtime/gossip/store/peer-store.sqlite.ts';
import { createPeerKey, makeEnvelope } from '../../../runtime/gossip/envelope-crypto.ts';
import { createPeerApi } from '../../../runtime/gossip/peer/peer-api.ts';
import { tailOf } from '../../../runtime/gossip/peer/rows.ts';
import { peerPaths } from '../../../runtime/gossip/peer/peer-home.ts';
import { OwnKeys } from '../../../runtime/gossip/signer.ts';
import { serveFeed, type FeedOptions } from '../../../runtime/dashboard/feed/feed-server.ts';
import type { FeedSource, PeerApi } from '../../../runtime/gossip/peer/peer-control.ts';
import { scratch } from '../scratch.ts';

const keyOf = (seed: number) => nacl.sign.keyPair.fromSeed(new Uint8Array(32).fill(seed)).secretKey;
const stranger = createPeerKey(keyOf(9));

export async function feedWorld(options: FeedOptions = {}) {
  const clock = systemClock;
  const signer = new OwnKeys('mesh', keyOf(8));
  const store = await openPeerStore({ path: ':memory:', clock });
  const folder = scratch();
  const home = folder.path;
  const parts = { store, own: signer, clock, home, paths: peerPaths(home) };
  const source: FeedSource & PeerApi = {
    ...createPeerApi(parts),
    tail: (after, signal) => tailOf(parts, after, signal),
  };
  let feed = await serveFeed(source, options);
  let seq = 0;
  const settle = (change: object) =>
    store.settle({
      nowMs: clock.now(),
      keys: {},
      verified: [],
      quarantined: [],
      rejected: [],
      ...change,
    });
  return {
    source,
    /** Of the stranger, in hex. */
    strangerKey: Buffer.from(stranger.publicKey).toString('hex'),
    get feed() {
      return feed;
    },
    /** A message of the stranger, whose key is not known here yet. */
    hear: async (text) => {
      const envelope = makeEnvelope(
        {
          meshId: 'mesh',
          kind: 'public',
          body: Buffer.from(text),
          createdAtMs: clock.now(),
          seq: ++seq,
          ttlSeconds: 3_600,
        },
        stranger,
      );
      await settle({ quarantined: [{ envelope, from: signer.peerId }] });
      return envelope;
    },
    /** The stranger's key arrives: what was heard counts from now on. */
    meet: async (envelope) => {
      await settle({
        keys: { [stranger.id]: Buffer.from(stranger.publicKey).toString('hex') },
        verified: [{ envelope, from: signer.peerId }],
      });
    },
    /** The server goes, and comes back on the same port. */
    restart: async () => {
      const { port } = feed;
      await feed.close();
      feed = await serveFeed(source, { ...options, port });
    },
    [Symbol.asyncDispose]: async () => {
      await feed.close();
      await store.close();
      folder[Symbol.dispose]();
    },
  };
}
