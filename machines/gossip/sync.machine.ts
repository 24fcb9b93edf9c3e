/**
 * The sync scheduler: find the peers that are due, start their sessions, and wait. The binding
 * works out which peers are due from the store and the query interval, using a monotonic clock.
 * Bound by `actors/gossip/sync.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { causeIn, crash, unbound } from '../kernel/unbound.ts';
import { STEP_TIMEOUT_MS, SYNC_TICK_MS } from './session-limits.ts';

/** A session to start, or to resume after a restart. */
export interface SyncStart {
  readonly peer: string;
  readonly completedAtMs: number | null;
  /** The peer did not answer the last query. */
  readonly isSilent: boolean;
  /** The session that was open when the program exited. */
  readonly open: {
    readonly sessionId: string;
    readonly startedAtMs: number;
    readonly sinceMs: number;
  } | null;
}

/** The peers that are due now, and the time until the next one is due. */
export interface SyncChoice {
  readonly starts: readonly SyncStart[];
  readonly waitMs: number;
}

export interface SyncContext {
  readonly starts: readonly SyncStart[];
  readonly waitMs: number;
  /** An event arrived during the current check. */
  readonly isAgain: boolean;
  /** Unresponsive peers that have been heard from since the last check. */
  readonly heard: readonly string[];
}

export type SyncEvent =
  | { type: 'sync' }
  | { type: 'peers.changed' }
  | { type: 'session.ended'; peer: string }
  /** Query the peer now, because it is responsive again or a user requested a sync. */
  | { type: 'peer.heard'; peer: string };

/** At most one tick, because clocks jump, and at least 1 ms, to avoid a busy loop. */
const syncWaitMs = (waitMs: number): number => Math.min(SYNC_TICK_MS, Math.max(1, waitMs));

export const syncMachine = setup({
  types: {} as { context: SyncContext; events: SyncEvent },
  actors: {
    crash,
    choosePeers: unbound<SyncChoice, { heard: readonly string[] }>('choosePeers'),
    startSessions: unbound<void, { starts: readonly SyncStart[] }>('startSessions'),
  },
  guards: {
    hasStarts: (_, { choice }: { choice: SyncChoice }) => choice.starts.length > 0,
    isAgain: ({ context }) => context.isAgain,
  },
  actions: {
    assignChoice: assign(({ context }, { choice }: { choice: SyncChoice }) => ({
      starts: choice.starts,
      waitMs: syncWaitMs(choice.waitMs),
      heard: context.isAgain ? context.heard : [],
    })),
    lookAgain: assign({ isAgain: true }),
    noteHeard: assign(({ context }, { peer }: { peer: string }) => ({
      heard: [...new Set([...context.heard, peer])],
    })),
    beginLook: assign({ isAgain: false, starts: [] }),
  },
  delays: { wait: ({ context }) => context.waitMs, STEP_TIMEOUT_MS },
}).createMachine({
  id: 'sync',
  context: { starts: [], waitMs: SYNC_TICK_MS, isAgain: false, heard: [] },
  initial: 'choosing',
  on: {
    sync: { actions: 'lookAgain' },
    'peers.changed': { actions: 'lookAgain' },
    'session.ended': { actions: 'lookAgain' },
    'peer.heard': {
      actions: ['lookAgain', { type: 'noteHeard', params: ({ event }) => event }],
    },
  },
  states: {
    choosing: {
      entry: 'beginLook',
      invoke: {
        src: 'choosePeers',
        input: ({ context: { heard } }) => ({ heard }),
        onDone: [
          {
            guard: { type: 'hasStarts', params: ({ event }) => ({ choice: event.output }) },
            target: 'starting',
            actions: { type: 'assignChoice', params: ({ event }) => ({ choice: event.output }) },
          },
          {
            target: 'waiting',
            actions: { type: 'assignChoice', params: ({ event }) => ({ choice: event.output }) },
          },
        ],
      },
      after: { STEP_TIMEOUT_MS: 'crashing' },
    },
    starting: {
      invoke: {
        src: 'startSessions',
        input: ({ context: { starts } }) => ({ starts }),
        // More peers may be due than there was room for.
        onDone: 'choosing',
      },
      after: { STEP_TIMEOUT_MS: 'crashing' },
    },
    waiting: {
      always: { guard: 'isAgain', target: 'choosing' },
      on: {
        sync: 'choosing',
        'peers.changed': 'choosing',
        'session.ended': 'choosing',
        'peer.heard': {
          target: 'choosing',
          actions: { type: 'noteHeard', params: ({ event }) => event },
        },
      },
      after: { wait: 'choosing' },
    },
    crashing: {
      invoke: { src: 'crash', input: causeIn },
    },
  },
});
