/** Binds the outbox machine to the store and the relay. */
import { fromCallback, fromPromise } from 'xstate';
import { wantsReceipt } from '../../machines/gossip/envelope.ts';
import {
  outboxMachine,
  attemptOutcomeOf,
  type OutboxEvent,
  type Attempt,
} from '../../machines/gossip/outbox.machine.ts';
import { OUTBOX_BATCH_MAX } from '../../machines/gossip/session-limits.ts';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { childSpec } from '../../supervisor/index.ts';
import { OUTBOX_ID } from './paths.ts';
import type { OutboxItem, OutboxResult } from './ports/peer-store.ts';
import type { GossipPorts } from './ports/services.ts';
import { relayCodeOf } from './send-meta.ts';

type Provided = NonNullable<Parameters<typeof outboxMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;
type Ports = Pick<GossipPorts, 'clock' | 'store' | 'relay' | 'counters'>;

/** Posts each item once. An unreachable relay counts as a failed attempt for every item. */
async function attempt(
  { relay }: Ports,
  due: readonly OutboxItem[],
  signal: AbortSignal,
): Promise<readonly Attempt[]> {
  try {
    const results = await relay.post(due, signal);
    return due.map((_, at) => results[at] ?? NO_RESULT);
  } catch (error) {
    const code = relayCodeOf(error);
    const message = errorMessage(error);
    return due.map(() => ({ type: 'unreachable', code, message }));
  }
}

/** Used when the relay returns fewer results than it was sent messages. */
const NO_RESULT: Attempt = {
  type: 'unreachable',
  code: 'MESH_ERR_RELAY_UNAVAILABLE',
  message: 'The relay did not answer for this message.',
};

async function sendDue(ports: Ports, signal: AbortSignal): Promise<void> {
  const { clock, store, counters } = ports;
  const due = await store.dueOutgoing(clock.now(), OUTBOX_BATCH_MAX);
  if (due.length === 0) return;
  const attempts = await attempt(ports, due, signal);
  const nowMs = clock.now();
  const results = due.map(({ envelope, recipient, attempts: before }, at): OutboxResult => ({
    messageId: envelope.header.message_id,
    recipient,
    ...attemptOutcomeOf(attempts[at] ?? NO_RESULT, {
      attempts: before,
      nowMs,
      wantsReceipt: wantsReceipt(envelope.header),
    }),
  }));
  await store.settleOutgoing(results);
  for (const result of results)
    if (result.type === 'sent') counters.count('sent');
    else {
      counters.refuse(result.code);
      if (result.type === 'dead') counters.count('deadLetters');
    }
}

export function createOutboxLogic(ports: Ports) {
  const { clock, store } = ports;
  const actors: Bindings = {
    // The store notifies after the commit, so a message is on disk before it is sent.
    watchMail: fromCallback<OutboxEvent, Record<string, never>>(({ sendBack }) =>
      store.onOutgoing(() => sendBack({ type: 'mail.added' })),
    ),
    sendMail: fromPromise(async ({ signal }) => {
      await sendDue(ports, signal);
      const nextAtMs = await store.nextOutgoingAtMs(clock.now());
      return { dueInMs: nextAtMs === null ? null : nextAtMs - clock.now() };
    }),
  };
  return outboxMachine.provide({ actors });
}

/**
 * Permanent. Posting is idempotent, so in-flight messages are simply posted again after a crash.
 */
export const outboxChildSpec = (logic: ReturnType<typeof createOutboxLogic>) =>
  childSpec({
    id: OUTBOX_ID,
    restart: 'permanent',
    logic,
    backoff: { minMs: 100, maxMs: 15_000, factor: 2, jitter: 0.2, resetAfterMs: 60_000 },
  });
