/**
 * Three contacts in one group, and a stranger. They are online for minutes at a time and then
 * offline for up to nine days, so messages, receipts and keys expire on the way.
 */
import { isOptional, expiresAt, isAlive } from '../../machines/gossip/envelope.ts';
import { encodeEnvelope } from '../../runtime/gossip/envelope-crypto.ts';
import type { MessageView } from '../../runtime/gossip/message-view.ts';
import { positionOf } from '../../runtime/gossip/position.ts';
import { RELAY_LIMITS } from '../../runtime/gossip/relay/limits.ts';
import { openRelayStore } from '../../runtime/gossip/relay/relay-store.sqlite.ts';
import { samplePeer } from '../support/gossip/envelopes.ts';
import { scratch } from '../support/scratch.ts';
import { seededRandom } from '../support/supervised.ts';
import { VirtualClock, settle } from '../support/virtual-clock.ts';
import { Arrivals, hasInFeed, type Sent } from './arrivals.ts';
import { isWritingFiles, OutagePeer, type OutageParts } from './outage-peer.ts';
import { CALM, SimNetwork } from './sim-network.ts';
import { runSeed, type RunResult, type WorldOptions } from './world.ts';

const MINUTE = 60_000;
const DAY = 24 * 60 * MINUTE;
const EPISODES = 5;
const GROUP = 'ops';
/** Small enough for a few posts to fill, and large enough for all other traffic of a run. */
const QUOTAS = { ...RELAY_LIMITS, senderItemsMax: 96 };
const ABSENT = 4;
const LIFETIMES_SECONDS = [2, 120, 3600, 3 * 86_400];
/** How often the rules look at the peers while one is running. */
const OBSERVE_EVERY_MS = 2_000;

/** The real inboxes and quotas of a relay, with the interface of `SimRelay`. */
class QuotaRelay {
  isUp = true;
  onMail: (recipient: string) => void = () => undefined;
  readonly #world: OutageWorld;
  #store;

  constructor(world: OutageWorld) {
    this.#world = world;
    this.#store = openRelayStore({ path: ':memory:', clock: world.clock });
  }

  close(): void {
    this.#store.close();
  }

  loseDisk(): void {
    this.close();
    this.#store = openRelayStore({ path: ':memory:', clock: this.#world.clock });
  }

