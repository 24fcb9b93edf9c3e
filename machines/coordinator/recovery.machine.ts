/**
 * Peer recovery, on the side that needs the state: wait, check, discover peers, try each with its
 * own timeout, and wait again. This machine decides which peer to ask and when to abandon a round.
 * The Recover exchange with one peer is an effect that leaves the old state untouched unless it
 * succeeds. If no peer serves the new state, a Coordinator that still has the seed continues alone.
 * Bound by `actors/coordinator/recovery.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { unbound, unboundWatch } from '../kernel/unbound.ts';
import { messageOf, type RecoveryFailure } from './errors.ts';
import type { StateSummary } from './stateguard.machine.ts';

export interface RecoveryInput {
  /** A number in [0, 1) that spreads the first waits of Coordinators started together. */
  readonly jitter: number;
  /** A fixed delay before each round. Default: no delay at first, and then one that grows to `WAIT_MS`. */
  readonly waitMs?: number;
}

/** Why the last round did not recover; the message names the peer. */
export interface RecoveryReason {
  readonly reason: RecoveryFailure;
  readonly message: string;
}

/** The result of one attempt. Unexpected errors reject instead. */
export type RecoveryResult =
  | { readonly type: 'recovered'; readonly state: StateSummary }
  | ({ readonly type: 'failed' } & RecoveryReason);

export interface StateCheck {
  readonly isNeeded: boolean;
  /** Whether an older state, and so the seed, is in memory. */
  readonly hasSeed?: boolean;
  readonly jitter: number;
}

export interface RecoveryContext extends Required<RecoveryInput> {
  /** Whether the first round starts as soon as the state is outdated. */
  readonly isEager: boolean;
  /** Set from the first round that is needed until the state is current again. */
  readonly behind: { readonly hasSeed: boolean; readonly waitedMs: number } | null;
  /** Peers of this round that were not asked yet, by name. */
  readonly peers: readonly string[];
  readonly failure: RecoveryReason | null;
  readonly recovered: StateSummary | null;
}

type RecoveryCommand = { type: 'mesh.stop' };
export type RecoveryFact = { type: 'state.outdated' } | { type: 'state.current' };
export type RecoveryEvent = RecoveryCommand | RecoveryFact;

/** The longest delay between rounds. */
const WAIT_MS = 15_000;
/** The first retry. The Coordinator that stored a manifest serves it a moment after its peers see it. */
const RETRY_MS = 250;
/** How long peers get before a Coordinator continues alone. One failed connection must not cause a second CA key. */
const ALONE_AFTER_MS = 2_000;
/** The wait varies by this fraction, so that peers do not all ask at the same time. */
const WAIT_JITTER = 0.2;
/** Timeout for comparing the in-memory state with the history. */
const CHECK_TIMEOUT_MS = 10_000;
const DISCOVER_TIMEOUT_MS = 10_000;
/** Per peer. Covers the handshake, the request and reading the history. */
const PEER_TIMEOUT_MS = 10_000;
/** Peers asked in one round. */
const PEERS_MAX = 32;

/** By default 12 to 18 s. */
export const jitteredMs = (jitter: number, waitMs = WAIT_MS): number =>
  Math.round(waitMs * (1 + WAIT_JITTER * (2 * jitter - 1)));

const delayOf = ({ isEager, behind, waitMs }: RecoveryContext): number =>
  isEager && behind !== null ? Math.min(Math.max(behind.waitedMs, RETRY_MS), waitMs) : waitMs;

/** After `state_changed`, a peer is serving, so the next round can still get the state from it. */
const canContinueAlone = ({ behind, failure }: RecoveryContext): boolean =>
  behind?.hasSeed === true &&
  behind.waitedMs >= ALONE_AFTER_MS &&
  failure?.reason !== 'state_changed';

/** Trying another peer only helps if this peer caused the failure. */
const canAskNext = (result: RecoveryResult): boolean =>
  result.type === 'failed' &&
  (result.reason === 'peer_refused' ||
    result.reason === 'wrong_seed' ||
    result.reason === 'state_changed');

const outcomeOf = (result: RecoveryResult): Partial<RecoveryContext> =>
  result.type === 'recovered'
    ? { failure: null, recovered: result.state, behind: null }
    : { failure: { reason: result.reason, message: result.message }, recovered: null };

const NO_PEERS: RecoveryReason = { reason: 'no_peers', message: 'No peer is known.' };

