/**
 * Whom a peer asks, and when: looks who is due, begins their sessions, waits. Decides when to look; who is due
 * follows from the store and the query interval, which the binding measures on a clock that does not jump.
 * Bound by `actors/gossip/sync.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { causeIn, crash, unbound } from '../kernel/unbound.ts';
import { STEP_TIMEOUT_MS, SYNC_TICK_MS } from './session-limits.ts';

/** A session to begin, or to go on with after a restart. */
export interface SyncStart {
  readonly peer: string;
  readonly completedAtMs: number | null;
  /** It did not answer the last time. */
  readonly isSilent: boolean;
  /** The one that was open when the program ended. */
  readonly open: {
    readonly sessionId: string;
    readonly startedAtMs: number;
    readonly sinceMs: number;
  } | null;
}

/** Who is due now, and in how many milliseconds the next one is. */
export interface SyncChoice {
  readonly starts: readonly SyncStart[];
  readonly waitMs: number;
}

export interface SyncContext {
  readonly starts: readonly SyncStart[];
  readonly waitMs: number;
  /** Something happened while it was looking. */
  readonly isAgain: boolean;
  /** Peers that were silent and were heard from since it last looked. */
  readonly heard: readonly string[];
}

export type SyncEvent =
  | { type: 'sync' }
  | { type: 'peers.changed' }
  | { type: 'session.ended'; peer: string }
  /** Ask it now: a message came from a peer that had not answered the last query, or a person wants to know. */
  | { type: 'peer.heard'; peer: string };

/** Never longer than a tick, for clocks jump; never in a rush. */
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
        // Others may be due that there was no room for.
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
