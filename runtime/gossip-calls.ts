/**
 * The exported functions for gossip peers. Each loads its implementation on first use. A function that takes a `signal`
 * rejects with MESH_ERR_CALL_ABORTED if the signal stops it.
 */
import type { HomeOptions } from './deploy/deploy-context.ts';
import type {
  InvitedPeer,
  InvitePeerOptions,
  JoinPeerOptions,
  SyncPeerOptions,
} from './deploy/peers.ts';
import type { PeerView } from './gossip/message-view.ts';
import type { RunningPeer, SyncStep } from './gossip/peer/peer-control.ts';
import { forScript, withScriptHints } from './script-hints.ts';
import { fromScript, withCheckedMethods } from './script-options.ts';

export type {
  InvitedPeer,
  InvitePeerOptions,
  JoinPeerOptions,
  SyncPeerOptions,
} from './deploy/peers.ts';

/**
 * Connects to the peer that runs in the state directory `home`, such as that of `mesh peer start` or `mesh up`.
 * Each call opens its own connection, so there is nothing to close.
 *
 * Rejects with MESH_ERR_PEER_NOT_RUNNING.
 */
export const connectPeer = async (options: HomeOptions): Promise<RunningPeer> =>
  (await import('./deploy/peers.ts'))
    .connectPeer(fromScript('connectPeer', options))
    .then((peer) => withCheckedMethods('peer', withScriptHints(peer)), forScript);

/**
 * Creates an invitation to become a contact of `peer`, like `mesh peer invite`. Send it to the guest privately.
 *
 * Rejects with MESH_ERR_CLI_USAGE if the name is invalid, or if it belongs to a contact and `reuse` is not set.
 *
 * @example
 * const { invitation } = await invitePeer(alice, { name: 'bob' });
 * await joinPeer(bob, { invitation, name: 'alice' });
 */
export const invitePeer = async (
  peer: RunningPeer,
  options: InvitePeerOptions,
): Promise<InvitedPeer> =>
  (await import('./deploy/peers.ts'))
    .invitePeer(peer, fromScript('invitePeer', options))
    .catch(forScript);

/**
 * Accepts an invitation, like `mesh peer join`. Resolves to the new contact once the inviting peer has confirmed.
 *
 * Rejects with MESH_ERR_PEER_INVITATION if the invitation is invalid, expired, used, or for another mesh or relay,
 * and if no confirmation arrives in time.
 */
export const joinPeer = async (peer: RunningPeer, options: JoinPeerOptions): Promise<PeerView> =>
  (await import('./deploy/peers.ts'))
    .joinPeer(peer, fromScript('joinPeer', options))
    .catch(forScript);

/**
 * Fetches missed public messages from the contacts with the four-step handshake, and resolves to the last step of
 * the round. Check each contact's `outcome`: it is `done` after a successful sync, `interval` if the rate
 * limit applied, and `timedOut` if the contact is offline, which takes 20 seconds without progress to decide.
 *
 * Rejects with MESH_ERR_PEER_UNKNOWN, and with MESH_ERR_PEER_SYNC after the timeout or if no relay responds.
 *
 * @example
 * const { received, peers } = await syncPeer(bob, { peer: 'alice' });
 */
export const syncPeer = async (peer: RunningPeer, options?: SyncPeerOptions): Promise<SyncStep> =>
  (await import('./deploy/peers.ts'))
    .syncPeer(peer, fromScript('syncPeer', options))
    .catch(forScript);
