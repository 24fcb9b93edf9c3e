/**
 * A peer's inbox loop: lease a batch of messages from the relay, handle each one, and acknowledge
 * only those that were handled durably. Unacknowledged messages are redelivered when their lease
 * expires. This machine decides when to poll and how long to back off; the binding validates the
 * messages. Bound by `actors/gossip/inbox.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { unbound, unboundWatch } from '../kernel/unbound.ts';
import { relayBackoffMs } from './session-rules.ts';
import { INBOX_POLL_MS, STEP_TIMEOUT_MS } from './session-limits.ts';

/** The result of polling the inbox. The binding keeps the messages themselves. */
export type Leased =
  | { readonly type: 'leased'; readonly leases: readonly string[] }
  | { readonly type: 'unreachable'; readonly code: string };

export interface InboxContext {
  /** Leases of the current batch. */
  readonly leases: readonly string[];
  /** Consecutive relay failures. */
  readonly failures: number;
  /** Error code of the last failure. */
  readonly code: string | null;
  /** A wake-up from the relay arrived during the current batch. */
  readonly isWoken: boolean;
}

export type InboxEvent = { type: 'relay.woke' };

export const inboxMachine = setup({
  types: {} as { context: InboxContext; events: InboxEvent },
  actors: {
    watchRelay: unboundWatch<InboxEvent, Record<string, never>>('watchRelay'),
    leaseMail: unbound<Leased, Record<string, never>>('leaseMail'),
    handleMail: unbound<readonly string[], { leases: readonly string[] }>('handleMail'),
    ackMail: unbound<void, { leases: readonly string[] }>('ackMail'),
  },
  guards: {
    isUnreachable: (_, { leased }: { leased: Leased }) => leased.type === 'unreachable',
    isEmpty: (_, { leased }: { leased: Leased }) =>
      leased.type === 'leased' && leased.leases.length === 0,
    isWoken: ({ context }) => context.isWoken,
  },
  actions: {
    noteWake: assign({ isWoken: true }),
    forgetWake: assign({ isWoken: false }),
    assignLeases: assign((_, { leases }: { leases: readonly string[] }) => ({ leases })),
    assignReached: assign((_, { leased }: { leased: Leased }) => ({
      leases: leased.type === 'leased' ? leased.leases : [],
      failures: 0,
      code: null,
    })),
    countFailure: assign(({ context }, { leased }: { leased: Leased }) => ({
      failures: context.failures + 1,
      code: leased.type === 'unreachable' ? leased.code : null,
    })),
  },
  delays: {
    backoff: ({ context }) => relayBackoffMs(context.failures),
    INBOX_POLL_MS,
    STEP_TIMEOUT_MS,
  },
}).createMachine({
  id: 'inbox',
  context: { leases: [], failures: 0, code: null, isWoken: false },
  initial: 'working',
  invoke: { src: 'watchRelay', input: {} },
  states: {
    working: {
      initial: 'leasing',
      on: { 'relay.woke': { actions: 'noteWake' } },
      states: {
        leasing: {
          entry: 'forgetWake',
          invoke: {
            src: 'leaseMail',
            input: {},
            onDone: [
              {
                guard: { type: 'isUnreachable', params: ({ event }) => ({ leased: event.output }) },
                target: '#inbox.backingOff',
                actions: {
                  type: 'countFailure',
                  params: ({ event }) => ({ leased: event.output }),
                },
              },
              {
                guard: { type: 'isEmpty', params: ({ event }) => ({ leased: event.output }) },
                target: '#inbox.waiting',
                actions: {
                  type: 'assignReached',
                  params: ({ event }) => ({ leased: event.output }),
                },
              },
              {
                target: 'handling',
                actions: {
                  type: 'assignReached',
                  params: ({ event }) => ({ leased: event.output }),
                },
              },
            ],
          },
          after: { STEP_TIMEOUT_MS: '#inbox.waiting' },
        },
        handling: {
          invoke: {
            src: 'handleMail',
            input: ({ context: { leases } }) => ({ leases }),
            onDone: {
              target: 'acknowledging',
              actions: { type: 'assignLeases', params: ({ event }) => ({ leases: event.output }) },
            },
          },
          // The relay redelivers unacknowledged messages.
          after: { STEP_TIMEOUT_MS: '#inbox.waiting' },
        },
        acknowledging: {
          invoke: {
            src: 'ackMail',
            input: ({ context: { leases } }) => ({ leases }),
            onDone: 'leasing',
          },
          after: { STEP_TIMEOUT_MS: '#inbox.waiting' },
        },
      },
    },
    waiting: {
      always: { guard: 'isWoken', target: 'working' },
      on: { 'relay.woke': 'working' },
      after: { INBOX_POLL_MS: 'working' },
    },
    backingOff: {
      on: { 'relay.woke': 'working' },
      after: { backoff: 'working' },
    },
  },
});
