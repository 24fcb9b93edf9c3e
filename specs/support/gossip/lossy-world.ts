import { expect } from 'vitest';
import { isWritingFiles, OutagePeer } from '../../simulation/outage-peer.ts';
import { SimNetwork } from '../../simulation/sim-network.ts';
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

/** Real peers on a virtual clock, and a relay that can lose chosen messages. Ann is everyone's only contact. */
export async function lossyWorld(...moreNames: string[]) {
  const folder = scratch();
  const clock = new VirtualClock();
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

  const peers = ['ann', 'bob', ...moreNames].map((name) => new OutagePeer(world, name));
  const [ann, bob] = peers;
  bob.isRestorable = true;
  for (const peer of peers) await peer.open().then(() => peer.start());
  for (const other of peers.slice(1)) {
    await ann.api.addPeer({ publicKey: other.own.publicKey, name: other.name });
    await other.api.addPeer({ publicKey: ann.own.publicKey, name: 'ann' });
  }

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
  await run(peers);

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
