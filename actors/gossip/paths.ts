/** The paths of a peer's gossip actors, relative to their common supervisor. */

/** The ID of that supervisor in `gossipTree`. */
export const GOSSIP_ID = 'gossip';
export const REQUESTERS_ID = 'requesters';
export const RESPONDERS_ID = 'responders';
export const OUTBOX_ID = 'outbox';
export const EXPIRY_ID = 'expiry';
/** The ID of the inbox actor for the relay at `index`. */
export const inboxId = (index: number): string => (index === 0 ? 'inbox' : `inbox.${index}`);
export const SYNC_ID = 'sync';

/** One requester for each peer that is being asked. */
export const requesterPath = (root: string, peer: string): string =>
  `${root}/${REQUESTERS_ID}/${peer}`;

/**
 * Includes the peer, because requesters choose their own session IDs and two may choose the same.
 */
export const responderId = (peer: string, session: string): string => `${peer}.${session}`;
export const responderPath = (root: string, peer: string, session: string): string =>
  `${root}/${RESPONDERS_ID}/${responderId(peer, session)}`;
