/**
 * A supervisor's lifecycle as a statechart, shown in the inspector. It only documents the
 * behaviour: `supervisor.ts` is a class so that it scales to many children, and a spec checks its
 * every status change against this chart.
 */
import { setup } from 'xstate';

/** The events of `supervisorMachine`. */
export type SupervisorEvent =
  | { type: 'start' }
  /** All children are ready after start-up or a group restart. */
  | { type: 'children.started' }
  /** A child exited, and the strategy restarts a group. */
  | { type: 'group.ended' }
  /**
   * The supervisor was asked to stop or gave up, a significant child exited, or a child failed to
   * start.
   */
  | { type: 'stop' }
  | { type: 'children.stopped' }
  /** The supervisor's own shutdown timeout expired. */
  | { type: 'kill' };

/** The statechart of a supervisor's lifecycle, for display and testing. */
export const supervisorMachine = setup({
  types: {} as { events: SupervisorEvent },
}).createMachine({
  id: 'supervisor',
  initial: 'idle',
  on: { kill: '.stopped' },
  states: {
    idle: { on: { start: 'starting' } },
    starting: { on: { 'children.started': 'running', stop: 'stopping' } },
    running: { on: { 'group.ended': 'restarting', stop: 'stopping' } },
    restarting: {
      on: { 'children.started': 'running', 'group.ended': 'restarting', stop: 'stopping' },
    },
    stopping: { on: { 'children.stopped': 'stopped' } },
    stopped: { type: 'final' },
  },
});
