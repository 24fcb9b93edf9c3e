import { expect } from 'vitest';
import { openOwnKeys } from '../../../runtime/gossip/peer/peer-home.ts';
import { isWritingFiles, OutagePeer } from '../../simulation/outage-peer.ts';
import { SimNetwork } from '../../simulation/sim-network.ts';
import { MESH } from '../../simulation/sim-peer.ts';
import { SimRelay } from '../../simulation/sim-relay.ts';
import { scratch } from '../scratch.ts';
import { seededRandom } from '../supervised.ts';
import { settle, VirtualClock } from '../virtual-clock.ts';

class LossyRelay extends SimRelay {
  loses = (_envelope): boolean => false;

  override post(poster, mail) {
    return mail.flatMap((item) =>
      this.loses(item.envelope) ? { type: 'accepted' } : super.post(poster, [item]),
    );
  }
}

/** Real peers on a virtual clock, and a relay that can lose chosen messages. */
function worldOf(folder, clock: VirtualClock, names: readonly string[]) {
  const random = seededRandom(1);
  const relay = new LossyRelay(() => clock.now(), random);
  const violations: string[] = [];
  const network = new SimNetwork(clock, random, relay);
  const world = {
    clock,
    random,
    network,
    folder: folder.path,
    calls: 0,
    violate: (what) => violations.push(what),
  };

  const peers = names.map((name) => new OutagePeer(world, name));
  const [ann, bob] = peers;

  /** Lets time pass while only these peers run. */
  const run = async (online: OutagePeer[], ms = 3_000) => {
    for (const peer of peers) peer[online.includes(peer) ? 'start' : 'kill']();
    const endMs = clock.now() + ms;
    for (clock.setTimeout(() => {}, ms); ; await clock.step()) {
      do await settle(2);
      while (world.calls > 0 || isWritingFiles());
      if (clock.now() >= endMs) return;
    }
  };

  return {
    ann,
    bob,
    relay,
    clock,
    folder,
    violations,
    run,
    peers,
    [Symbol.asyncDispose]: async () => {
      for (const peer of peers) await peer.close();
      folder[Symbol.dispose]();
      expect(violations).toEqual([]);
    },
  };
}

/** New peers that are running. Ann is everyone's only contact. */
export async function lossyWorld(...moreNames: string[]) {
  const world = worldOf(scratch(), new VirtualClock(), ['ann', 'bob', ...moreNames]);
  const { ann, bob, peers } = world;
  bob.isRestorable = true;
  for (const peer of peers) await peer.open().then(() => peer.start());
  for (const other of peers.slice(1)) {
    await ann.api.addPeer({ publicKey: other.own.publicKey, name: other.name });
    await other.api.addPeer({ publicKey: ann.own.publicKey, name: 'ann' });
  }
  await world.run(peers);
  return world;
}

/** The peers whose homes are in the folder. They are stopped. */
export async function storedWorld(folder, nowMs: number, names: readonly string[]) {
  const world = worldOf(folder, new VirtualClock(nowMs), names);
  for (const peer of world.peers) {
    Object.assign(peer, {
      isRestorable: true,
      own: await openOwnKeys(folder.file(peer.name), MESH),
    });
    await peer.openStore();
  }
  return world;
}
