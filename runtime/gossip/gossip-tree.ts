/**
 * The supervision tree of one peer's gossip, as data.
 *
 *     gossip                     one_for_one: none of these needs another one to be up
 *     ├─ requesters              one actor for each peer that is being asked
 *     ├─ responders              one actor for each session that asks this peer
 *     ├─ outbox                  posts what waits in the store
 *     ├─ expiry                  forgets what has expired, verifies what waited for a key
 *     ├─ inbox, inbox.1 …        for each relay: leases mail, hands it on, acknowledges
 *     └─ sync                    begins a session with whoever is due
 */
import { createExpiryLogic, expiryChildSpec } from '../../actors/gossip/expiry.actor.ts';
import { createInboxLogic, inboxChildSpec } from '../../actors/gossip/inbox.actor.ts';
import { createOutboxLogic, outboxChildSpec } from '../../actors/gossip/outbox.actor.ts';
import { GOSSIP_ID, REQUESTERS_ID } from '../../actors/gossip/paths.ts';
import type { GossipPorts } from '../../actors/gossip/ports/services.ts';
import { createRequesterLogic } from '../../actors/gossip/requester.actor.ts';
import {
  createResponderKeeper,
  createResponderLogic,
  respondersSpec,
} from '../../actors/gossip/responder.actor.ts';
import { createSyncLogic, syncChildSpec } from '../../actors/gossip/sync.actor.ts';
import { REQUESTERS_MAX } from '../../machines/gossip/session-limits.ts';
import type { SupervisorSpec } from '../../supervisor/index.ts';

/**
 * Restarts within five seconds: eight sessions that meet the same outage of the store, and each tries a few times.
 */
const SESSIONS_INTENSITY = 50;

/** Restarts within five seconds for each loop. Its backoff allows fewer, so an outage of the store never escalates. */
const LOOP_INTENSITY = 8;

/** What stands at `ports.root`. */
export function gossipTree(ports: GossipPorts): SupervisorSpec & { readonly id: typeof GOSSIP_ID } {
  const requester = createRequesterLogic(ports);
  const question = createResponderKeeper(ports);
  return {
    id: GOSSIP_ID,
    type: 'supervisor',
    intensity: LOOP_INTENSITY * (3 + ports.inboxes.length),
    children: [
      {
        id: REQUESTERS_ID,
        type: 'supervisor',
        intensity: SESSIONS_INTENSITY,
        // One that ends may stand there for a turn beside its successor.
        maxChildren: 2 * REQUESTERS_MAX,
      },
      respondersSpec(createResponderLogic(ports)),
      outboxChildSpec(createOutboxLogic(ports)),
      expiryChildSpec(createExpiryLogic(ports)),
      ...ports.inboxes.map((inbox, index) =>
        inboxChildSpec(createInboxLogic(ports, inbox, question), index),
      ),
      syncChildSpec(createSyncLogic(ports, requester)),
    ],
  };
}
