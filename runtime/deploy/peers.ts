/** Invitations and sync rounds of gossip peers, for the CLI and for scripts. Documented in `runtime/gossip-calls.ts`. */
import { hostname } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { peerIdOf } from '../gossip/envelope-crypto.ts';
import { peerError, refusedSync } from '../gossip/errors.ts';
import type { PeerView } from '../gossip/message-view.ts';
import { PEER_NAME, needRunningPeer } from '../gossip/peer/control-socket.ts';
import {
  acceptanceText,
  invite,
  saveRelay,
  readSavedRelay,
  newInvitation,
  readInvitation,
  type PeerInvitation,
} from '../gossip/peer/invitations.ts';
import type { PeerApi, PeerControl, RunningPeer, SyncStep } from '../gossip/peer/peer-control.ts';
import { ensurePeerFolder } from '../gossip/peer/peer-home.ts';
import { note, type HomeOptions, type ProgressOptions } from './deploy-context.ts';
import { deployError } from './errors.ts';
import { deadlineOf, scriptCall } from './script-call.ts';

const JOIN_TIMEOUT_MS = 30_000;
const SYNC_TIMEOUT_MS = 600_000;
/** Online peers respond within seconds. After this long without progress, the others count as offline. */
const SYNC_IDLE_MS = 20_000;
const POLL_MS = 100;

export const connectPeer = (options: HomeOptions): Promise<RunningPeer> =>
  scriptCall('connectPeer', options, ['home'], () => needRunningPeer(options.home));

/** Throws MESH_ERR_CLI_USAGE if `name` is not a valid contact name. */
export function checkedName(name: string): string {
  if (PEER_NAME.test(name)) return name.normalize('NFC');
  throw deployError('MESH_ERR_CLI_USAGE', `"${name}" is not a valid peer name.`);
}

/** Returns the name for a new contact. Rejects with MESH_ERR_CLI_USAGE if it is invalid or taken. */
export async function unusedName(peer: PeerApi, given: string): Promise<string> {
  const guest = checkedName(given);
  if ((await peer.peers()).every(({ name }) => name !== guest)) return guest;
  throw deployError('MESH_ERR_CLI_USAGE', `A peer named ${guest} already exists.`, {
    hint: 'Choose another name, or remove the existing peer first: mesh peer rm NAME',
  });
}

export interface InvitePeerOptions {
  /** The contact name that the guest gets. */
  readonly name: string;
  /** The relay URLs as the guest reaches them. Default: the relays of the inviting peer. */
  readonly relays?: readonly string[] | undefined;
  /**
   * Accepts the name of an existing contact, so that a script can run again. The invitation then adds no contact: it only
   * lets a peer that is already a contact join again. Default: false.
   */
  readonly reuse?: boolean | undefined;
}

export interface InvitedPeer {
  readonly name: string;
  /** One line of text for the guest. It is a secret, works once, and expires after seven days. */
  readonly invitation: string;
  readonly relays: readonly string[];
}

export const invitePeer = (peer: PeerApi, options: InvitePeerOptions): Promise<InvitedPeer> =>
  scriptCall('invitePeer', options, ['name'], async () => {
    const name = checkedName(options.name);
    const isKnown = options.reuse === true && (await peer.peers()).some((one) => one.name === name);
    if (!isKnown) await unusedName(peer, name);
    const { publicKey: key, meshId, home, ...info } = await peer.info();
    const { relays = info.relays.map(({ url }) => url) } = options;
    if (relays.length === 0)
      throw peerError('MESH_ERR_PEER_RELAY', `Cannot invite ${name}: no relay is specified.`);
    const from = { key, name: hostname().slice(0, 63), meshId, relays: [...relays] };
    const invitation = isKnown
      ? newInvitation(from).line
      : await invite(ensurePeerFolder(home), name, from);
    return { name, invitation, relays };
  });

export interface JoinPeerOptions extends ProgressOptions {
  /** The line that `invitePeer` or `mesh peer invite` created. */
  readonly invitation: string;
  /** The contact name that the inviting peer gets. Default: its host name. */
  readonly name?: string | undefined;
  /** How long to wait for the inviting peer's confirmation. Default: 30 s. */
  readonly timeoutMs?: number | undefined;
}

