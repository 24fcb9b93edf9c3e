/** Peers, a relay, a network and a history of bad luck: all of it follows from one seed. */
import { createHash } from 'node:crypto';
import type { Random } from '../../machines/kernel/random.ts';
import { EVERYBODY, type Envelope } from '../../machines/gossip/envelope.ts';
import { REQUESTERS_MAX, RESPONDERS_MAX } from '../../machines/gossip/session-limits.ts';
import { createPublisher } from '../support/gossip/publisher.ts';
import { createPeerKey, makeEnvelope, type PeerKey } from '../../runtime/gossip/envelope-crypto.ts';
import nacl from 'tweetnacl';
import { seededRandom } from '../support/supervised.ts';
import { VirtualClock, settle } from '../support/virtual-clock.ts';
import { bodiesOn, missingAtTheEnd, textOf, type Direct, type Post } from './convergence.ts';
import { RandomFaults } from './random-faults.ts';
import { Oracle } from './oracle.ts';
import type { PlantedBug } from './planted-bug.ts';
import { MESH, SimPeer } from './sim-peer.ts';
import { SimNetwork } from './sim-network.ts';
import { HONEST, SimRelay } from './sim-relay.ts';

export interface WorldOptions {
  readonly seed: number;
  readonly peers: number;
  /** Default 1; each peer uses all of them. */
  readonly relays?: number | undefined;
  readonly bug?: PlantedBug | undefined;
  /** Lines of the trace that are kept, the newest. */
  readonly traceMax?: number;
}

/** What a run came to. */
export interface RunResult {
  readonly seed: number;
  readonly violations: readonly string[];
  readonly trace: readonly string[];
  readonly steps: number;
  readonly checks: number;
  readonly messages: number;
  /** Virtual time from the end of all bad luck until every peer had everything; null if never. */
  readonly convergedAfterMs: number | null;
  /** Virtual time of all. */
  readonly lastedMs: number;
}

const MINUTE = 60_000;
/** What must arrive lives long: clocks may differ by two minutes, in which a short life is over. */
const WEEK_S = 7 * 86_400;
/** A post is at every contact that is online after this, and after this since a contact is back. */
const ONLINE_MS = 2_000;
const RECONNECT_MS = 30_000;
/** Each knows so many others at most; with more peers, messages go by several hops. */
const NEIGHBOURS_MAX = 6;
/** Messages of an author whose key is kept back: more than one author may have in quarantine. */
const STRANGERS = 80;
const TRACE_MAX = 300;
/** The bad luck of one run lasts so long. */
const CHAOS_MIN_MS = 20 * MINUTE;
const CHAOS_MAX_MS = 50 * MINUTE;
/** More peers than this have as much of it in less time, but no less than a share of it. */
const FULL_CHAOS_PEERS = 50;
const CHAOS_SHARE_MIN = 0.3;

export class World {
  readonly clock = new VirtualClock();
  readonly random: Random;
  readonly oracle: Oracle;
  readonly relays: readonly SimRelay[];
  /** The way to each relay. */
  readonly networks: readonly SimNetwork[];
  readonly peers: SimPeer[] = [];
  readonly #options: WorldOptions;
  readonly #randomFaults = new RandomFaults(this);
  readonly #trace: string[] = [];
  readonly #byId = new Map<string, SimPeer>();
  readonly #stranger: PeerKey;
  readonly #strangers: Envelope[];
  #posts: Post[] = [];
  readonly #directs: Direct[] = [];
  /** Contacts of everybody that never come. */
  readonly #absent: PeerKey[];
  /** Peers whose database was lost: what only it had is gone. */
  readonly #wiped = new Set<string>();
  #steps = 0;

