/**
 * This server's etcd process: decides when it is started again, and when it counts as down or its data as damaged.
 * Whether this server runs etcd at all is decided by the membership, which also stops the process. This machine never
 * sends it a signal, so etcd outlives the actor. Bound by `actors/servers/etcd.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { errorMessage } from '../kernel/coded-error.ts';
import { unbound, unboundAction, unboundWatch } from '../kernel/unbound.ts';

export interface EtcdContext {
  /** Failed starts and exits since etcd last ran stably. */
  readonly failures: number;
  /** Consecutive exits that were caused by unusable data. */
  readonly damagedExits: number;
  readonly lastFailure: string | null;
}

export interface EtcdExit {
  readonly message: string;
  /** etcd's log says that it cannot use its data. */
  readonly isDamaged: boolean;
}

export interface EtcdHealth {
  readonly isDown: boolean;
  readonly isDamaged: boolean;
}

/** `declined` means that etcd is no longer wanted. */
export type EtcdLaunch = 'running' | 'diskFull' | 'declined';

export type EtcdEvent =
  | { type: 'etcd.wanted' }
  | { type: 'etcd.released' }
  | ({ type: 'process.exited' } & EtcdExit);

type NoInput = Record<string, never>;

/** After this many consecutive failures, etcd counts as down, or its data as damaged. */
export const FAILURES_MAX = 3;
/** The wait after each consecutive failure. The last value applies from then on. */
const BACKOFF_MS = [1_000, 2_000, 4_000, 8_000, 10_000];
/** A start includes `etcd --version`, which may take ten seconds on a busy server. */
const START_TIMEOUT_MS = 60_000;
/** An etcd that cannot start usually exits within this time. */
const UP_AFTER_MS = 2_500;
/** After this further time, ten seconds in all, earlier failures are forgotten. */
const STABLE_AFTER_MS = 7_500;
/** The code that stops etcd kills it well before this timeout. */
const STOP_TIMEOUT_MS = 60_000;

const healthOf = ({ failures, damagedExits }: EtcdContext): EtcdHealth => ({
  isDown: failures >= FAILURES_MAX,
  isDamaged: damagedExits >= FAILURES_MAX,
});

const fail = (message: string) => ({ type: 'countFailure', params: { message } }) as const;
const publishHealthy = {
  type: 'publishHealth',
  params: { isDown: false, isDamaged: false },
} as const;

/** Shared by the states between a failure and the next start. */
const waiting = {
  entry: [
    { type: 'reportFailure', params: ({ context }: { context: EtcdContext }) => context },
    { type: 'publishHealth', params: ({ context }: { context: EtcdContext }) => healthOf(context) },
  ],
  on: { 'etcd.released': 'stopped' },
  after: { backoff: 'starting' },
} as const;

export const etcdMachine = setup({
  types: {} as { context: EtcdContext; events: EtcdEvent },
  actors: {
    watchWanted: unboundWatch<EtcdEvent, NoInput>('watchWanted'),
    launchProcess: unbound<EtcdLaunch, NoInput>('launchProcess'),
    watchProcess: unboundWatch<EtcdEvent, NoInput>('watchProcess'),
  },
  guards: {
    isRunning: (_, launch: EtcdLaunch) => launch === 'running',
    isDiskFull: (_, launch: EtcdLaunch) => launch === 'diskFull',
    isDamaged: ({ context }) => healthOf(context).isDamaged,
  },
  actions: {
    publishHealth: unboundAction<EtcdHealth>('publishHealth'),
    reportFailure: unboundAction<EtcdContext>('reportFailure'),
    countFailure: assign(({ context }, { message }: { message: string }) => ({
      failures: Math.min(context.failures + 1, BACKOFF_MS.length),
      lastFailure: message,
    })),
    countDamage: assign(({ context }, { isDamaged }: EtcdExit) => ({
      damagedExits: isDamaged ? Math.min(context.damagedExits + 1, FAILURES_MAX) : 0,
    })),
    forgetFailures: assign({ failures: 0 }),
    forgetDamage: assign({ damagedExits: 0 }),
  },
  delays: {
    START_TIMEOUT_MS,
    UP_AFTER_MS,
    STABLE_AFTER_MS,
    STOP_TIMEOUT_MS,
    backoff: ({ context }) => BACKOFF_MS[context.failures - 1] ?? 0,
  },
}).createMachine({
  id: 'etcd',
  context: { failures: 0, damagedExits: 0, lastFailure: null },
  invoke: { src: 'watchWanted', input: {} },
  initial: 'stopped',
  states: {
    stopped: {
      entry: ['forgetFailures', 'forgetDamage', publishHealthy],
      on: { 'etcd.wanted': 'starting' },
    },
    starting: {
      invoke: {
        src: 'launchProcess',
        input: {},
        onDone: [
          { guard: { type: 'isRunning', params: ({ event }) => event.output }, target: 'running' },
          {
            guard: { type: 'isDiskFull', params: ({ event }) => event.output },
            target: 'waitingForDisk',
            actions: fail('Waiting for free disk space before starting etcd.'),
          },
          { target: 'stopped' },
        ],
        onError: {
          target: 'backingOff',
          actions: {
            type: 'countFailure',
            params: ({ event }) => ({ message: errorMessage(event.error) }),
          },
        },
      },
      on: { 'etcd.released': 'stopping' },
      after: {
        START_TIMEOUT_MS: {
          target: 'backingOff',
          actions: fail('Starting etcd took more than a minute.'),
        },
      },
    },
    running: {
      invoke: { src: 'watchProcess', input: {} },
      on: {
        'etcd.released': 'stopping',
        'process.exited': {
          target: 'exited',
          actions: [
            { type: 'countFailure', params: ({ event }) => event },
            { type: 'countDamage', params: ({ event }) => event },
          ],
        },
      },
      initial: 'launched',
      states: {
        launched: { after: { UP_AFTER_MS: 'up' } },
        up: {
          entry: {
            type: 'publishHealth',
            params: ({ context }) => ({ ...healthOf(context), isDown: false }),
          },
          after: { STABLE_AFTER_MS: 'stable' },
        },
        // Damaged exits still count: etcd may find some damage only when another member contacts it.
        stable: { entry: ['forgetFailures', publishHealthy] },
      },
    },
    exited: { always: [{ guard: 'isDamaged', target: 'damaged' }, { target: 'backingOff' }] },
    backingOff: waiting,
    waitingForDisk: waiting,
    // The membership replaces the data if it can. Until then etcd is retried, because an operator may repair the data.
    damaged: waiting,
    stopping: {
      entry: ['forgetFailures', 'forgetDamage', publishHealthy],
      invoke: { src: 'watchProcess', input: {} },
      on: { 'process.exited': 'stopped', 'etcd.wanted': 'starting' },
      after: { STOP_TIMEOUT_MS: 'stopped' },
    },
  },
});
