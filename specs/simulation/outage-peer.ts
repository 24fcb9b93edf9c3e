/** A peer of the world with long outages: the real tree, API, groups and SQLite store, on a virtual clock. */
import { createPrivateKey } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { GossipCounters } from '../../actors/gossip/counters.ts';
import { PeerClock } from '../../actors/gossip/peer-clock.ts';
import type { RelayClient } from '../../actors/gossip/ports/relay-client.ts';
import type { Random } from '../../machines/kernel/random.ts';
import { createEnvelopeVerifier } from '../../runtime/gossip/envelope-crypto.ts';
import { gossipTree } from '../../runtime/gossip/gossip-tree.ts';
import { importGroupFiles } from '../../runtime/gossip/groups/import-files.ts';
import { followGroups, groupProtocol } from '../../runtime/gossip/groups/protocol.ts';
import type { MessageView } from '../../runtime/gossip/message-view.ts';
import { metaCodec } from '../../runtime/gossip/meta-codec.ts';
import { catchUpAfterRestore } from '../../runtime/gossip/peer/after-restore.ts';
import { gapProtocol } from '../../runtime/gossip/peer/gaps.ts';
import { createPeerApi, groupPartsOf } from '../../runtime/gossip/peer/peer-api.ts';
import type { PeerApi } from '../../runtime/gossip/peer/peer-control.ts';
import { openOwnKeys, peerPaths } from '../../runtime/gossip/peer/peer-home.ts';
import { openInboxes } from '../../runtime/gossip/peer/relays.ts';
import { renew } from '../../runtime/gossip/peer/renewal.ts';
import { tailOf } from '../../runtime/gossip/peer/rows.ts';
import type { OwnKeys } from '../../runtime/gossip/signer.ts';
import { openPeerStore } from '../../runtime/gossip/store/peer-store.sqlite.ts';
import { createTree } from '../../supervisor/index.ts';
import { settle, type VirtualClock } from '../support/virtual-clock.ts';
import { PartyClock } from './party-clock.ts';
import type { SimNetwork } from './sim-network.ts';
import { MESH, verifySignatures } from './sim-peer.ts';

export interface OutageParts {
  readonly clock: VirtualClock;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly folder: string;
  readonly violate: (what: string) => void;
  /** Store calls in progress. Virtual time stands still until there are none. */
  calls: number;
}

const never = () => new Promise<never>(() => undefined);

/** Key files are real, and so are the group files of 0.6.0. */
export const isWritingFiles = (): boolean =>
  process.getActiveResourcesInfo().some((name) => /^(?:FSReq|CloseReq)/.test(name));

const PKCS8_PREFIX = '302e020100300506032b657004220420';

export class OutagePeer {
  readonly name: string;
  /** What the peer's program has read with `tail`, over all its restarts. */
  readonly read: MessageView[] = [];
  /** The same for a `tail` that is limited to contacts. */
  readonly readOfContacts: MessageView[] = [];
  own!: OwnKeys;
  api!: PeerApi;
  rotations = 0;
  /** How far the clock of its computer is off, from the next start. */
  wallSkewMs = 0;
  /** Set it before `open`. Only such a peer has its store on disk, which is slower. */
  isRestorable = false;
  /** The peer is killed right after this many further commits. */
  commitsLeft = Infinity;
  /** Whether the peer has committed anything since the rules last looked at its deliveries. */
  hasCommitted = false;
  readonly #world: OutageParts;
  readonly #home: string;
  #store!: Awaited<ReturnType<typeof openPeerStore>>;
  #backup = new Map<string, Buffer>();
  #restoredAtMs = 0;
  #party: PartyClock | undefined;
  #stopListening: (() => void)[] = [];

  constructor(world: OutageParts, name: string) {
    this.#world = world;
    this.name = name;
    this.#home = join(world.folder, name);
  }

  get isUp(): boolean {
    return this.#party?.isDead === false;
  }