  post(poster, mail) {
    const nowMs = this.#world.clock.now();
    const pruned = this.#store.prune(nowMs, 1000);
    const results = mail.map(async ({ envelope, recipient }) => {
      const { header } = envelope;
      const refused = (code: string) => ({ type: 'refused', code, message: code, retryable: true });
      if (nowMs > expiresAt(header) + MINUTE)
        this.#world.violate(`a ${header.kind} message travels after its lifetime`);
      if (!isAlive(header, nowMs)) return refused('MESH_ERR_ENVELOPE_EXPIRED');
      if (this.#world.isStormy && this.#world.chance(0.2)) return refused('MESH_ERR_RELAY_RATE');
      const item = {
        messageId: header.message_id,
        recipient,
        sender: poster.id,
        senderKey: poster.publicKey,
        expiresAtMs: expiresAt(header),
        isOptional: isOptional(header),
        envelope: encodeEnvelope(envelope),
      };
      const [type] = await this.#store.accept([item], QUOTAS);
      if (type === 'accepted') this.onMail(recipient);
      return type.endsWith('Full') ? refused('MESH_ERR_RELAY_SENDER_FULL') : { type };
    });
    return pruned.then(() => Promise.all(results));
  }

  lease(recipient: string, max: number) {
    const request = { max, bytesMax: 1e6, leaseMs: MINUTE, nowMs: this.#world.clock.now() };
    return this.#store
      .lease(recipient, request)
      .map((item) => ({ ...item, envelope: JSON.parse(Buffer.from(item.envelope).toString()) }));
  }

  ack(recipient: string, leases: readonly string[]) {
    return this.#store.ack(recipient, leases);
  }
}

class OutageWorld implements OutageParts {
  readonly clock = new VirtualClock();
  readonly random;
  readonly network: SimNetwork;
  readonly #scratch = scratch();
  readonly folder = this.#scratch.path;
  calls = 0;
  isStormy = false;
  readonly #seed: number;
  readonly #relay = new QuotaRelay(this);
  readonly #members = ['ann', 'bob', 'cy'].map((name) => new OutagePeer(this, name));
  readonly #stranger = new OutagePeer(this, 'stranger');
  readonly #peers = [...this.#members, this.#stranger];
  readonly #sent: Sent[] = [];
  readonly #arrivals = new Arrivals(this.#sent, (holds, otherwise) =>
    this.#expect(holds, otherwise),
  );
  /** Whether peers block each other and one is restored. Both lose group updates, so no group is used. */
  readonly #isLossy: boolean;
  readonly #restored = new Set<OutagePeer>();
  readonly #violations: string[] = [];
  readonly #trace: string[] = [];
  readonly #startMs = this.clock.now();
  #steps = 0;
  #checks = 0;

  constructor(seed: number) {
    this.#seed = seed;
    this.random = seededRandom(seed * 2_654_435_761 + 1);
    this.network = new SimNetwork(this.clock, seededRandom(seed + 5), this.#relay);
    this.#isLossy = seed % 3 !== 0;
    if (this.#isLossy) this.#pick(this.#members.slice(0, 2)).isRestorable = true;
  }

  readonly violate = (what: string): void => void this.#violations.push(what);

  chance(probability: number): boolean {
    return this.random.fraction() < probability;
  }

  async run(): Promise<RunResult> {
    try {
      await this.#meet();
      for (let left = EPISODES; left > 0 && this.#violations.length === 0; left--)
        await this.#episode();
      if (this.#violations.length === 0 && this.#isLossy) await this.#checkRecovery();
      if (this.#violations.length === 0 && !this.#isLossy) await this.#checkLastingState();
      if (this.#violations.length === 0 && !this.#isLossy) await this.#checkStarvation();
      if (this.#violations.length === 0) await this.#checkNothingVanished();
      if (this.#violations.length === 0) await this.#checkLifetimes();
      if (this.#violations.length === 0) this.#checkReaders();
    } finally {
      for (const peer of this.#peers) await peer.close();
      await this.#idle();
      this.#relay.close();
      this.#scratch[Symbol.dispose]();
    }
    return {
      seed: this.#seed,
      violations: this.#violations.slice(0, 10),
      trace: this.#trace,
      steps: this.#steps,
      checks: this.#checks,
      messages: this.#sent.length,
      convergedAfterMs: 0,
      lastedMs: this.clock.now() - this.#startMs,
    };
  }

  async #meet(): Promise<void> {
    for (const peer of this.#peers) {
      await peer.open();
      peer.start();
    }
    for (const peer of this.#peers)
      for (const { name, own } of this.#members)
        if (name !== peer.name) await peer.api.addPeer({ publicKey: own.publicKey, name });
    if (this.#isLossy) return this.#members.find((peer) => peer.isRestorable).backUp(false);
    const [ann, ...others] = this.#members;
    await ann.api.group({ name: GROUP, change: 'create' });
    for (const { name } of others)
      await ann.api.group({ name: GROUP, change: 'invite', peer: name });
    await this.#pass(5_000);
    for (const { api } of others) await api.group({ name: GROUP, change: 'join' });
  }

  /** Some peers are online for a few minutes, and then nobody is. */
  async #episode(): Promise<void> {
    await this.#outage(
      this.#pick(this.#isLossy ? [0, 0, 0, 0.1, 4, 8] : [0, 0.1, 2, 4, 8, 9]) * DAY,
    );
    const online = this.#peers.filter(() => this.chance(0.55));
    this.isStormy = this.chance(0.5);
    const storm = { delayMinMs: 5, delayMaxMs: 3_000, loss: 0.1, duplicates: 0.1 };
    this.network.dials = this.isStormy ? storm : CALM;
    this.#note(`online: ${online.map(({ name }) => name).join(', ')}`);
    for (let left = online.length * 4; left > 0; left--) {
      for (const peer of online) peer.start();
      await this.#idle();
      await this.#act(this.#pick(online));
      await this.#pass(this.#pick([0, 0, 500, 5_000, 20_000]));
    }
  }

  async #act(peer: OutagePeer): Promise<void> {
    const lot = this.random.fraction();
    const isMember = peer !== this.#stranger;
    if (!peer.isUp) return;
    if (lot < 0.07) {
      this.#note('the relay loses its disk');
      this.#relay.loseDisk();
    } else if (lot < 0.17) {
      peer.commitsLeft = this.#pick([1, 2, 3]);
      this.#note(`${peer.name} dies after ${peer.commitsLeft} commits`);
    } else if (lot < 0.42 && isMember && this.#isLossy) await this.#disturb(peer);
    else if (lot < 0.25 && peer === this.#members[0]) {
      this.#note(`${peer.name} rotates the group's key`);
      peer.commitsLeft = Infinity;
      await peer.api.group({ name: GROUP, change: 'rotate' });
    } else if (lot < 0.29 && isMember && !this.#hasRotated()) await this.#rotate(peer);
    else if (lot < 0.42 && isMember) await this.#send(peer, undefined);
    else {
      const others = this.#members.filter((one) => one !== peer);
      const to = this.chance(0.8) ? others[0] : this.#pick(others);
      await this.#send(
        peer,
        to,
        this.chance(0.3) ? { ttlSeconds: this.#pick(LIFETIMES_SECONDS) } : {},
      );
    }
  }

  #hasRotated(): boolean {
    return this.#members.some(({ rotations }) => rotations > 0);
  }

  async #rotate(peer: OutagePeer): Promise<void> {
    this.#note(`${peer.name} rotates its own key`);
    peer.commitsLeft = Infinity;
    await peer.rotateKey();
  }

  async #disturb(peer: OutagePeer): Promise<void> {
    peer.commitsLeft = Infinity;
    if (peer.isRestorable && this.chance(0.6)) return this.#backUpOrRestore(peer);
    if (await this.#unblock(peer)) return;
    if (peer.rotations < 2 && this.chance(0.5)) return this.#rotate(peer);

    const other = this.#members.find((member) => member !== peer);
    this.#note(`${peer.name} blocks ${other.name}`);
    const block = () => peer.api.setRule({ who: other.name, rule: 'blocked' });
    for (const sent of await this.#removedBy(peer, block)) sent.isRejected = true;
  }

  async #unblock(peer: OutagePeer): Promise<boolean> {
    const blocked = (await peer.api.peers()).find(({ rule }) => rule === 'blocked');
    if (blocked === undefined) return false;
    this.#note(`${peer.name} unblocks ${blocked.name}`);
    await peer.api.setRule({ who: blocked.name, rule: null });
    return true;
  }

  async #backUpOrRestore(peer: OutagePeer): Promise<void> {
    const isClean = this.chance(0.5);
    const isBackup = this.chance(0.4);
    this.#note(
      `${peer.name} is ${isBackup ? 'backed up' : 'restored'} ${isClean ? 'after' : 'without'} a clean stop`,
    );
    if (isBackup) return peer.backUp(isClean);

    peer.kill();
    await this.#pass(1_000);
    this.#restored.add(peer);
    const row = await peer.store.lastRow();
    for (const sent of await this.#removedBy(peer, () => peer.restore(isClean)))
      if (sent.to === peer) sent.lostAfter = row;
      else sent.isForgotten = true;
  }

  /** Returns the messages that a change removes from the peer's feed. */
  async #removedBy(peer: OutagePeer, change: () => Promise<unknown>): Promise<Set<Sent>> {
    const stored = async () => {
      const areStored = await Promise.all(this.#sent.map((sent) => hasInFeed(peer, sent)));
      return new Set(this.#sent.filter((_, at) => areStored[at]));
    };
    const before = await stored();
    await change();
    return before.difference(await stored());
  }

  /** Whatever came before, a new message between contacts who are online is read within 30 s. */
  async #checkRecovery(): Promise<void> {
    // A killed peer's last poll may still be on its way, and would lease the new messages.
    await this.#outage(5_000);
    this.#calm();
    this.#note('all is well');
    for (const peer of this.#peers) peer.start();
    for (const peer of this.#members) await this.#unblock(peer);

    const sent = [];
    for (const from of this.#members)
      for (const to of this.#members) if (from !== to) sent.push(await this.#send(from, to));
    await this.#pass(32_000);
    for (const { request, isArrived } of sent)
      this.#expect(isArrived, `${request.id} has not arrived`);
  }

  /** Sends as a careful program does: it repeats the call with the same id until one returns. */
  async #send(from: OutagePeer, to: OutagePeer | undefined, more = {}): Promise<Sent> {
    const id = `m${this.#sent.length}`;
    const where = to ? { to: to.name } : { group: GROUP };
    const sent: Sent = { from, to, request: { id, text: `\uFEFF${id}`, ...where, ...more } };
    this.#sent.push(sent);
    this.#note(`${from.name} sends ${JSON.stringify({ id, ...where, ...more })}`);
    while (sent.id === undefined) {
      from.start();
      from.api.send(sent.request).then(
        (result) => (sent.id = result.id),
        (error: unknown) => this.violate((sent.id = `${id} failed: ${String(error)}`)),
      );
      await this.#idle();
    }
    const [stored] = await from.store.findMessages(sent.id, 1);
    sent.sequence = stored && positionOf(stored.envelope)?.sequence;
    return sent;
  }

  /** After any outage, the members agree on keys. One who rotated the group's key may stay away. */
  async #checkLastingState(): Promise<void> {
    await this.#outage(this.#pick([3, 8]) * DAY);
    this.#calm();
    const isAnnGone = this.chance(0.3) && !this.#hasRotated();
    const online = this.#members.slice(isAnnGone ? 1 : 0);
    this.#note(`all is well for ${online.map(({ name }) => name).join(', ')}`);
    for (const peer of online) peer.start();
    await this.#pass(3 * MINUTE);
    const sent = [];
    for (const peer of online) sent.push(await this.#send(peer, undefined));
    await this.#pass(MINUTE);
    for (const peer of online) {
      const contacts = (await peer.api.peers()).map(({ peerId }) => peerId);
      for (const { from, request } of sent.filter((one) => one.from !== peer)) {
        this.#expect(hasRead(peer, request.text), `${peer.name} cannot read ${request.id}`);
        this.#expect(
          contacts.includes(from.own.peerId),
          `${peer.name} lacks the key of ${from.name}`,
        );
      }
    }
  }

  /** Posts for contacts who never come fill no quota that a direct message needs. */
  async #checkStarvation(): Promise<void> {
    if (!this.chance(0.25)) return;
    const [, bob, cy] = this.#members;
    this.#note('bob posts for absent contacts');
    for (let at = 1; at <= ABSENT; at++)
      await bob.api.addPeer({ publicKey: Buffer.from(samplePeer(at).publicKey).toString('hex') });
    for (let at = 0; at <= QUOTAS.senderItemsMax / ABSENT; at++)
      await bob.api.post({ text: `post ${at}` });
    await this.#pass(20_000);
    const { request } = await this.#send(bob, cy);
    await this.#pass(20_000);
    this.#expect(hasRead(cy, request.text), `posts starved ${request.id}`);
  }

  /** In the end each message was read, or its sender lists it as expired. `arrived` is never wrong. */
  async #checkNothingVanished(): Promise<void> {
    await this.#outage(8 * DAY);
    for (const peer of this.#peers) peer.start();
    await this.#pass(5_000);
    for (const peer of this.#peers) {
      const listed = await peer.api.messages({ from: 'me', limit: 1000 });
      for (const { to, request, id, isForgotten, isArrived } of this.#sent.filter(
        ({ from }) => from === peer,
      )) {
        if (isForgotten || isArrived) continue;
        const deliveries = listed.find((one) => one.id === id)?.deliveries ?? [];
        for (const other of to ? [to] : this.#members.filter((one) => one !== peer)) {
          const delivery = deliveries.find(({ recipient }) => other.own.isOwn(recipient));
          const isExpired = delivery?.state === 'refused' && delivery.code?.endsWith('_EXPIRED');
          const isKnown = isExpired === true || hasRead(other, request.text);
          this.#expect(isKnown, `${request.id} vanished on its way to ${other.name}`);
        }
      }
    }
  }

  /** All lifetimes are over. What a contact delivered stays readable, unless it chose a shorter lifetime. */
  async #checkLifetimes(): Promise<void> {
    for (const to of this.#members) {
      const listed = await to.api.messages({ limit: 1000 });
      for (const { from, request, isRejected, lostAfter } of this.#sent) {
        const isRead = to.readOfContacts.some(({ text }) => text === request.text);
        const what = `${to.name}'s copy of ${request.id}`;
        if (from === to || isRejected || lostAfter !== undefined) continue;
        const copy = listed.find(({ text }) => text === request.text);
        // The time for which a message was held back is added to its lifetime.
        const isOverdue = copy && Date.parse(copy.storedAt) + 7 * DAY < this.clock.now();
        if (from === this.#stranger || request.ttlSeconds !== undefined)
          this.#expect(!isOverdue, `${what} has outlived its lifetime`);
        else if (isRead) this.#expect(copy !== undefined, `${what} was deleted`);
      }
    }
  }

  /** Each program read each sender's direct messages once and in order, and saw every gap. */
  #checkReaders(): void {
    for (const to of this.#members)
      for (const from of this.#peers.filter((one) => one !== to)) {
        const isStranger = from === this.#stranger;
        const among = (read: MessageView[]) =>
          read.filter(({ author, sequence }) => from.own.isOwn(author) && sequence !== null);
        const read = among(isStranger ? to.read : to.readOfContacts);
        this.#arrivals.check(from, to, read);
        if (from.rotations === 0) {
          const expected = isStranger ? 0 : among(to.read).length;
          this.#expect(
            among(to.readOfContacts).length === expected,
            `${to.name} filtered ${from.name} wrongly`,
          );
        }

        // A restored sender uses numbers again, and a restored reader may read a message again.
        if (this.#restored.has(from) || this.#restored.has(to)) continue;
        const texts = this.#sent
          .filter((sent) => sent.from === from && sent.to === to)
          .map(({ request }) => request.text);
        let last = 0;
        for (const { text, sequence, missed } of read) {
          const what = `${to.name} read ${text} of ${from.name}`;
          const number = texts.indexOf(text) + 1;
          this.#expect(number === sequence, `${what} with the number ${sequence}, not ${number}`);
          this.#expect(number > last, `${what} after number ${last}`);
          this.#expect(missed === number - last - 1, `${what} with a gap of ${missed}`);
          last = number;
        }
      }
  }

  #calm(): void {
    this.isStormy = false;
    this.network.dials = CALM;
  }

  async #outage(ms: number): Promise<void> {
    for (const peer of this.#peers) peer.kill();
    await this.#pass(ms);
  }

  async #pass(ms: number): Promise<void> {
    const running = () => this.#peers.filter(({ isUp }) => isUp);
    let leftMs = ms;
    do {
      const stepMs = running().length > 0 ? Math.min(leftMs, OBSERVE_EVERY_MS) : leftMs;
      await this.#advance(stepMs);
      await this.#arrivals.observe(this.isStormy ? [] : running(), this.clock.now());
      leftMs -= stepMs;
    } while (leftMs > 0);
  }

  async #advance(ms: number): Promise<void> {
    let isOver = false;
    this.clock.setTimeout(() => (isOver = true), ms);
    for (await this.#idle(); !isOver; this.#steps++) {
      await this.clock.step();
      await this.#idle();
    }
  }

  /** Waits until nothing but timers is left. The relay's commit takes one turn. */
  async #idle(): Promise<void> {
    for (let quiet = 0; quiet < 2; await settle(1))
      quiet = this.calls > 0 || isWritingFiles() ? 0 : quiet + 1;
  }

  #expect(holds: boolean, otherwise: string): void {
    this.#checks++;
    if (!holds) this.violate(otherwise);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.random.fraction() * items.length)];
  }

  #note(line: string): void {
    this.#trace.push(`day ${((this.clock.now() - this.#startMs) / DAY).toFixed(5)} ${line}`);
  }
}

const hasRead = ({ read }: OutagePeer, text: string): boolean =>
  read.some((message) => message.text === text);

export const runOutages = (seed: number): Promise<RunResult> => new OutageWorld(seed).run();

/** Runs a seed in the world of `world.ts`, and every fourth seed also in this one. */
export async function runWorlds(options: WorldOptions & { readonly isOutages?: boolean }) {
  if (options.isOutages) return runOutages(options.seed);
  const result = await runSeed(options);
  if (result.violations.length > 0 || options.seed % 4 !== 0) return result;
  const second = await runOutages(options.seed);
  return second.violations.length > 0
    ? second
    : { ...result, checks: result.checks + second.checks };
}