export const joinPeer = (peer: PeerControl, options: JoinPeerOptions): Promise<PeerView> =>
  scriptCall('joinPeer', options, ['invitation'], async () => {
    const invitation = readInvitation(options.invitation);
    const deadline = deadlineOf(options.timeoutMs ?? JOIN_TIMEOUT_MS, options.signal);
    const inviter = peerIdOf(Buffer.from(invitation.key, 'hex'));
    const known = (await peer.peers()).find(({ peerId }) => peerId === inviter)?.name;
    const { name = known ?? (PEER_NAME.test(invitation.name) ? invitation.name : 'mesh') } =
      options;
    const { home, meshId, relays } = await peer.info();
    const used = relays.map(({ url }) => url);
    assertSameMeshAndRelay(invitation, meshId, used);
    const contact = await peer.addPeer({ publicKey: invitation.key, name: checkedName(name) });
    const paths = ensurePeerFolder(home);
    if (readSavedRelay(paths) === undefined) await saveRelay(paths, { urls: invitation.relays });
    const { id } = await peer.send({ to: contact.peerId, text: acceptanceText(invitation.token) });
    note(options, `Accepted the invitation. Waiting for ${name} to confirm.`);
    for (; !deadline.aborted; await pause(POLL_MS)) {
      const replies = await peer.messages({ from: contact.peerId, kind: 'direct' });
      if (replies.some(({ replyTo }) => replyTo === id)) return contact;
    }
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      `${name} has not added this peer: ${await failureReason(peer, used)}.`,
    );
  });

/**
 * A peer sends through the first of its relays that responds, so all of its contacts must use the
 * same relays.
 */
export function assertSameMeshAndRelay(
  { relays, meshId }: PeerInvitation,
  ownMeshId: string,
  used: readonly string[] | undefined,
): void {
  if (meshId !== ownMeshId)
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      `The invitation is for a different mesh, "${meshId}".`,
      { hint: 'Set mesh_id in mesh.toml, or MESH_ID, to that name.' },
    );
  if (used?.some((url) => relays.includes(url.replace(/\/$/, ''))) === false)
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      `The invitation uses the relay ${relays.join(', ')}, but this peer uses ${used.join(', ')}.`,
      { hint: 'Join with a separate peer: mesh --home FOLDER peer join LINE' },
    );
}

async function failureReason(peer: PeerApi, relays: readonly string[]): Promise<string> {
  const [sent] = await peer.messages({ from: 'me', kind: 'direct', limit: 1 });
  const [delivery] = sent?.deliveries ?? [];
  if (delivery?.arrivedAt) return 'the invitation has already been used or was revoked';
  const later = 'The join completes automatically during a later `mesh sync`';
  const refusal = (await peer.info()).relays.find((relay) => relay.refusal)?.refusal;
  if (refusal && delivery?.state !== 'sent')
    return `the relay refuses this peer (${refusal.code}). ${refusal.hint} ${later}`;
  return delivery?.state === 'sent'
    ? `its peer is not running. ${later}`
    : `the relay ${relays.join(', ')} is not responding. ${later}`;
}

export interface SyncPeerOptions {
  /** The name or id of the only contact to query. Default: all contacts. */
  readonly peer?: string | undefined;
  /** Also queries contacts that were queried recently, up to twenty times in ten minutes. Default: false. */
  readonly now?: boolean | undefined;
  /** Called synchronously with each step of the round. It must not throw. */
  readonly onProgress?: ((step: SyncStep) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
  /** How long to wait for the round. Default: 10 minutes. */
  readonly timeoutMs?: number | undefined;
}

export const syncPeer = (peer: PeerControl, options: SyncPeerOptions = {}): Promise<SyncStep> =>
  scriptCall('syncPeer', options, [], async () => {
    const { timeoutMs = SYNC_TIMEOUT_MS } = options;
    const deadline = deadlineOf(timeoutMs, options.signal);
    const request = options.peer === undefined ? {} : { peer: options.peer };
    const idle = new AbortController();
    const timer = setTimeout(() => idle.abort(), SYNC_IDLE_MS);
    const signal = AbortSignal.any([deadline, idle.signal]);
    let last: SyncStep | undefined;
    try {
      for await (last of peer[options.now === true ? 'syncNow' : 'sync'](request, signal)) {
        timer.refresh();
        options.onProgress?.(last);
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
    }

    if (last?.isEnded === true) return last;
    if (last?.refusal) throw refusedSync(last.refusal, { ...last });
    if (!deadline.aborted && last?.relay === 'reachable') {
      const peers = last.peers.map((one) => ({ ...one, outcome: one.outcome ?? 'timedOut' }));
      return { ...last, peers };
    }
    const found = deadline.aborted
      ? `The sync round did not end within ${timeoutMs} ms.`
      : 'Cannot sync: the relay is not responding.';
    throw peerError('MESH_ERR_PEER_SYNC', found, {
      details: { ...last },
    });
  });