  async open(): Promise<void> {
    mkdirSync(peerPaths(this.#home).folder, { recursive: true, mode: 0o700 });
    this.#writeKey(peerPaths(this.#home).key);
    this.own = await openOwnKeys(this.#home, MESH);
    await this.openStore();
  }

  /** For the rules, which also look at a peer that is down. */
  get store() {
    return this.#store;
  }

  /** Copies the store after a clean stop, or as it is while the peer runs. */
  async backUp(isClean: boolean): Promise<void> {
    if (isClean) await this.close();
    const files = this.#storeFiles().filter((path) => existsSync(path));
    this.#backup = new Map(files.map((path) => [path, readFileSync(path)]));
    if (isClean) await this.openStore();
  }

  /** Restores only the store, which is the hardest restore to detect. The program keeps its rows. */
  async restore(isClean: boolean): Promise<void> {
    this.kill();
    if (isClean) await this.#store.close();
    else await this.#crashStore();
    for (const path of this.#storeFiles()) rmSync(path, { force: true });
    for (const [path, bytes] of this.#backup) writeFileSync(path, bytes, { mode: 0o600 });
    // The rows after a restore follow from the time, which always passes between two real restores.
    const nowMs = this.#world.clock.now();
    this.#restoredAtMs = Math.max(nowMs, this.#restoredAtMs + 1);
    await this.openStore(this.#restoredAtMs - nowMs);
  }

  /** Closes the store while its folder is out of reach, so that the stamp file stays as a crash leaves it. */
  async #crashStore(): Promise<void> {
    const { folder } = peerPaths(this.#home);
    renameSync(folder, `${folder}.away`);
    await this.#store.close();
    renameSync(`${folder}.away`, folder);
  }

  #storeFiles(): string[] {
    return ['', '-wal'].map((suffix) => peerPaths(this.#home).store + suffix);
  }

  async openStore(aheadMs = 0): Promise<void> {
    const { random } = this.#world;
    const clock = aheadMs > 0 ? new PartyClock(this.#world.clock, aheadMs) : this.#world.clock;
    const time = { boot: () => null, isTimeKnown: () => true };
    const path = this.isRestorable ? peerPaths(this.#home).store : ':memory:';
    this.#store = await openPeerStore({ path, clock, random, ...time });
    const [store, own, home] = [this.#store, this.own, this.#home];
    await importGroupFiles(groupPartsOf({ store, own, clock, home, paths: peerPaths(home) }));
  }

  close(): Promise<void> {
    this.kill();
    return this.#store.close();
  }

  rotateKey(): Promise<unknown> {
    this.rotations++;
    this.#writeKey(peerPaths(this.#home).nextKey);
    return this.api.rotateKey();
  }

  /** As `kill -9`: only what was committed stays. */
  kill(): void {
    this.#party?.kill();
    this.commitsLeft = Infinity;
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  start(): void {
    if (this.isUp) return;
    const { random, violate } = this.#world;
    const party = (this.#party = new PartyClock(this.#world.clock, this.wallSkewMs));
    const clock = new PeerClock(party);
    const [store, own, home] = [this.#mortalStore(party), this.own, this.#home];
    const parts = groupPartsOf({ store, own, clock, home, paths: peerPaths(home) });
    const relay = this.#client(party, clock);
    const warn = (what: string, error: unknown) =>
      violate(`${this.name} ${what}: ${String(error)}`);
    const tree = createTree(
      gossipTree({
        ...parts,
        random,
        relay,
        inboxes: [relay],
        signer: own,
        verifier: createEnvelopeVerifier({ meshId: MESH, pool: { verifySignatures } }),
        meta: metaCodec,
        reconciler: null,
        root: 'gossip',
        counters: new GossipCounters(),
        groups: groupProtocol(parts),
        renew: (nowMs) => renew(parts, nowMs),
        gaps: gapProtocol(parts),
        warn,
        tree: new Proxy({}, { get: (_, name) => tree[name].bind(tree) }),
      }),
      { clock: party, random },
    );
    tree.onReport((report) => {
      if (report.type === 'crash') warn('crashed', JSON.stringify(report).slice(0, 400));
    });
    this.api = createPeerApi(parts);
    void tree
      .start()
      .then(() => catchUpAfterRestore(parts, { clock, tree, root: 'gossip', inboxes: [relay] }));
    const ignore = async (): Promise<void> => undefined;
    followGroups(parts, ignore, (error) => warn('failed to update a group', error));
    const follow = async (read: MessageView[], isContact: boolean): Promise<void> => {
      for await (const message of tailOf(parts, { after: read.at(-1)?.row ?? 0, isContact }))
        read.push(message);
    };
    for (const isContact of [false, true])
      follow(isContact ? this.readOfContacts : this.read, isContact).catch((error: unknown) =>
        warn('failed to read', error),
      );
  }

  #writeKey(path: string): void {
    const der = Buffer.from(PKCS8_PREFIX + this.#world.random.hex(32), 'hex');
    const key = createPrivateKey({ key: der, format: 'der', type: 'pkcs8' });
    writeFileSync(path, key.export({ format: 'pem', type: 'pkcs8' }), { mode: 0o600 });
  }

  /** A killed process gets no answers and no notifications. */
  #mortalStore(party: PartyClock) {
    const world = this.#world;
    return new Proxy(this.#store, {
      get: (store, name: string) =>
        name.startsWith('on')
          ? (listener: unknown) => {
              const stop = party.isDead ? () => undefined : store[name](listener);
              this.#stopListening.push(stop);
              return stop;
            }
          : async (...args: unknown[]) => {
              if (party.isDead) return never();
              world.calls++;
              let result: unknown;
              try {
                // Otherwise the speed of the disk would decide the order of commits.
                while (isWritingFiles()) await settle(1);
                result = await store[name](...args);
              } finally {
                world.calls--;
              }
              this.hasCommitted ||= COMMITS.has(name);
              if (COMMITS.has(name) && !party.isDead && --this.commitsLeft <= 0) this.kill();
              return party.isDead ? never() : result;
            },
    });
  }

  /** Posts with the key that signed, and reads the inboxes of all keys. */
  #client(party: PartyClock, clock: PeerClock): RelayClient {
    const client = openInboxes(
      () => this.own.keys,
      ({ id, publicKey }) =>
        this.#world.network.clientOf(
          { id, publicKey: Buffer.from(publicKey).toString('hex') },
          party,
          clock,
        ),
    );
    return {
      ...client,
      onWake: (listener) => {
        const stop = client.onWake(listener);
        this.#stopListening.push(stop);
        return stop;
      },
    };
  }
}

const COMMITS = new Set([
  'publish',
  'settle',
  'settleOutgoing',
  'addOutgoing',
  'markArrived',
  'applyFill',
  'releaseHeld',
  'placeKeyChange',
  'commitGroup',
]);
