import { expect } from 'vitest';
import { workerPoolSpec } from '../../../actors/pool/worker-pool.actor.ts';
import { createPeerApi } from '../../../runtime/gossip/peer/peer-api.ts';
import { openOwnKeys, peerPaths } from '../../../runtime/gossip/peer/peer-home.ts';
import { openPeerStore } from '../../../runtime/gossip/store/peer-store.sqlite.ts';
import { startPeer, type Peer } from '../../../runtime/gossip/peer/start-peer.ts';
import { createSupervisedWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { createTree } from '../../../supervisor/index.ts';
import { scratch } from '../scratch.ts';
import { until } from '../until.ts';
import { fastClock } from './fast-clock.ts';
import { relayWorld } from './relay-world.ts';

/** Nobody is to wait by lot. */
const random = { ...systemRandom, fraction: () => 0 };

/** Alice knows Bob and Carol, who know only her. They share threads. */
export async function contactsWorld() {
  const folder = scratch();
  const clock = fastClock(Date.now(), 10);
  const relay = await relayWorld({ clock });
  const { pool, threads } = createSupervisedWorkerPool({ clock });
  const names = ['alice', 'bob', 'carol'];
  const places = names.map((id) => ({ id, type: 'supervisor' as const, children: [] }));
  const tree = createTree(
    {
      id: 'people',
      type: 'supervisor',
      strategy: 'one_for_one',
      children: [workerPoolSpec(threads), ...places],
    },
    { clock, random },
  );
  await tree.start();
  const start = (name: string) =>
    startPeer({
      home: folder.file(name),
      relay: relay.relay.url,
      host: { tree, path: `people/${name}`, pool },
      clock,
      random,
    });
  const [alice, bob, carol] = await Promise.all([start('alice'), start('bob'), start('carol')]);
  const add = async (peer: Peer, other: Peer, name: string): Promise<void> => {
    await peer.addPeer({ publicKey: (await other.info()).publicKey, name });
  };
  await add(alice, bob, 'Бо́б');
  await add(alice, carol, 'carol');
  await add(bob, alice, 'alice');
  const found = async (peer: Peer, text: string) =>
    (await peer.messages()).find((row) => row.text === text);
  return {
    alice,
    bob,
    carol,
    folder,
    /** Starts one again that was stopped. */
    start,
    /** One that was stopped, as a command has it. */
    offline: async (name: string, act) => {
      const home = folder.file(name);
      const paths = peerPaths(home);
      const store = await openPeerStore({ path: paths.store, clock });
      await act(createPeerApi({ store, own: await openOwnKeys(home, 'mesh'), clock, home, paths }));
      await store.close();
    },
    /** Carol gets to know Alice, and asks her. */
    meet: () => add(carol, alice, '爱丽丝'),
    /** The message with that text, once it is there. */
    hears: async (peer: Peer, text: string) => {
      await until(async () => (await found(peer, text)) !== undefined, `${text} arrives`);
      return (await found(peer, text)) ?? expect.fail(text);
    },
    [Symbol.asyncDispose]: async () => {
      await Promise.all([alice.stop(), bob.stop(), carol.stop()]);
      await tree.stop();
      await pool.close();
      await relay[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
}
