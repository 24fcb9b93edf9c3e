/**
 * Runs a complete peer in this process: its key, store, relay clients, verification workers and
 * actors.
 */
import { existsSync } from 'node:fs';
import { GossipCounters } from '../../../actors/gossip/counters.ts';
import { GOSSIP_ID, SYNC_ID, inboxId } from '../../../actors/gossip/paths.ts';
import { PeerClock } from '../../../actors/gossip/peer-clock.ts';
import type { PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import type { GossipPorts } from '../../../actors/gossip/ports/services.ts';
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type { Logger, Tree } from '../../../supervisor/index.ts';
import { systemClock } from '../../system/clock.system.ts';
import { systemRandom } from '../../system/random.system.ts';
import { serveSocket, type SocketServer } from '../../system/socket/socket-server.ts';
import { createEnvelopeVerifier } from '../envelope-crypto.ts';
import { peerError } from '../errors.ts';
import { gossipTree } from '../gossip-tree.ts';
import { importGroupFiles } from '../groups/import-files.ts';
import { followGroups, groupProtocol } from '../groups/protocol.ts';
import { metaCodec } from '../meta-codec.ts';
import { createReconciler } from '../reconcile/reconciler.ts';
import { openPeerStore } from '../store/peer-store.sqlite.ts';
import { SyncFlows } from '../sync-flow.ts';
import { catchUpAfterRestore } from './after-restore.ts';
import { withCheckedArguments } from './arguments.ts';
import { PEER_API } from './control-socket.ts';
import { refuseOlderMesh } from './older-mesh.ts';
import { gapProtocol } from './gaps.ts';
import { acceptedBy, isAcceptance } from './invitations.ts';
import { createPeerApi, groupPartsOf } from './peer-api.ts';
import type { CreateFeed, PeerControl, RunningPeer } from './peer-control.ts';
import { ensurePeerFolder, openOwnKeys } from './peer-home.ts';
import { hostIn, ownHost, type PeerHost, type HostTree } from './peer-host.ts';
import { openRelays, postToFirst } from './relays.ts';
import { renew } from './renewal.ts';
import { tailOf, decodeText, type RowParts } from './rows.ts';
import { SessionNotes, syncRound } from './sync-round.ts';

export interface PeerOptions {
  /** The state directory, created if missing. The peer uses its `peer` subdirectory. */
  readonly home: string;
  /**
   * One or more relay URLs (`http://HOST:PORT`). The peer posts to the first reachable relay and
   * reads from all of them. Give all peers the same relays.
   */
  readonly relay: string | readonly string[];
  /** The mesh that the peer's messages belong to. Default: `mesh`. */
  readonly meshId?: string;
  /**
   * Whether to find missing messages by set reconciliation if the other peer supports it, instead
   * of paging through IDs. Default: `true`.
   */
  readonly reconciles?: boolean;
  /**
   * Creates the web feed. Without it, `feed` rejects. The package's `startPeer` supplies one by
   * default.
   */
  readonly createFeed?: CreateFeed;
  /** An existing supervision tree and worker pool to run in. Default: the peer creates its own. */
  readonly host?: HostTree;
  /** Receives log lines. Default: they are discarded. */
  readonly logger?: Logger;
  readonly clock?: Clock;
  readonly random?: Random;
}

/** A gossip peer running in this process. */
export interface Peer extends RunningPeer, AsyncDisposable {
  /** The supervision tree that contains the peer's actors. */
  readonly tree: Tree;
  /** Durable deduplication for actions that must happen only once. */
  readonly store: Pick<PeerStore, 'markSeen'>;
  /**
   * Resolves with the exit reason when the peer's actors have stopped or given up. Never rejects.
   */
  readonly ended: Promise<unknown>;
  /** Stops the peer gracefully. Open sessions resume at the next start. Idempotent. */
  stop(): Promise<void>;
}

const MESH_ID_DEFAULT = 'mesh';

/**
 * Starts a peer, which fetches missed messages from its contacts, answers their sync requests, and
 * sends the messages in its outbox. Resolves when its actors are up and its control socket is
 * listening, even if the relay is unreachable. Rejects with MESH_ERR_PEER_RELAY,
 * MESH_ERR_PEER_HOME, MESH_ERR_SUPERVISOR_START_FAILED, or an error from the key or the store
 * (MESH_ERR_DATABASE_LOCKED if the peer is already running, MESH_ERR_DATABASE_CORRUPT if its
 * database is damaged).
 *
 * @example
 * const peer = await startPeer({ home: '.mesh', relay: 'http://127.0.0.1:7000' });
 * await peer.post({ text: 'hello, everybody' });
 * for await (const message of peer.tail(0)) console.log(message.text);
 */
export async function startPeer(options: PeerOptions): Promise<Peer> {
  const { home, clock: wallClock = systemClock, random = systemRandom } = options;
  if (typeof home !== 'string') throw peerError('MESH_ERR_PEER_HOME', '`home` must be a path.');
  const clock = new PeerClock(wallClock);
  const paths = ensurePeerFolder(home);
  await refuseOlderMesh(home);
  const own = await openOwnKeys(home, options.meshId ?? MESH_ID_DEFAULT);
  const urls = [options.relay].flat().map(String);
  const warn = (what: string, error: unknown): void =>
    options.logger?.({ level: 'warn', message: `${what}: ${String(error)}`, details: error });
  let opened: PeerStore | undefined;
  // A relay can restart and lose its data between two polls without any request failing, so resend
  // on reconnect.
  const onReopened = (): void =>
    void opened?.resend().catch((error: unknown) => warn('resending messages', error));
  const relays = openRelays({
    urls,
    keys: () => own.keys,
    clock,
    wallClock,
    random,
    onReopened,
    onRefusal: (url, { code, message, hint }) =>
      options.logger?.({
        level: 'warn',
        message: `The relay ${url} refuses this peer (${code}): ${message} ${hint}`,
      }),
  });
  let started: PeerHost | undefined;
  try {
    const isTimeKnown = (): boolean => clock.provenNow() !== null;
    const store = (opened = await openPeerStore({ path: paths.store, clock, isTimeKnown }));
    const parts = { paths, store, own, relays, clock };
    const groupParts = groupPartsOf({ paths, store, own, clock, home });
    await importGroupFiles(groupParts);
    const { host } = options;
    const counters = new GossipCounters();
    const peerHost = host === undefined ? ownHost(paths, options) : hostIn(host);
    const root = `${peerHost.path}/${GOSSIP_ID}`;
    const notes = new SessionNotes(peerHost.supervision, root);
    const flows = new SyncFlows(peerHost.supervision, root, own);
    const { report } = flows;
    const ports: GossipPorts = {
      clock,
      random,
      store: flows.listenTo(notes.listenTo(store)),
      relay: { post: postToFirst(relays.watches) },
      inboxes: relays.watches.map(({ client }) => client),
      signer: own,
      verifier: createEnvelopeVerifier({ meshId: own.meshId, pool: peerHost.pool }),
      meta: metaCodec,
      reconciler: options.reconciles === false ? null : createReconciler(parts),
      tree: peerHost.supervision,
      root,
      counters,
      groups: groupProtocol(groupParts),
      renew: (nowMs) => renew(groupParts, nowMs).catch((error) => warn('repeating keys', error)),
      gaps: gapProtocol(parts),
      report,
      warn,
    };
    const tree = await peerHost.start(gossipTree(ports));
    started = peerHost;

    const api = createPeerApi({
      ...parts,
      home,
      pid: process.pid,
      stateOf: (peerId) => notes.now(peerId)?.state ?? 'idle',
      relays: () => relays.watches.map((relay) => relay.row()),
      tallies: () => {
        const { tallies, refusals } = counters.counts();
        const counted = Object.entries(refusals).filter(([, count]) => count > 0);
        return { tallies: { ...tallies }, refusals: Object.fromEntries(counted) };
      },
    });
    const triggerSync = <Row>(row: Row): Row => {
      tree.send(`${root}/${SYNC_ID}`, { type: 'peers.changed' });
      return row;
    };
    const round = { ...parts, tree, root, notes, counters, report };
    const control: PeerControl = {
      ...api,
      addPeer: async (peer) => triggerSync(await api.addPeer(peer)),
      replacePeer: async (peer) => triggerSync(await api.replacePeer(peer)),
      rotateKey: async () => {
        const rotated = await api.rotateKey();
        // The next poll subscribes to the wake-ups of the new key's inbox.
        for (const index of relays.watches.keys())
          tree.send(`${root}/${inboxId(index)}`, { type: 'relay.woke' });
        return rotated;
      },
      tail: (after, signal) => tailOf(parts, after, signal),
      sync: (request, signal) => syncRound(round, request, signal),
      syncNow: (request, signal) => syncRound(round, { ...request, isNow: true }, signal),
    };
    if (existsSync(paths.nextKey)) await control.rotateKey();
    const feed = options.createFeed?.(control, paths.pages);
    const unfollow = followGroups(
      groupParts,
      (envelope) => addGuest(parts, control, envelope),
      (error) => warn('processing a group update or an accepted invitation', error),
    );

    const running: RunningPeer = {
      ...control,
      feed: async (request) => {
        if (feed === undefined) throw new Error('This peer was started without a web feed.');
        return feed.invite(request);
      },
    };
    const socket = await servePeer(running, paths.socket, (error) =>
      warn('the control socket', error),
    );
    void feed?.resume().catch((error: unknown) => warn('reopening the web feed', error));
    let ending: Promise<void> | undefined;
    const stopped = new AbortController();
    void peerHost.ended.then(() => stopped.abort());
    const caughtUp = catchUpAfterRestore(groupParts, ports, stopped.signal).catch(
      (error: unknown) => warn('catching up after a restore', error),
    );
    const tail: PeerControl['tail'] = (after, signal) =>
      tailOf(parts, after, AbortSignal.any([stopped.signal, signal ?? stopped.signal]));
    const checked = withCheckedArguments({ ...running, tail });
    const end = async (): Promise<void> => {
      stopped.abort();
      await socket.close();
      await feed?.close();
      await caughtUp;
      await peerHost.stop();
      relays.close();
      await unfollow();
      await store.close();
    };
    const stop = (): Promise<void> => (ending ??= end());
    return { ...checked, tree, store, ended: peerHost.ended, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await started?.stop();
    await opened?.close();
    relays.close();
    throw error;
  }
}

/**
 * If the message accepts an open invitation, adds its sender as a contact and confirms that to the
 * sender.
 */
async function addGuest(
  { store, own, paths }: RowParts,
  api: PeerControl,
  envelope: Envelope,
): Promise<void> {
  const { sender_id: sender, message_id: id } = envelope.header;
  if (!existsSync(paths.invited) || own.isOwn(sender)) return;
  const keys = await store.keysOf([sender]);
  const { text } = decodeText(envelope, keys, { own, groups: [] });
  const accepted = acceptedBy(paths, text);
  if (accepted === undefined) {
    // A guest who joins again waits for a confirmation too.
    if (isAcceptance(text) && (await store.peers()).some(({ peerId }) => peerId === sender))
      await api.send({ to: sender, text: 'You are already a contact.', replyTo: id });
    return;
  }
  const { guest } = accepted;
  const isTaken = (await store.peers()).some(
    ({ name, peerId }) => name === guest && peerId !== sender,
  );
  const name = isTaken ? `${guest.slice(0, 54)}-${sender.slice(0, 8)}` : guest;
  await api.addPeer({ publicKey: keys[sender] ?? '', name });
  await store.addGuests([sender]);
  await api.send({
    to: sender,
    text: `You are now a contact, under the name ${name}.`,
    replyTo: id,
  });
  // Close the invitation last, so that the message is processed again after a crash.
  accepted.close();
}

/**
 * Serves a running peer on its control socket. This process holds the peer's lock, so an existing
 * socket is stale. Rejects with MESH_ERR_PEER_HOME if the socket cannot be created.
 */
async function servePeer(
  peer: RunningPeer,
  socket: string,
  onDefect: (error: unknown) => void = () => undefined,
): Promise<SocketServer> {
  try {
    return await serveSocket(peer, socket, { ...PEER_API, onDefect });
  } catch (cause) {
    throw peerError(
      'MESH_ERR_PEER_HOME',
      `Could not create the socket ${socket}: ${String(cause)}.`,
      {
        cause,
      },
    );
  }
}
