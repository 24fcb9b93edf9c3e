/**
 * Decides whether a Coordinator can serve requests, by comparing its in-memory state with the
 * latest transition in the history. This machine holds only a summary; the state and its secrets
 * are in `StateCell`, which outlives it. A stale state is never served, and stays stale until a
 * recovery swaps in a newer one.
 * Source: the Recover flow of the mesh API. Bound by `actors/coordinator/stateguard.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { messageOf } from './errors.ts';
import type { Digest } from '../kernel/ids.ts';
import { unbound, unboundAction, unboundWatch } from '../kernel/unbound.ts';

/** The Coordinator's status, as seen by a request. */
export type GuardStatus = 'empty' | 'recovering' | 'ready' | 'stale' | 'storeUnavailable';

/** Identifies the in-memory state. Contains no secrets. */
export interface StateSummary {
  readonly transition: Digest;
  /** 1 for the first transition. */
  readonly generation: number;
}

/** The in-memory state and the history, observed at the same moment. */
export interface GuardView {
  readonly held: StateSummary | null;
  /** The history has a latest transition. */
  readonly isStored: boolean;
  /** The latest transition is neither the held transition nor one of its ancestors. */
  readonly isSuperseded: boolean;
}

export interface StateguardInput {
  /** The state last served before a restart, even if the process was killed. */
  readonly served: StateSummary | null;
}

export interface StateguardContext extends GuardView, StateguardInput {
  /** The message of the last history failure, or empty. */
  readonly failure: string;
}

type StateguardCommand = { type: 'mesh.stop' };
export type StateguardFact =
  | { type: 'history.observed'; view: GuardView }
  | { type: 'history.failed'; message: string }
  | { type: 'state.swapped'; view: GuardView };
export type StateguardEvent = StateguardCommand | StateguardFact;

/** The history is considered unavailable if a read takes longer than this. */
const READ_TIMEOUT_MS = 10_000;
/** Matches the retry delay of the history watcher. */
const READ_RETRY_MS = 5_000;

const hasState = ({ held }: GuardView): boolean => held !== null;
const hasSupersededState = (view: GuardView): boolean => hasState(view) && view.isSuperseded;
const isOnlyStored = (view: GuardView): boolean => !hasState(view) && view.isStored;

export const stateguardMachine = setup({
  types: {} as {
    input: StateguardInput | undefined;
    context: StateguardContext;
    events: StateguardEvent;
  },
  actors: {
    readHistory: unbound<GuardView, Record<string, never>>('readHistory'),
    watchCell: unboundWatch<StateguardFact, Record<string, never>>('watchCell'),
  },
  guards: {
    isHeldSuperseded: (_, { view }: { view: GuardView }) => hasSupersededState(view),
    isHeld: (_, { view }: { view: GuardView }) => hasState(view),
    isOnlyStored: (_, { view }: { view: GuardView }) => isOnlyStored(view),
  },
  actions: {
    publishStatus: unboundAction<{ status: GuardStatus; held: StateSummary | null }>(
      'publishStatus',
    ),
    assignView: assign(({ context }, { view }: { view: GuardView }) => ({
      ...view,
      served: hasState(view) && !view.isSuperseded ? view.held : context.served,
      failure: '',
    })),
    assignFailure: assign((_, { message }: { message: string }) => ({ failure: message })),
  },
  delays: { READ_TIMEOUT_MS, READ_RETRY_MS },
}).createMachine({
  id: 'stateguard',
  context: ({ input }) => ({
    held: null,
    isStored: false,
    isSuperseded: false,
    served: input?.served ?? null,
    failure: '',
  }),
  invoke: { src: 'watchCell', input: {} },
  initial: 'storeUnavailable',
  on: {
    'mesh.stop': '.stopped',
    'history.observed': {
      target: '.judging',
      actions: { type: 'assignView', params: ({ event: { view } }) => ({ view }) },
    },
    'state.swapped': {
      target: '.judging',
      actions: { type: 'assignView', params: ({ event: { view } }) => ({ view }) },
    },
  },
  states: {
    judging: {
      always: [
        {
          guard: { type: 'isHeldSuperseded', params: ({ context: view }) => ({ view }) },
          target: 'stale',
        },
        { guard: { type: 'isHeld', params: ({ context: view }) => ({ view }) }, target: 'ready' },
        {
          guard: { type: 'isOnlyStored', params: ({ context: view }) => ({ view }) },
          target: 'recovering',
        },
        { target: 'empty' },
      ],
    },
    storeUnavailable: {
      entry: { type: 'publishStatus', params: { status: 'storeUnavailable', held: null } },
      initial: 'reading',
      states: {
        reading: {
          invoke: {
            src: 'readHistory',
            input: {},
            onDone: {
              target: '#stateguard.judging',
              actions: { type: 'assignView', params: ({ event }) => ({ view: event.output }) },
            },
            onError: {
              target: 'waiting',
              actions: {
                type: 'assignFailure',
                params: ({ event }) => ({ message: messageOf(event.error) }),
              },
            },
          },
          after: { READ_TIMEOUT_MS: 'waiting' },
        },
        waiting: { after: { READ_RETRY_MS: 'reading' } },
      },
    },
    empty: {
      entry: { type: 'publishStatus', params: { status: 'empty', held: null } },
      on: {
        'history.failed': {
          target: 'storeUnavailable.waiting',
          actions: { type: 'assignFailure', params: ({ event: { message } }) => ({ message }) },
        },
      },
    },
    recovering: {
      entry: { type: 'publishStatus', params: { status: 'recovering', held: null } },
      on: {
        'history.failed': {
          target: 'storeUnavailable.waiting',
          actions: { type: 'assignFailure', params: ({ event: { message } }) => ({ message }) },
        },
      },
    },
    // The in-memory state is served even if the history cannot be read.
    ready: {
      entry: {
        type: 'publishStatus',
        params: ({ context: { held } }) => ({ status: 'ready', held }),
      },
    },
    stale: {
      entry: {
        type: 'publishStatus',
        params: ({ context: { held } }) => ({ status: 'stale', held }),
      },
      on: {
        // Only a swap makes a stale state fresh; a later history read does not.
        'history.observed': {},
      },
    },
    stopped: { type: 'final' },
  },
});
