/**
 * A peer's outbox loop: wake up when a message is due, post it, and wait. `attemptOutcomeOf` decides each
 * message's backoff and dead-lettering, which are stored durably. Bound by
 * `actors/gossip/outbox.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { unbound, unboundWatch } from '../kernel/unbound.ts';
import type { EnvelopeErrorCode } from './envelope-errors.ts';
import type { RelayErrorCode } from './relay-errors.ts';
import {
  OUTBOX_POLL_MS,
  STEP_TIMEOUT_MS,
  OUTBOX_BACKOFF_MAX_MS,
  OUTBOX_BACKOFF_MIN_MS,
  RECEIPT_WAIT_MIN_MS,
} from './session-limits.ts';
import { backoffMs } from './session-rules.ts';

export interface OutboxContext {
  /** Time until the next message is due. */
  readonly waitMs: number;
  /** A message was added during the current batch. */
  readonly isAgain: boolean;
}

export type OutboxEvent = { type: 'mail.added' };

/** The result of posting one message. */
export type Attempt =
  | { readonly type: 'accepted' }
  | { readonly type: 'duplicate' }
  | { readonly type: 'unreachable'; readonly code: string; readonly message: string }
  | {
      readonly type: 'refused';
      readonly code: string;
      readonly message: string;
    };

/** How the store should record an attempt. */
export type AttemptOutcome =
  | {
      readonly type: 'sent';
      /** When to resend if no receipt has arrived. If absent, the message is not resent. */
      readonly dueAtMs?: number;
    }
  | {
      readonly type: 'retry';
      readonly dueAtMs: number;
      readonly code: string;
      readonly reason: string;
    }
  | { readonly type: 'dead'; readonly code: string; readonly reason: string };

/**
 * Errors in the message itself. Every other rejection has a cause that can be fixed before the
 * message expires: a clock, an address, a limit or an old version.
 */
const FINAL: ReadonlySet<string> = new Set([
  'MESH_ERR_ENVELOPE_MALFORMED',
  'MESH_ERR_ENVELOPE_TOO_LARGE',
  'MESH_ERR_ENVELOPE_ID',
  'MESH_ERR_ENVELOPE_BODY',
  'MESH_ERR_ENVELOPE_KEY',
  'MESH_ERR_ENVELOPE_SIGNATURE',
  'MESH_ERR_RELAY_SENDER',
  'MESH_ERR_RELAY_RECIPIENT',
] satisfies (EnvelopeErrorCode | RelayErrorCode)[]);

/** Whether retrying the same message can never succeed. */
export const isFinalRefusal = (code: string): boolean => FINAL.has(code);

/**
 * Retries a message until it expires, unless it is rejected permanently. A message that needs a
 * receipt is resent even after the relay accepted it, because the relay may lose its disk. Relays
 * deduplicate by ID.
 */
export function attemptOutcomeOf(
  attempt: Attempt,
  of: { readonly attempts: number; readonly nowMs: number; readonly wantsReceipt?: boolean },
): AttemptOutcome {
  const { attempts, nowMs } = of;
  if (attempt.type === 'accepted' || attempt.type === 'duplicate') {
    const againMs = backoffMs(attempts + 1, RECEIPT_WAIT_MIN_MS, OUTBOX_BACKOFF_MAX_MS);
    return of.wantsReceipt ? { type: 'sent', dueAtMs: nowMs + againMs } : { type: 'sent' };
  }
  if (attempt.type === 'refused' && isFinalRefusal(attempt.code))
    return { type: 'dead', code: attempt.code, reason: attempt.message };
  const waitMs = backoffMs(attempts + 1, OUTBOX_BACKOFF_MIN_MS, OUTBOX_BACKOFF_MAX_MS);
  return { type: 'retry', dueAtMs: nowMs + waitMs, code: attempt.code, reason: attempt.message };
}

/** The delay before the next poll. `dueInMs` is `null` if the outbox is empty. */
const outboxWaitMs = (dueInMs: number | null): number =>
  dueInMs === null ? OUTBOX_POLL_MS : Math.min(OUTBOX_POLL_MS, Math.max(1, dueInMs));

export const outboxMachine = setup({
  types: {} as { context: OutboxContext; events: OutboxEvent },
  actors: {
    watchMail: unboundWatch<OutboxEvent, Record<string, never>>('watchMail'),
    sendMail: unbound<{ readonly dueInMs: number | null }, Record<string, never>>('sendMail'),
  },
  guards: { isAgain: ({ context }) => context.isAgain },
  actions: {
    noteMail: assign({ isAgain: true }),
    beginSending: assign({ isAgain: false }),
    assignWait: assign((_, { dueInMs }: { dueInMs: number | null }) => ({
      waitMs: outboxWaitMs(dueInMs),
    })),
  },
  delays: { wait: ({ context }) => context.waitMs, STEP_TIMEOUT_MS },
}).createMachine({
  id: 'outbox',
  context: { waitMs: OUTBOX_POLL_MS, isAgain: false },
  initial: 'sending',
  invoke: { src: 'watchMail', input: {} },
  states: {
    sending: {
      entry: 'beginSending',
      on: { 'mail.added': { actions: 'noteMail' } },
      invoke: {
        src: 'sendMail',
        input: {},
        onDone: {
          target: 'waiting',
          actions: { type: 'assignWait', params: ({ event }) => event.output },
        },
      },
      // The relay is hanging. Posting is idempotent, so retrying is safe.
      after: { STEP_TIMEOUT_MS: 'waiting' },
    },
    waiting: {
      always: { guard: 'isAgain', target: 'sending' },
      on: { 'mail.added': 'sending' },
      after: { wait: 'sending' },
    },
  },
});
