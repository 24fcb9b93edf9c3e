/** Five real peers of this checkout or 0.6.0, on a virtual clock. It tells the rules only what their users can see. */
import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { INBOX_POLL_MS } from '../../../machines/gossip/session-limits.ts';
import { ownKeyIn, stateOf } from '../../../runtime/gossip/groups/log.ts';
import { findAuthor } from '../../../runtime/gossip/peer/find.ts';
import { peerPaths } from '../../../runtime/gossip/peer/peer-home.ts';
import { decodeText } from '../../../runtime/gossip/peer/rows.ts';
import { seededRandom } from '../../support/supervised.ts';
import { settle, VirtualClock } from '../../support/virtual-clock.ts';
import { isWritingFiles } from '../outage-peer.ts';
import { PartyClock } from '../party-clock.ts';
import { CALM, SimNetwork } from '../sim-network.ts';
import { MESH } from '../sim-peer.ts';
import { SimRelay, type Lies } from '../sim-relay.ts';
import { NAMES, type Release } from './history.ts';
import type { Releases } from './releases.ts';

const GROUP = 'ops';
/** More messages than this without a command are an exchange that never ends. */
const MAIL_MAX = 3_000;
/** Longer than any exchange pauses, other than the wait of a restored peer. */
const QUIET_MS = 2_000;
const RESTORE_WAIT_MS = 12_000;
/** A peer greets the members when it starts after this long. */
const BREAK_MS = 61 * 60_000;

/** Longer than a request's timeout. */
const OUTAGE_MS = 15_000;
/** Longer than a lease, and than the backoff after such an outage. */
const RECOVERY_MS = 75_000;
/** A killed peer's last request arrives within this time, so that the start ends its lease. */
const RESTART_MS = 250;
const SKEWS_MS = [-3 * 3_600_000, -50_000, 50_000, 3 * 3_600_000];

const KILLED = new Error('The command was killed.');

export type Fault = readonly [rule: string, description: string];

export class World {
  readonly faults: Fault[] = [];
  readonly online = new Set<string>();
  readonly releases: Record<string, Release>;
  readonly #code: Releases;
  readonly #clock = new VirtualClock();
  readonly #relay: SimRelay;
  readonly #shared;
  readonly #peers = {};
  readonly #envelopes = new Map<string, unknown>();
  readonly #names = new Map<string, string>();
  readonly #lists = new Map<string, string[] | undefined>();
  /** Every group key that each peer has ever had. */
  readonly #keys = Object.fromEntries(NAMES.map((name) => [name, new Map<string, Uint8Array>()]));
  /** The IDs of contacts that were removed or renamed. */
  readonly #contactIds = new Map<string, string>();
  readonly #backedUpIds = {};
  readonly #restoredAtMs = new Map<string, number>();
  #sideGroups = 0;
  #busyUntilMs = 0;

