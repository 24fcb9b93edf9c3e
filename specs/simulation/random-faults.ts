/** What befalls a simulated world: crashes, lost databases, cuts, clocks that jump, a network and a relay that fail. */
import { CALM } from './sim-network.ts';
import type { SimPeer } from './sim-peer.ts';
import type { SimRelay } from './sim-relay.ts';
import type { World } from './world.ts';

const MINUTE = 60_000;
const DAY = 24 * 60 * MINUTE;

export class RandomFaults {
  readonly #world: World;
  /** No commit is the last one from then on. */
  isOver = false;
  #crashRate = 0;

  constructor(world: World) {
    this.#world = world;
  }

  setDials(): void {
    const world = this.#world;
    const isWild = world.chance(0.6);
    const dials = isWild
      ? {
          delayMinMs: 5,
          delayMaxMs: world.between(50, 4_000),
          loss: world.between(0, 0.15),
          duplicates: world.between(0, 0.2),
        }
      : CALM;
    for (const network of world.networks) network.dials = dials;
    if (world.chance(0.4) || world.hasBug) {
      const lies = {
        loses: 0.02,
        replays: 0.2,
        misdelivers: 0.05,
        corrupts: 0.05,
        refuses: world.chance(0.5) ? world.between(0, 0.5) : 0,
      };
      for (const relay of world.relays) relay.lies = lies;
    }
    this.#crashRate = world.chance(0.5) ? 0.002 : 0;
  }

  schedule(chaosMs: number): void {
    const world = this.#world;
    const perPeer = world.peers.length <= 20 ? 8 : 3;
    for (const peer of world.peers)
      for (let nth = 0; nth < perPeer; nth++)
        world.clock.setTimeout(() => this.#befall(peer), Math.floor(world.between(0, chaosMs)));
    for (const relay of [...world.relays, ...world.relays])
      world.clock.setTimeout(() => this.#crashRelay(relay), Math.floor(world.between(0, chaosMs)));
  }

  #befall(peer: SimPeer): void {
    const world = this.#world;
    const lot = world.random.fraction();
    if (lot < 0.4) void world.post(peer);
    else if (lot < 0.6) world.sendDirect(peer);
    else if (lot < 0.75) this.#crash(peer, world.chance(0.15));
    else if (lot < 0.9) this.#cutOff(peer);
    else this.#jump(peer);
  }

  #crash(peer: SimPeer, isWiped: boolean): void {
    const world = this.#world;
    if (!peer.isUp) return;
    peer.crash(isWiped);
    if (isWiped) world.forget(peer);
    world.note(`${peer.name} is killed${isWiped ? ', and its database is lost' : ''}`);
    const awayMs = world.between(100, world.chance(0.5) ? 5_000 : 15 * MINUTE);
    world.clock.setTimeout(() => {
      if (!peer.isUp) world.start(peer);
    }, Math.floor(awayMs));
  }

  diesAtCommit(id: string): boolean {
    const world = this.#world;
    const peer = world.peers.find((one) => one.id === id);
    if (this.isOver || !peer?.isUp || !world.chance(this.#crashRate)) return false;
    this.#crash(peer, false);
    return true;
  }

  #cutOff(peer: SimPeer): void {
    const world = this.#world;
    peer.isCutOff = true;
    world.note(`${peer.name} is cut off`);
    const backMs = Math.floor(world.between(10_000, 20 * MINUTE));
    world.clock.setTimeout(() => (peer.isCutOff = false), backMs);
  }

  #jump(peer: SimPeer): void {
    const world = this.#world;
    if (world.chance(0.4)) return this.#jumpFar(peer);
    const byMs = Math.floor(world.between(-MINUTE, MINUTE));
    const skewMs = Math.max(-2 * MINUTE, Math.min(2 * MINUTE, peer.wallSkewMs + byMs));
    this.#setClock(peer, skewMs);
  }

  /** By weeks, until somebody sets it right. */
  #jumpFar(peer: SimPeer): void {
    const world = this.#world;
    const before = peer.wallSkewMs;
    this.#setClock(peer, (world.chance(0.5) ? 1 : -1) * Math.floor(world.between(10, 400)) * DAY);
    world.note(
      `${peer.name} takes it for ${new Date(world.clock.now() + peer.wallSkewMs).toISOString()}`,
    );
    const backMs = Math.floor(world.between(1_000, 10 * MINUTE));
    world.clock.setTimeout(() => this.#setClock(peer, before), backMs);
  }

  #setClock(peer: SimPeer, skewMs: number): void {
    peer.wallSkewMs = skewMs;
    if (peer.clock) peer.clock.skewMs = skewMs;
  }

  #crashRelay(relay: SimRelay): void {
    const world = this.#world;
    if (!relay.isUp) return;
    relay.crash();
    const isWiped = world.chance(0.3);
    if (isWiped) relay.wipe();
    const disk = isWiped ? ', and its disk is lost' : '';
    world.note(`relay ${world.relays.indexOf(relay)} is killed${disk}`);
    const awayMs = Math.floor(world.between(500, 5 * MINUTE));
    world.clock.setTimeout(() => (relay.isUp = true), awayMs);
  }
}
