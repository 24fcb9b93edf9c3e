/**
 * The lifecycle of the reverse proxy (the edge): it listens, and keeps the routes in step with the
 * endpoints. Requests never pass through this machine; the data plane reads the routing table
 * directly. Bound by `actors/workload/edge.actor.ts`.
 */
import { assign, setup } from 'xstate';
import type { ErrorCause } from '../kernel/coded-error.ts';
import { causeIn, crash, unbound, unboundWatch } from '../kernel/unbound.ts';

export interface EdgeContext {
  readonly port: number;
  readonly apps: number;
  readonly targets: number;
}

export type EdgeEvent =
  | { type: 'routes.published'; apps: number; targets: number }
  | ({ type: 'routes.failed' } & ErrorCause)
  | { type: 'mesh.stop' };

/**
 * A server that has just joined first waits up to 7 s for packages, and then stores an address for
 * each app while those packages keep its disk busy. The supervisor waits 30 s.
 */
const OPEN_TIMEOUT_MS = 25_000;
/** Time allowed for in-flight requests to finish on shutdown. */
export const CLOSE_DEADLINE_MS = 5_000;
const CLOSE_TIMEOUT_MS = CLOSE_DEADLINE_MS + 2_000;

export const edgeMachine = setup({
  types: {} as { context: EdgeContext; events: EdgeEvent },
  actors: {
    crash,
    openEdge: unbound<{ port: number }, Record<string, never>>('openEdge'),
    publishRoutes: unboundWatch<EdgeEvent, Record<string, never>>('publishRoutes'),
    closeEdge: unbound<unknown, { deadlineMs: number }>('closeEdge'),
  },
  actions: {
    assignPort: assign((_, { port }: { port: number }) => ({ port })),
    assignRoutes: assign((_, { apps, targets }: { apps: number; targets: number }) => ({
      apps,
      targets,
    })),
  },
  delays: { OPEN_TIMEOUT_MS, CLOSE_TIMEOUT_MS },
}).createMachine({
  id: 'edge',
  context: { port: 0, apps: 0, targets: 0 },
  initial: 'opening',
  states: {
    opening: {
      // No onError: if the port is in use, the supervisor reports that error as the start failure.
      invoke: {
        src: 'openEdge',
        input: {},
        onDone: {
          target: 'listening',
          actions: { type: 'assignPort', params: ({ event }) => event.output },
        },
      },
      on: { 'mesh.stop': 'closing' },
      after: { OPEN_TIMEOUT_MS: 'crashing' },
    },
    listening: {
      invoke: { src: 'publishRoutes', input: {} },
      on: {
        'routes.published': { actions: { type: 'assignRoutes', params: ({ event }) => event } },
        'routes.failed': 'crashing',
        'mesh.stop': 'closing',
      },
    },
    closing: {
      invoke: {
        src: 'closeEdge',
        input: { deadlineMs: CLOSE_DEADLINE_MS },
        onDone: 'closed',
        // Remaining connections close when the process exits.
        onError: 'closed',
      },
      after: { CLOSE_TIMEOUT_MS: 'closed' },
    },
    closed: { type: 'final' },
    crashing: {
      invoke: { src: 'crash', input: causeIn },
    },
  },
});
