/**
 * An agent joins the mesh and keeps one agent/app pair for each slot that the fabric assigns to it.
 * `retire` stops all its instances; `mesh.stop` detaches and leaves them running. The agent stays
 * registered until its lease expires, so it gets its slots back if it returns in time. Bound by
 * `actors/workload/agent.actor.ts`.
 */
import { assign, setup } from 'xstate';
import type { ErrorCause } from '../kernel/coded-error.ts';
import { causeIn, crash, unbound, unboundAction, unboundWatch } from '../kernel/unbound.ts';
import type { Assignment, AgentCapacity } from './plan.ts';

export type AgentInput = AgentCapacity;

export interface AgentContext extends AgentInput {
  readonly assignments: readonly Assignment[];
}

type AgentCommand = { type: 'retire' } | { type: 'mesh.stop' };
type AgentFact =
  | { type: 'assignments.changed'; assignments: readonly Assignment[] }
  | ({ type: 'heartbeat.failed' } & ErrorCause)
  | { type: 'pairs.gone' };
export type AgentEvent = AgentCommand | AgentFact;

/** If joining takes this long, the store is stuck. */
const JOIN_TIMEOUT_MS = 30_000;
/** Longer than a pair's own LEAVE_TIMEOUT_MS. Instances still running by then are abandoned. */
const RETIRE_TIMEOUT_MS = 7_530_000;

export const agentMachine = setup({
  types: {} as { input: AgentInput; context: AgentContext; events: AgentEvent },
  actors: {
    crash,
    joinMesh: unbound<void, AgentInput>('joinMesh'),
    watchAssignments: unboundWatch<AgentEvent, { node: string }>('watchAssignments'),
    sendHeartbeats: unboundWatch<AgentEvent, { node: string }>('sendHeartbeats'),
    watchPairs: unboundWatch<AgentEvent, { node: string }>('watchPairs'),
  },
  actions: {
    assignPairs: unboundAction<{ node: string; assignments: readonly Assignment[] }>('assignPairs'),
    assignAssignments: assign((_, { assignments }: { assignments: readonly Assignment[] }) => ({
      assignments,
    })),
  },
  delays: { JOIN_TIMEOUT_MS, RETIRE_TIMEOUT_MS },
}).createMachine({
  id: 'agent',
  context: ({ input }) => ({ ...input, assignments: [] }),
  initial: 'joining',
  on: { 'mesh.stop': '.detached' },
  states: {
    joining: {
      // No onError: if the fabric rejects the join, the supervisor retries by restarting this
      // actor.
      invoke: {
        src: 'joinMesh',
        input: ({ context: { node, cpuMilli, memoryMb } }) => ({ node, cpuMilli, memoryMb }),
        onDone: 'serving',
      },
      on: { retire: 'retired' },
      after: { JOIN_TIMEOUT_MS: 'crashing' },
    },
    serving: {
      invoke: [
        { src: 'watchAssignments', input: ({ context }) => ({ node: context.node }) },
        { src: 'sendHeartbeats', input: ({ context }) => ({ node: context.node }) },
      ],
      on: {
        'assignments.changed': {
          actions: [
            {
              type: 'assignAssignments',
              params: ({ event }) => ({ assignments: event.assignments }),
            },
            {
              type: 'assignPairs',
              params: ({ context, event }) => ({
                node: context.node,
                assignments: event.assignments,
              }),
            },
          ],
        },
        'heartbeat.failed': 'crashing',
        retire: 'retiring',
      },
    },
    retiring: {
      entry: {
        type: 'assignPairs',
        params: ({ context }) => ({ node: context.node, assignments: [] }),
      },
      invoke: [
        { src: 'watchPairs', input: ({ context }) => ({ node: context.node }) },
        { src: 'sendHeartbeats', input: ({ context }) => ({ node: context.node }) },
      ],
      on: { 'pairs.gone': 'retired' },
      after: { RETIRE_TIMEOUT_MS: 'retired' },
    },
    retired: { type: 'final' },
    crashing: {
      invoke: { src: 'crash', input: causeIn },
    },
    detached: { type: 'final' },
  },
});
