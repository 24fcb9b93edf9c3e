import { Cron } from 'croner';
import { startTree } from 'mycelium-actors';
import { assign, fromCallback, fromPromise, setup, waitFor } from 'xstate';

/** Writes a report on a schedule, one at a time. */
const reporterMachine = setup({
  types: {} as {
    input: { pattern: string };
    context: { pattern: string; written: number };
    events: { type: 'due' };
  },
  actors: {
    schedule: fromCallback<{ type: 'due' }, string>(({ input, sendBack }) => {
      const job = new Cron(input, () => sendBack({ type: 'due' }));
      return () => job.stop();
    }),
    writeReport: fromPromise(async () => console.log('report written')),
  },
}).createMachine({
  id: 'reporter',
  context: ({ input }) => ({ ...input, written: 0 }),
  invoke: { src: 'schedule', input: ({ context }) => context.pattern },
  initial: 'waiting',
  states: {
    waiting: { on: { due: 'writing' } },
    writing: {
      invoke: {
        src: 'writeReport',
        onDone: {
          target: 'waiting',
          actions: assign({ written: ({ context }) => context.written + 1 }),
        },
      },
    },
  },
});

const tree = await startTree({
  id: 'office',
  type: 'supervisor',
  // Runs every second. For 7:00 on weekdays, use '0 7 * * 1-5'.
  children: [{ id: 'reporter', logic: reporterMachine, input: { pattern: '* * * * * *' } }],
});
await waitFor(tree.actor('office/reporter'), ({ context }) => context.written > 0);
await tree.stop();
