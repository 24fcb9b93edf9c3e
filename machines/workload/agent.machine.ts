/**
 * The agent of one node. Decides when the node is part of the mesh, and keeps one agent/app pair for
 * each slot that the fabric assigns to it. `retire` ends everything that runs on the node; `mesh.stop`
 * lets go of it and leaves it running. The node itself stays known until its lease ends, so that its
 * slots are its own again when it comes back in time.
 * Bound by `actors/workload/agent.actor.ts`.
 */
import { assign, setup } from 'xstate';
import type { ErrorCause } from '../kernel/coded-error.ts';
import { causeIn, crash, unbound, unboundAction, unboundWatch } from '../kernel/unbound.ts';
import type { Assignment, NodeCapacity } from './plan.ts';

export type AgentInput = NodeCapacity;

export interface AgentContext extends AgentInput {
  readonly assignments: readonly Assignment[];
}

type AgentCommand = { type: 'retire' } | { type: 'mesh.stop' };
type AgentFact =
  | { type: 'assignments.changed'; assignments: readonly Assignment[] }
  | ({ type: 'heartbeat.failed' } & ErrorCause)
  | { type: 'pairs.gone' };
export type AgentEvent = AgentCommand | AgentFact;

/** A node that cannot join by then has a store that hangs. */
const JOIN_TIMEOUT_MS = 30_000;
/** A pair gives up on its instances before (LEAVE_TIMEOUT_MS); what has not gone by then is left behind. */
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
      // No onError: a fabric that refuses is asked again by the supervisor's restart.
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
