/** A few real peers and a relay on a virtual clock, without chance but for the network's delays. */
import { createPublisher } from './publisher.ts';
import { Oracle } from '../../simulation/oracle.ts';
import { SimNetwork } from '../../simulation/sim-network.ts';
import { SimPeer } from '../../simulation/sim-peer.ts';
import { SimRelay } from '../../simulation/sim-relay.ts';
import { seededRandom } from '../supervised.ts';
import { VirtualClock } from '../virtual-clock.ts';
import { samplePeer } from './envelopes.ts';

export class SmallWorld {
  readonly clock = new VirtualClock();
  readonly oracle = new Oracle(() => this.clock.now());
  readonly relay = new SimRelay(() => this.clock.now(), seededRandom(1));
  readonly network = new SimNetwork(this.clock, seededRandom(2), this.relay);
  /** A second relay, which peers use where `hasSecond` says so. */
  readonly second = new SimRelay(() => this.clock.now(), seededRandom(3));
  readonly #further = new SimNetwork(this.clock, seededRandom(4), this.second);
  readonly #hasSecond: boolean;
  readonly #byId = new Map<string, SimPeer>();

  constructor({ hasSecond = false }: { readonly hasSecond?: boolean } = {}) {
    this.#hasSecond = hasSecond;
  }

  /** A peer that is not started yet. */
  peer(number: number): SimPeer {
    const { clock, network, oracle } = this;
    const world = {
      clock,
      network,
      further: this.#hasSecond ? [this.#further] : [],
      oracle,
      reconciles: true,
      bug: undefined,
      trace: () => undefined,
      byId: this.#byId,
      diesAtCommit: () => false,
      isLie: () => false,
      loot: { random: seededRandom(3), strangers: [], anyEnvelope: () => undefined },
    };
    const peer = new SimPeer(world, number, samplePeer(number), true);
    this.#byId.set(peer.id, peer);
    return peer;
  }

  async befriend(peer: SimPeer, ...others: readonly SimPeer[]): Promise<void> {
    for (const { id: peerId, publicKey, name } of others)
      await peer.ports?.store.addPeer({ peerId, publicKey, name });
    peer.tree?.send('gossip/sync', { type: 'peers.changed' });
  }

  async post(author: SimPeer, text: string): Promise<string> {
    if (!author.ports) throw new Error('The author does not run.');
    return createPublisher(author.ports).post(Buffer.from(text));
  }

  /** Milliseconds until that is so; undefined where it is not within `limitMs`. */
  async timeUntil(isSo: () => boolean, limitMs: number): Promise<number | undefined> {
    const startMs = this.clock.now();
    // A peer that was just started has no timer yet.
    await this.clock.advance(1);
    while (!isSo()) {
      if (this.clock.now() - startMs > limitMs || !(await this.clock.step())) return undefined;
    }
    return this.clock.now() - startMs;
  }

  [Symbol.dispose](): void {
    for (const peer of this.#byId.values()) if (peer.isUp) peer.crash(false);
  }
}
