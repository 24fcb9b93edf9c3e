import { assign, createMachine } from 'xstate';

/** Keeps its input and the data of one event, and returns both. */
export default createMachine({
  context: ({ input }) => ({ input }),
  initial: 'open',
  states: {
    open: {
      on: { keep: { target: 'kept', actions: assign({ data: ({ event }) => event.data }) } },
    },
    kept: { on: { finish: 'finished' } },
    finished: { type: 'final' },
  },
  output: ({ context }) => context,
});