export const recoveryMachine = setup({
  types: {} as { input: RecoveryInput; context: RecoveryContext; events: RecoveryEvent },
  actors: {
    checkState: unbound<StateCheck, Record<string, never>>('checkState'),
    watchState: unboundWatch<RecoveryFact, Record<string, never>>('watchState'),
    discoverPeers: unbound<readonly string[], Record<string, never>>('discoverPeers'),
    recoverFromPeer: unbound<RecoveryResult, { peer: string }>('recoverFromPeer'),
    continueAlone: unbound<RecoveryResult, Record<string, never>>('continueAlone'),
  },
  guards: {
    canAskNext: (_, { result }: { result: RecoveryResult }) => canAskNext(result),
    hasPeers: ({ context }) => context.peers.length > 0,
    isFirstRound: ({ context }) => context.isEager && context.behind === null,
    canContinueAlone: ({ context }) => canContinueAlone(context),
  },
  actions: {
    assignCheck: assign(({ context }, { isNeeded, hasSeed = false, jitter }: StateCheck) => ({
      jitter,
      behind: isNeeded ? { hasSeed, waitedMs: context.behind?.waitedMs ?? 0 } : null,
    })),
    countWait: assign(({ context, context: { behind } }) => ({
      behind: behind && {
        ...behind,
        waitedMs: Math.min(behind.waitedMs + delayOf(context), WAIT_MS),
      },
    })),
    assignCurrent: assign({ behind: null }),
    // Keep the previous round's failure visible until this round has a result.
    assignPeers: assign(({ context }, { peers }: { peers: readonly string[] }) => ({
      peers: peers.slice(0, PEERS_MAX),
      failure: peers.length === 0 ? NO_PEERS : context.failure,
    })),
    nextPeer: assign({ peers: ({ context }) => context.peers.slice(1) }),
    assignOutcome: assign((_, { result }: { result: RecoveryResult }) => outcomeOf(result)),
    assignNoPeers: assign({ failure: NO_PEERS }),
  },
  delays: {
    wait: ({ context }) => jitteredMs(context.jitter, delayOf(context)),
    CHECK_TIMEOUT_MS,
    DISCOVER_TIMEOUT_MS,
    PEER_TIMEOUT_MS,
  },
}).createMachine({
  id: 'recovery',
  context: ({ input: { jitter, waitMs } }) => ({
    jitter,
    waitMs: waitMs ?? WAIT_MS,
    isEager: waitMs === undefined,
    behind: null,
    peers: [],
    failure: null,
    recovered: null,
  }),
  initial: 'waiting',
  on: { 'mesh.stop': '.stopped' },
  states: {
    waiting: {
      invoke: { src: 'watchState', input: {} },
      on: {
        'state.outdated': { guard: 'isFirstRound', target: 'checking' },
        'state.current': { actions: 'assignCurrent' },
      },
      after: { wait: { target: 'checking', actions: 'countWait' } },
    },
    checking: {
      invoke: {
        src: 'checkState',
        input: {},
        onDone: [
          {
            guard: ({ event }) => event.output.isNeeded,
            target: 'discovering',
            actions: { type: 'assignCheck', params: ({ event }) => event.output },
          },
          {
            target: 'waiting',
            actions: { type: 'assignCheck', params: ({ event }) => event.output },
          },
        ],
      },
      after: { CHECK_TIMEOUT_MS: 'waiting' },
    },
    discovering: {
      invoke: {
        src: 'discoverPeers',
        input: {},
        onDone: {
          target: 'choosing',
          actions: { type: 'assignPeers', params: ({ event }) => ({ peers: event.output }) },
        },
        onError: {
          target: 'waiting',
          actions: {
            type: 'assignOutcome',
            params: ({ event }) => ({
              result: { type: 'failed', reason: 'no_peers', message: messageOf(event.error) },
            }),
          },
        },
      },
      after: { DISCOVER_TIMEOUT_MS: { target: 'waiting', actions: 'assignNoPeers' } },
    },
    choosing: {
      always: [
        { guard: 'hasPeers', target: 'trying' },
        { guard: 'canContinueAlone', target: 'continuing' },
        { target: 'waiting' },
      ],
    },
    trying: {
      invoke: {
        src: 'recoverFromPeer',
        input: ({ context: { peers } }) => ({ peer: peers[0] ?? '' }),
        onDone: [
          {
            guard: {
              type: 'canAskNext',
              params: ({ event }) => ({ result: event.output }),
            },
            target: 'choosing',
            actions: [
              { type: 'assignOutcome', params: ({ event }) => ({ result: event.output }) },
              'nextPeer',
            ],
          },
          {
            target: 'waiting',
            actions: { type: 'assignOutcome', params: ({ event }) => ({ result: event.output }) },
          },
        ],
      },
      after: {
        PEER_TIMEOUT_MS: {
          target: 'choosing',
          actions: [
            {
              type: 'assignOutcome',
              params: ({ context: { peers } }) => ({
                result: {
                  type: 'failed',
                  reason: 'peer_refused',
                  message: `${peers[0] ?? ''} did not answer in time.`,
                },
              }),
            },
            'nextPeer',
          ],
        },
      },
    },
    continuing: {
      invoke: {
        src: 'continueAlone',
        input: {},
        onDone: {
          target: 'waiting',
          actions: { type: 'assignOutcome', params: ({ event }) => ({ result: event.output }) },
        },
      },
      after: { PEER_TIMEOUT_MS: 'waiting' },
    },
    stopped: { type: 'final' },
  },
});
