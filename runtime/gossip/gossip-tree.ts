/**
 * The supervision tree of one peer's gossip actors.
 *
 *     gossip                     one_for_one, because the children are independent
 *     ├─ requesters              one actor per peer being queried
 *     ├─ responders              one actor per incoming session
 *     ├─ outbox                  posts queued messages
 *     ├─ expiry                  removes expired messages, verifies quarantined ones
 *     ├─ inbox, inbox.1 …        one per relay: leases, handles and acknowledges messages
 *     └─ sync                    starts sessions with peers that are due
 */
import { createExpiryLogic, expiryChildSpec } from '../../actors/gossip/expiry.actor.ts';
import { createInboxLogic, inboxChildSpec } from '../../actors/gossip/inbox.actor.ts';
import { createOutboxLogic, outboxChildSpec } from '../../actors/gossip/outbox.actor.ts';
import { GOSSIP_ID, REQUESTERS_ID } from '../../actors/gossip/paths.ts';
import type { GossipPorts } from '../../actors/gossip/ports/services.ts';
import { createRequesterLogic } from '../../actors/gossip/requester.actor.ts';
import {
  createResponderManager,
  createResponderLogic,
  respondersSpec,
} from '../../actors/gossip/responder.actor.ts';
import { createSyncLogic, syncChildSpec } from '../../actors/gossip/sync.actor.ts';
import { REQUESTERS_MAX } from '../../machines/gossip/session-limits.ts';
import type { SupervisorSpec } from '../../supervisor/index.ts';

/**
 * Restarts allowed in five seconds: enough for eight sessions to retry a few times during one store
 * outage.
 */
const SESSIONS_INTENSITY = 50;

/** Restarts within five seconds for each loop. Its backoff allows fewer, so an outage of the store never escalates. */
const LOOP_INTENSITY = 8;

/** The supervisor spec for `ports.root`. */
export function gossipTree(ports: GossipPorts): SupervisorSpec & { readonly id: typeof GOSSIP_ID } {
  const requester = createRequesterLogic(ports);
  const routeRequest = createResponderManager(ports);
  return {
    id: GOSSIP_ID,
    type: 'supervisor',
    intensity: LOOP_INTENSITY * (3 + ports.inboxes.length),
    children: [
      {
        id: REQUESTERS_ID,
        type: 'supervisor',
        intensity: SESSIONS_INTENSITY,
        // A stopping requester may briefly coexist with its replacement.
        maxChildren: 2 * REQUESTERS_MAX,
      },
      respondersSpec(createResponderLogic(ports)),
      outboxChildSpec(createOutboxLogic(ports)),
      expiryChildSpec(createExpiryLogic(ports)),
      ...ports.inboxes.map((inbox, index) =>
        inboxChildSpec(createInboxLogic(ports, inbox, routeRequest), index),
      ),
      syncChildSpec(createSyncLogic(ports, requester)),
    ],
  };
}
