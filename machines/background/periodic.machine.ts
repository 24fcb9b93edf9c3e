/**
 * A background task that runs repeatedly: decides when the next run starts, and when a run has taken too long.
 * A failed run crashes the actor, so retries and backoff are left to the supervisor.
 * Bound by `actors/background/periodic.actor.ts`.
 */
import { assign, setup } from 'xstate';
import { crash, unbound, unboundWatch } from '../kernel/unbound.ts';

export interface PeriodicInput {
  /** Time until the next run starts. */
  readonly delayMs: number;
  readonly timeoutMs: number;
}

export interface PeriodicContext extends PeriodicInput {
  /** When the last successful run ended, in milliseconds since the epoch. Undefined if the task works but has had nothing to do. */
  readonly lastRunAtMs: number | null | undefined;
  /** A run was requested during the current run, which may have missed the reason for the request. */
  readonly isRunRequested: boolean;
}

export type PeriodicEvent = { type: 'run' } | { type: 'mesh.stop' };

export interface RunResult {
  readonly endedAtMs: number | undefined;
  readonly delayMs: number;
}

type NoInput = Record<string, never>;

export const periodicMachine = setup({
  types: {} as { input: PeriodicInput; context: PeriodicContext; events: PeriodicEvent },
  actors: {
    crash,
    watchTriggers: unboundWatch<PeriodicEvent, NoInput>('watchTriggers'),
    runTask: unbound<RunResult, NoInput>('runTask'),
    awaitTask: unbound<void, NoInput>('awaitTask'),
  },
  actions: {
    requestRun: assign({ isRunRequested: true }),
    recordRun: assign(({ context }, { endedAtMs, delayMs }: RunResult) => ({
      lastRunAtMs: endedAtMs,
      delayMs: context.isRunRequested ? 0 : delayMs,
      isRunRequested: false,
    })),
  },
  delays: {
    delay: ({ context }) => context.delayMs,
    timeout: ({ context }) => context.timeoutMs,
  },
}).createMachine({
  id: 'periodic',
  context: ({ input }) => ({ ...input, lastRunAtMs: null, isRunRequested: false }),
  invoke: { src: 'watchTriggers', input: {} },
  initial: 'waiting',
  states: {
    waiting: {
      on: { run: 'running', 'mesh.stop': 'stopping' },
      after: { delay: 'running' },
    },
    running: {
      invoke: {
        src: 'runTask',
        input: {},
        onDone: {
          target: 'waiting',
          actions: { type: 'recordRun', params: ({ event }) => event.output },
        },
      },
      on: { run: { actions: 'requestRun' }, 'mesh.stop': 'stopping' },
      after: { timeout: 'timedOut' },
    },
    // Leaving `running` aborts the task. The child spec's `shutdown` usually ends this wait first.
    stopping: {
      invoke: { src: 'awaitTask', input: {}, onDone: 'stopped' },
      after: { timeout: 'stopped' },
    },
    stopped: { type: 'final' },
    timedOut: {
      invoke: {
        src: 'crash',
        input: ({ context }) => ({
          message: `The task did not finish within ${context.timeoutMs / 1000} s.`,
        }),
      },
    },
  },
});