  constructor(options: WorldOptions) {
    this.#options = options;
    const { seed, peers } = options;
    this.random = seededRandom(seed * 2_654_435_761);
    const now = (): number => this.clock.now();
    this.oracle = new Oracle(now);
    const random = (at: number, more: number) => seededRandom(seed + more + at * 1_000_003);
    this.relays = range(options.relays ?? 1).map((at) => new SimRelay(now, random(at, 1)));
    this.networks = this.relays.map(
      (relay, at) => new SimNetwork(this.clock, random(at, 2), relay),
    );
    this.#stranger = keyOf(seed, 9999);
    this.#strangers = this.#strangeMessages();
    const absent = this.chance(0.15) ? Math.floor(this.between(30, 40)) : 0;
    this.#absent = range(absent).map((number) => keyOf(seed, 10_000 + number));
    const reconciles = this.chance(0.5);
    const hasLiar = options.bug !== undefined || this.chance(0.4);
    for (let number = 0; number < peers; number++) {
      const isHonest = !hasLiar || number !== peers - 1;
      this.#addPeer(number, isHonest, reconciles);
    }
  }

  async run(): Promise<RunResult> {
    this.#befriend();
    for (const peer of this.peers) this.start(peer);
    await settle(2);
    this.#randomFaults.setDials();
    const share = Math.max(CHAOS_SHARE_MIN, Math.min(1, FULL_CHAOS_PEERS / this.peers.length));
    const chaosMs = share * this.between(CHAOS_MIN_MS, CHAOS_MAX_MS);
    this.#randomFaults.schedule(chaosMs);
    await this.#runUntil(this.clock.now() + chaosMs, () => false);
    const convergedAfterMs = this.#isBroken ? null : await this.#converge();
    if (!this.#isBroken) await this.#checkArrival();
    for (const peer of this.peers) peer.crash();
    return {
      seed: this.#options.seed,
      violations: this.oracle.violations,
      trace: this.#trace,
      steps: this.#steps,
      checks: this.oracle.checks,
      messages: this.oracle.genuine.size,
      convergedAfterMs,
      lastedMs: this.clock.now() - START_MS,
    };
  }

  get hasBug(): boolean {
    return this.#options.bug !== undefined;
  }

  get #isBroken(): boolean {
    return this.oracle.violations.length > 0;
  }

