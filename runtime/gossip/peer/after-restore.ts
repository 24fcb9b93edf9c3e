/** A restored peer has forgotten the exclusions and key changes since its backup, so it asks for them. */
import { hash } from 'node:crypto';
import { SYNC_ID, inboxId } from '../../../actors/gossip/paths.ts';
import type { GossipPorts } from '../../../actors/gossip/ports/services.ts';
import { INBOX_BATCH_MAX } from '../../../machines/gossip/session-limits.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import type { GroupParts } from '../groups/draft.ts';
import { exclusionTest, sayToGroups } from '../groups/protocol.ts';
import type { RowParts } from './rows.ts';

/** Members who are online answer within this time. The first answer may be an excluded member's. */
const ANSWER_MS = 10_000;
/** Answers may queue behind a backlog at the relay. All waits together still fit in one sync round. */
const WAITS_MAX = 4;
const POLL_MS = 250;

type Ports = Pick<GossipPorts, 'clock' | 'tree' | 'root' | 'inboxes'>;

/**
 * Group messages stay in the outbox until this has ended, even with an error. After an abort, the next
 * start continues.
 */
export async function catchUpAfterRestore(
  parts: GroupParts,
  ports: Ports,
  signal?: AbortSignal,
): Promise<void> {
  const { store } = parts;
  const restoredAtMs = await store.mark('restored');
  if (restoredAtMs === 0) return;

  const waitWhile = async (holds: () => boolean | Promise<boolean>): Promise<void> => {
    while (!signal?.aborted && (await holds())) await pause(ports.clock, POLL_MS, signal);
  };

  try {
    const requests = await askMembers(parts, restoredAtMs);
    // Without a relay, no message can leave anyway. The requests expire after a week.
    await waitWhile(async () => {
      const deliveries = await store.deliveries(requests);
      return deliveries.length > 0 && deliveries.every(({ state }) => state === 'waiting');
    });
    if (!signal?.aborted) await queryContacts(parts, ports);
    if (requests.length === 0) return;

    for (let waits = 0; waits < WAITS_MAX; waits++) {
      const rowBefore = await store.lastRow();
      const endMs = ports.clock.monotonicNow() + ANSWER_MS;
      await waitWhile(() => ports.clock.monotonicNow() < endMs);
      if ((await store.lastRow()) - rowBefore < INBOX_BATCH_MAX) break;
    }
  } finally {
    if (!signal?.aborted) await store.releaseGroupMessages(await exclusionTest(parts));
  }
}

/** Returns the IDs of the requests. In a group of two, nobody could report an exclusion. */
function askMembers(parts: GroupParts, restoredAtMs: number): Promise<string[]> {
  const sealDirect: GroupParts['sealDirect'] = (request) =>
    parts.sealDirect({
      ...request,
      id: hash('sha256', `${request.to} ${restoredAtMs} ${request.text}`),
    });
  const { publicKey } = parts.own;
  return sayToGroups(
    { ...parts, sealDirect },
    [publicKey, publicKey],
    ({ state }) => state.named.length > 2,
  );
}

/** A contact that is queried under a former key answers with its key change. */
async function queryContacts({ store }: RowParts, { tree, root, inboxes }: Ports): Promise<void> {
  for (const { peerId } of await store.peers())
    tree.send(`${root}/${SYNC_ID}`, { type: 'peer.heard', peer: peerId });
  for (const index of inboxes.keys())
    tree.send(`${root}/${inboxId(index)}`, { type: 'relay.woke' });
}
