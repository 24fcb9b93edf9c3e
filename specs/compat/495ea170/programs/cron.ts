import { Cron } from 'croner';
import { startTree } from 'mycelium-mesh';
import { assign, fromCallback, fromPromise, setup, waitFor } from 'xstate';

/** Writes a report whenever it is time, and never two at once. */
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

const tree = await startTree(
  {
    id: 'office',
    type: 'supervisor',
    // Every second; '0 7 * * 1-5' is seven o'clock on working days.
    children: [{ id: 'reporter', logic: reporterMachine, input: { pattern: '* * * * * *' } }],
  },
  { stopOnSignals: true },
);
await waitFor(tree.actor('office/reporter'), ({ context }) => context.written > 0);
await tree.stop();