  /** Lets all be well until everybody has everything; gives how long that took, null if it never came. */
  async #converge(): Promise<number | null> {
    this.#heal();
    const healedAtMs = this.clock.now();
    let lookedAtMs = 0;
    const isThrough = await this.#runUntil(healedAtMs + this.#deadline(), () => {
      if (this.clock.now() - lookedAtMs < MINUTE) return false;
      lookedAtMs = this.clock.now();
      return this.#missing().length === 0;
    });
    if (isThrough) return this.clock.now() - healedAtMs;
    if (!this.#isBroken) this.oracle.violations.push(...this.#missing().slice(0, 5));
    return null;
  }

  /** What is said when all is well arrives at once; after a cut, soon after it. */
  async #checkArrival(): Promise<void> {
    const honest = this.peers.filter(({ isHonest }) => isHonest);
    const [author, other] = honest;
    if (author === undefined || other === undefined) return;
    // Calls that were lost before all was well still wait for their deadlines.
    await this.#runUntil(this.clock.now() + 2 * MINUTE, () => false);
    await this.#mustArrive(author, ONLINE_MS);
    if (this.#isBroken) return;
    other.isCutOff = true;
    await this.#runUntil(this.clock.now() + 5 * MINUTE, () => false);
    const posted = this.post(author, WEEK_S);
    await settle();
    await this.#runUntil(this.clock.now() + MINUTE, () => false);
    other.isCutOff = false;
    await this.#mustArrive(author, RECONNECT_MS, await posted);
  }

  /** At all honest contacts of its author; without `body` something new is said. */
  async #mustArrive(author: SimPeer, withinMs: number, body?: string): Promise<void> {
    const post = body === undefined ? this.post(author, WEEK_S) : Promise.resolve(body);
    // Time stands still until what it sets in motion has timers of its own.
    await settle();
    await this.#runUntil(this.clock.now() + withinMs, () => false);
    const result = await post;
    for (const at of this.#neighbours(this.peers.indexOf(author))) {
      const peer = this.peers[at];
      if (peer?.isHonest === true && result !== undefined && !bodiesOn(peer.disk).has(result))
        this.oracle.report(
          peer,
          `did not get ${textOf(result)} of ${author.name} within ${withinMs / 1000} s`,
        );
    }
  }

  /** True when `isThrough` said so before the time was over; ends at the first violation. */
  async #runUntil(endMs: number, isThrough: () => boolean): Promise<boolean> {
    while (this.clock.now() < endMs && !this.#isBroken) {
      if (!(await this.clock.step())) break;
      this.#steps++;
      if (this.#steps % CHECK_EVERY === 0) this.#checkCounts(this.#steps / CHECK_EVERY);
      if (isThrough()) return true;
    }
    return isThrough();
  }

  #addPeer(number: number, isHonest: boolean, reconciles: boolean): void {
    const [network, ...further] = this.networks;
    if (network === undefined) throw new Error('A world has a relay.');
    const world = {
      clock: this.clock,
      network,
      further,
      oracle: this.oracle,
      reconciles,
      bug: this.#options.bug,
      trace: (line: string) => this.note(line),
      byId: this.#byId,
      diesAtCommit: (id: string) => this.#randomFaults.diesAtCommit(id),
      isLie: (id: string) => this.relays.some(({ lost }) => lost.has(id)),
      loot: {
        random: seededRandom(this.#options.seed + 3 + number),
        strangers: this.#strangers,
        anyEnvelope: () => this.#anyEnvelope(),
      },
    };
    const peer = new SimPeer(world, number, keyOf(this.#options.seed, number), isHonest);
    peer.wallSkewMs = Math.floor(this.between(-2 * MINUTE, 2 * MINUTE));
    this.peers.push(peer);
    this.#byId.set(peer.id, peer);
  }

  /** A ring, so that all are connected, and some more by lot. */
  #befriend(): void {
    const count = this.peers.length;
    for (let at = 0; at < count; at++) {
      const near = count <= NEIGHBOURS_MAX + 1 ? range(count) : [at + 1, at + count - 1];
      while (near.length < Math.min(NEIGHBOURS_MAX, count))
        near.push(Math.floor(this.random.fraction() * count));
      for (const other of near) this.#neighbours(at).add(other % count);
      for (const other of near) this.#neighbours(other % count).add(at);
    }
  }

  readonly #friends = new Map<number, Set<number>>();
  #neighbours(at: number): Set<number> {
    let found = this.#friends.get(at);
    if (found === undefined) this.#friends.set(at, (found = new Set()));
    return found;
  }

  start(peer: SimPeer): void {
    const at = this.peers.indexOf(peer);
    peer.start();
    const store = peer.ports?.store;
    for (const other of this.#neighbours(at)) {
      const friend = this.peers[other];
      if (friend === undefined || friend === peer) continue;
      const { id: peerId, publicKey, name } = friend;
      if (!peer.disk.peers.has(peerId)) void store?.addPeer({ peerId, publicKey, name });
    }
    for (const { id: peerId, publicKey } of this.#absent)
      if (!peer.disk.peers.has(peerId))
        void store?.addPeer({
          peerId,
          publicKey: Buffer.from(publicKey).toString('hex'),
          name: null,
        });
    peer.tree?.send('gossip/sync', { type: 'peers.changed' });
    this.note(`${peer.name} starts`);
  }

  /** Gives the body, in base64, when the peer has said that it keeps it. */
  async post(peer: SimPeer, lifeSeconds?: number): Promise<string | undefined> {
    if (!peer.ports) return undefined;
    const body = Buffer.from(`post ${this.random.hex(8)}`);
    const postedAtMs = this.clock.now();
    const ttlSeconds =
      lifeSeconds ?? (this.chance(0.25) ? Math.floor(this.between(60, 3600)) : WEEK_S);
    const id = await createPublisher(peer.ports).post(body, { ttlSeconds });
    const post = { from: peer, body: body.toString('base64') };
    if (peer.isHonest) this.#posts.push({ ...post, endsAtMs: postedAtMs + ttlSeconds * 1000 });
    this.note(`${peer.name} posts ${id.slice(0, 8)}`);
    return post.body;
  }

  sendDirect(from: SimPeer): void {
    const to = this.peers[Math.floor(this.random.fraction() * this.peers.length)];
    if (!from.ports || to === undefined || to === from) return;
    const envelope = from.ports.signer.sign({
      kind: 'direct',
      recipientId: to.id,
      body: Buffer.from(`to you ${this.random.hex(8)}`),
      createdAtMs: from.ports.clock.now(),
      seq: ++from.disk.seq,
      ttlSeconds: 7 * 86_400,
    });
    this.#directs.push({ from, to, envelope });
    void from.ports.store.addOutgoing(envelope, [to.id]);
    void from.ports.store.settle({
      nowMs: from.ports.clock.now(),
      keys: { [from.id]: from.publicKey },
      verified: [{ envelope, from: from.id }],
      quarantined: [],
      rejected: [],
    });
  }

  /** What only its database had is gone. */
  forget(peer: SimPeer): void {
    this.#wiped.add(peer.id);
    const left = this.peers.filter(({ isHonest }) => isHonest).map(({ disk }) => bodiesOn(disk));
    this.#posts = this.#posts.filter(({ body }) => left.some((bodies) => bodies.has(body)));
  }

  #heal(): void {
    this.#randomFaults.isOver = true;
    for (const network of this.networks) network.heal();
    for (const relay of this.relays) Object.assign(relay, { lies: HONEST, isUp: true });
    this.note('all is well from here on');
    for (const peer of this.peers) {
      if (!peer.isUp) this.start(peer);
      const publicKey = Buffer.from(this.#stranger.publicKey).toString('hex');
      void peer.ports?.store.addKey(this.#stranger.id, publicKey);
    }
  }

  /** A query interval for each hop, some for sessions that hang, and one for the outbox. */
  #deadline(): number {
    const hops = this.peers.length <= NEIGHBOURS_MAX + 1 ? 2 : 3 + Math.log2(this.peers.length);
    return Math.ceil(hops + 2) * 15 * MINUTE;
  }

  #missing(): readonly string[] {
    return missingAtTheEnd({
      peers: this.peers,
      posts: this.#posts,
      directs: this.#directs,
      wiped: this.#wiped,
      lost: new Set(this.relays.flatMap(({ lost }) => [...lost])),
      oracle: this.oracle,
      nowMs: this.clock.now(),
    });
  }

  /** One peer after the other: sums over all of them at each step would be all that it does. */
  #checkCounts(turn: number): void {
    const peer = this.peers[turn % this.peers.length];
    if (!peer?.isUp || !peer.tree) return;
    const requesters = peer.tree.countChildren('gossip/requesters').active;
    const responders = peer.tree.countChildren('gossip/responders').active;
    if (requesters > REQUESTERS_MAX) this.oracle.report(peer, `has ${requesters} requesters`);
    if (responders > RESPONDERS_MAX) this.oracle.report(peer, `has ${responders} responders`);
    this.oracle.committed(peer);
  }

  #strangeMessages(): Envelope[] {
    return range(STRANGERS).map((seq) => {
      const envelope = makeEnvelope(
        {
          meshId: MESH,
          kind: 'public',
          recipientId: EVERYBODY,
          body: Buffer.from(`strange ${seq}`),
          createdAtMs: this.clock.now(),
          seq,
          ttlSeconds: 7 * 86_400,
        },
        this.#stranger,
      );
      this.oracle.signed(envelope);
      return envelope;
    });
  }

  #anyEnvelope(): Envelope | undefined {
    const direct = this.#directs[Math.floor(this.random.fraction() * this.#directs.length)];
    return direct?.envelope;
  }

  note(line: string): void {
    this.#trace.push(`${((this.clock.now() - START_MS) / 1000).toFixed(1)}s ${line}`);
    const max = this.#options.traceMax ?? TRACE_MAX;
    if (this.#trace.length > 2 * max) this.#trace.splice(0, this.#trace.length - max);
  }

  chance(probability: number): boolean {
    return this.random.fraction() < probability;
  }

  between(least: number, most: number): number {
    return least + this.random.fraction() * (most - least);
  }
}

const START_MS = new VirtualClock().now();
/** Steps after which the counts of another peer are looked at. */
const CHECK_EVERY = 20;

const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

function keyOf(seed: number, number: number): PeerKey {
  const bytes = createHash('sha256').update(`peer ${seed} ${number}`).digest();
  return createPeerKey(nacl.sign.keyPair.fromSeed(bytes).secretKey);
}

/** One run of one seed. */
export const runSeed = (options: WorldOptions): Promise<RunResult> => new World(options).run();