  constructor(seed: number, code: Releases, releases: Record<string, Release>) {
    const random = seededRandom(seed + 1);
    this.#code = code;
    this.releases = { ...releases };
    this.#relay = new SimRelay(() => this.#clock.now(), random);
    const network = new SimNetwork(this.#clock, seededRandom(seed + 5), this.#relay);
    // Delays reorder the messages of different senders.
    network.dials = { ...CALM, delayMaxMs: 200 };
    const folder = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'groups-'));
    const violate = (what: string) => this.faults.push(['error', what]);
    this.#shared = { clock: this.#clock, random, network, folder, calls: 0, violate };
  }

  async open(): Promise<void> {
    for (const name of NAMES) await (await this.#create(name)).open();
    for (const name of NAMES)
      for (const other of NAMES.filter((one) => one !== name))
        await (
          await this.#api(name)
        ).addPeer({ name: other, publicKey: this.#peers[other].own.publicKey });
    await this.#noteKeys();
  }

  async start(name: string): Promise<void> {
    this.online.add(name);
    this.#revive(name);
    await this.#idle();
  }

  async stop(name: string): Promise<void> {
    await this.#idle();
    this.online.delete(name);
    this.#peers[name].kill();
  }

  /** The peer is killed in the middle of its work, and starts again. */
  crash(name: string): void {
    this.#peers[name].commitsLeft = 1 + Math.floor(4 * this.#shared.random.fraction());
  }

  moment(): Promise<void> {
    return this.#pass(this.#shared.random.fraction() * 600);
  }

  /** Runs until no more mail is sent. */
  async settle(): Promise<void> {
    const takenMax = this.#relay.taken + MAIL_MAX;
    // Only the inboxes of a peer's two newest keys wake it.
    const isPolled = NAMES.some((name) => this.#peers[name].own.keys.length > 2);
    for (let taken = -1; taken < this.#relay.taken || this.#clock.now() < this.#busyUntilMs;) {
      taken = this.#relay.taken;
      await this.#pass(QUIET_MS + (isPolled ? INBOX_POLL_MS : 0), takenMax);
      if (taken > takenMax) return void this.faults.push(['endless', 'the mail never ends']);
    }
  }

  /** A killed peer's last request can reach the relay after its restart, and lease mail that nobody takes. */
  async waitForLeases(): Promise<void> {
    this.#relay.crash();
    this.#relay.isUp = true;
    await this.#pass(INBOX_POLL_MS + QUIET_MS);
  }

  /** All peers are stopped for an hour or more. */
  async pause(ms = BREAK_MS): Promise<void> {
    for (const name of NAMES) await this.stop(name);
    await this.#pass(ms);
  }

  /** The relay loses the mail that waits for a peer, and takes every repetition for a duplicate. */
  lose(name: string): void {
    for (const { id } of this.#peers[name].own.keys)
      this.#relay.ack(
        id,
        this.#relay.lease(id, Infinity).map(({ lease }) => lease),
      );
  }

  wipe(): void {
    this.#relay.wipe();
  }

  lie(lies: Partial<Lies>): void {
    this.#relay.lies = { ...this.#relay.lies, ...lies };
  }

  async refuse(): Promise<void> {
    this.lie({ refuses: 1 });
    await this.#pass(QUIET_MS);
    this.lie({ refuses: 0 });
  }

  /** The peer starts again with a wrong clock. */
  async skew(name: string): Promise<void> {
    await this.stop(name);
    const at = Math.floor(SKEWS_MS.length * this.#shared.random.fraction());
    this.#peers[name].wallSkewMs = SKEWS_MS[at];
    await this.#pass(RESTART_MS);
    await this.start(name);
  }

  /** Runs commands while a running peer has no network or, without a name, while all lose packets. */
  async withBadNetwork(name: string | undefined, act: () => Promise<unknown>): Promise<void> {
    const { network } = this.#shared;
    const { dials } = network;
    if (name) for (const { id } of this.#peers[name].own.keys) network.cut.add(id);
    else network.dials = { ...dials, loss: 0.2, duplicates: 0.2 };
    await act();
    await this.#pass(OUTAGE_MS);
    network.cut.clear();
    network.dials = dials;
    await this.#pass(RECOVERY_MS);
  }

  /** A command is killed right after its commit. Then the peer starts. */
  async tear(name: string, act: () => Promise<boolean>): Promise<void> {
    await this.stop(name);
    // This finishes earlier work, so that the next commit is the command's own.
    await (await this.#api(name)).info();
    const { store } = this.#peers[name];
    const { commitGroup } = store;
    store.commitGroup = async (change) => {
      const published = await commitGroup.call(store, change);
      if (change.log) throw KILLED;
      return published;
    };
    await act();
    store.commitGroup = commitGroup;
    await this.#pass(RESTART_MS);
    await this.start(name);
  }

  /** A peer loses its home, and its contacts replace its key with that of a new device. */
  async replaceDevice(name: string): Promise<void> {
    const others = NAMES.filter((one) => one !== name);
    const formerNames = {};
    for (const other of others) {
      await this.rename(other, name);
      formerNames[other] = await this.#nameAt(other, name);
    }
    await this.stop(name);
    await this.#peers[name].close();
    rmSync(this.#home(name), { recursive: true });
    await (await this.#create(name)).open();
    this.#keys[name].clear();
    await this.#noteKeys();

    const { publicKey, peerId } = this.#peers[name].own;
    for (const other of others) {
      await (await this.#api(other)).replacePeer({ who: formerNames[other], publicKey });
      this.#contactIds.set(`${other} ${name}`, peerId);
      await this.rename(name, other);
    }
    await this.start(name);
  }

  /** Gives a contact another name, or adds a removed one again. */
  async rename(name: string, other: string): Promise<void> {
    const { publicKey, peerId } = this.#peers[other].own;
    await (await this.#api(name)).addPeer({ publicKey, name: `${other}-${peerId.slice(0, 8)}` });
    this.#contactIds.set(`${name} ${other}`, peerId);
  }

  /** Two peers get a second group, which must not affect the first. */
  async shareSideGroup(name: string, other: string): Promise<void> {
    const group = `side-${this.#sideGroups++}`;
    const change = async (at: string, request) =>
      (await this.#api(at)).group({ name: group, ...request });
    await change(name, { change: 'create' });
    await change(name, { change: 'invite', peer: await this.#nameAt(name, other) });
    await this.#pass(QUIET_MS);
    await change(other, { change: 'join' }).catch((error) => {
      if (error.code !== 'MESH_ERR_PEER_GROUP') throw error;
    });
  }

  /** Removes a contact, unless that is done already. */
  async unfriend(name: string, other: string): Promise<boolean> {
    const api = await this.#api(name);
    if (!(await api.peers()).some((peer) => peer.name === other)) return false;
    this.#contactIds.set(`${name} ${other}`, (await api.removePeer(other)).peerId);
    return true;
  }

  async setRule(name: string, other: string, rule: 'blocked' | 'muted' | null): Promise<void> {
    await (await this.#api(name)).setRule({ who: await this.#nameAt(name, other), rule });
  }

  async upgrade(name: string): Promise<void> {
    const wasOnline = this.online.has(name);
    await this.stop(name);
    await this.#peers[name].close();
    this.releases[name] = 'current';
    const peer = await this.#create(name);
    const { openOwnKeys } = await this.#code.get('current');
    peer.own = await openOwnKeys(this.#home(name), MESH);
    await peer.openStore();
    await this.backUp(name);
    if (wasOnline) await this.start(name);
  }

  async backUp(name: string): Promise<void> {
    await this.#idle();
    await this.#peers[name].backUp?.(false);
    this.#backedUpIds[name] = new Map(this.#contactIds);
    // 0.6.0 also keeps its groups in files.
    copy(peerPaths(this.#home(name)).groups, `${this.#home(name)}.backup`);
  }

  async restore(name: string): Promise<void> {
    // The rows after a restore follow from the time, so two restores need different times.
    if (this.#restoredAtMs.get(name) === this.#clock.now()) await this.#pass(1);
    this.#restoredAtMs.set(name, this.#clock.now());
    await this.#peers[name].restore(true);
    for (const other of NAMES)
      this.#contactIds.set(`${name} ${other}`, this.#backedUpIds[name].get(`${name} ${other}`));
    copy(`${this.#home(name)}.backup`, peerPaths(this.#home(name)).groups);
    await this.#noteLists();
  }

  /** The sorted names on a peer's list, or undefined if it takes itself for no member. */
  members(name: string): string[] | undefined {
    const others = this.#lists.get(name)?.map((key) => this.#names.get(key));
    return others && [...new Set([name, ...others])].toSorted();
  }

  /** Whether the peer's list of groups says why it is no member. */
  async isTold(name: string): Promise<boolean> {
    const { groups } = await (await this.#api(name)).info();
    return groups.some((group) => group.name === GROUP && group.error !== null);
  }

  async shown(name: string): Promise<string[]> {
    const messages = await (await this.#api(name)).messages({ kind: 'group', limit: 1000 });
    return messages.map(({ text }) => text);
  }

  hasKeyOf(name: string, text: string): boolean {
    const groups = [{ name: GROUP, keys: [...this.#keys[name].values()] }];
    return (
      decodeText(this.#envelopes.get(text), {}, { own: this.#peers[name].own, groups }).text !==
      null
    );
  }

  /** Returns false if the command was refused. */
  async run(verb: string, name: string, argument?: string, to?: string): Promise<boolean> {
    const peer = this.#peers[name];
    const api = await this.#api(name);
    try {
      if (verb === 'rekey') await Object.assign(peer, { api }).rotateKey();
      else if (['say', 'reply', 'whisper'].includes(verb)) {
        const messages = verb === 'reply' ? await api.messages({ kind: 'group', limit: 1000 }) : [];
        const old = messages.find(({ group }) => group === GROUP);
        if (verb === 'reply' && old === undefined) return false;
        const { id } = await (old
          ? api.reply({ id: old.id, text: argument })
          : api.send({
              group: GROUP,
              text: argument,
              ...(to && { to: await this.#nameAt(name, to) }),
            }));
        this.#envelopes.set(argument, (await peer.store.findMessages(id, 1))[0].envelope);
      } else {
        const change = verb === 'exclude' ? 'rotate' : verb;
        await api.group({
          name: GROUP,
          change,
          ...(argument && { peer: await this.#nameAt(name, argument) }),
        });
      }
    } catch (error) {
      await this.#noteLists();
      if (error === KILLED) return true;
      if (verb !== 'join' || error.code !== 'MESH_ERR_PEER_GROUP')
        this.faults.push(['error', `${name} ${verb}: ${error.stack}`]);
      return false;
    }
    await this.#idle();
    await this.#noteKeys();
    return true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.online.clear();
    await this.#idle();
    for (const name of NAMES) await this.#peers[name]?.close();
    rmSync(this.#shared.folder, { recursive: true, force: true });
  }

  /** A user adds a removed contact again once its peer has forgotten the key. */
  async #nameAt(name: string, other: string): Promise<string> {
    const id = this.#contactIds.get(`${name} ${other}`);
    if (id) await findAuthor(this.#peers[name].store, id).catch(() => this.rename(name, other));
    return this.#contactIds.get(`${name} ${other}`) ?? other;
  }

  #home(name: string): string {
    return join(this.#shared.folder, name);
  }

  async #create(name: string) {
    const { OutagePeer } = await this.#code.get(this.releases[name]);
    return (this.#peers[name] = Object.assign(new OutagePeer(this.#shared, name), {
      isRestorable: true,
    }));
  }

  /** A stopped peer runs a command on its own files, as the command line does. */
  async #api(name: string) {
    const { isUp, api, store, own } = Object.assign(this.#peers[name], { commitsLeft: Infinity });
    const { createPeerApi } = await this.#code.get(this.releases[name]);
    const home = this.#home(name);
    const clock = new PartyClock(this.#clock, this.#peers[name].wallSkewMs ?? 0);
    return isUp ? api : createPeerApi({ store, own, clock, home, paths: peerPaths(home) });
  }

  #revive(name: string): void {
    if (this.#peers[name].isUp) return;
    // Its leases end at once, which saves a minute of polling.
    this.#relay.crash();
    this.#relay.isUp = true;
    this.#peers[name].start();
    void this.#peers[name].store.mark('restored').then((restoredAtMs: number) => {
      if (restoredAtMs > 0) this.#busyUntilMs = this.#clock.now() + RESTORE_WAIT_MS;
    });
  }

  async #idle(): Promise<void> {
    for (let quiet = 0; quiet < 2; await settle(1)) {
      const isBusy = this.#shared.calls > 0 || isWritingFiles();
      if (!isBusy) for (const name of this.online) this.#revive(name);
      quiet = isBusy ? 0 : quiet + 1;
    }
    await this.#noteLists();
  }

  async #pass(ms: number, takenMax = Infinity): Promise<void> {
    const endMs = this.#clock.monotonicNow() + ms;
    this.#clock.setTimeout(() => undefined, ms);
    await this.#idle();
    while (this.#clock.monotonicNow() < endMs && this.#relay.taken <= takenMax) {
      await this.#clock.step(0);
      await this.#idle();
    }
    await this.#noteKeys();
  }

  /** Reads the store, because a call of the API would apply the texts that have arrived. */
  async #noteLists(): Promise<void> {
    for (const [name, { own, store }] of Object.entries(this.#peers)) {
      const logs = await store.groupLogs();
      const log = logs.find((one) => one.name === GROUP && one.status === 'joined');
      const isMember = log && ownKeyIn(own, stateOf(log)) !== undefined;
      this.#lists.set(name, isMember ? [...stateOf(log).members.keys()] : undefined);
    }
  }

  async #noteKeys(): Promise<void> {
    for (const name of NAMES) {
      const { own, store } = this.#peers[name];
      this.#names.set(own.publicKey, name);
      for (const key of (await store.groupLogs()).flatMap((log) => log.secrets))
        this.#keys[name].set(key, Buffer.from(key, 'hex'));
    }
  }
}

function copy(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true });
  if (existsSync(from)) cpSync(from, to, { recursive: true });
}
