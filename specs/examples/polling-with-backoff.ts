import { startTree } from 'mycelium-actors';
import { fromPromise, setup } from 'xstate';

/** Simulates a server that is down at first, then busy, then finished. */
const answers = ['down', 'down', 'busy', 'finished'];
const readStatus = async (): Promise<string> => {
  const status = answers.shift() ?? 'finished';
  if (status === 'down') throw new Error('The server does not answer.');
  return status;
};

/**
 * Polls until the work is finished. There is no `onError`, so a failed request crashes the actor.
 */
const pollerMachine = setup({
  actors: { readStatus: fromPromise(readStatus) },
  delays: { pause: 10 },
}).createMachine({
  id: 'poller',
  initial: 'asking',
  states: {
    asking: {
      invoke: {
        src: 'readStatus',
        onDone: [
          { guard: ({ event }) => event.output === 'finished', target: 'finished' },
          { target: 'waiting' },
        ],
      },
    },
    waiting: { after: { pause: 'asking' } },
    finished: { type: 'final' },
  },
});

const tree = await startTree(
  {
    id: 'work',
    type: 'supervisor',
    intensity: 10,
    autoShutdown: 'any_significant',
    children: [
      {
        id: 'poller',
        logic: pollerMachine,
        significant: true,
        backoff: { minMs: 10, maxMs: 60_000, factor: 2, jitter: 0, resetAfterMs: 60_000 },
      },
    ],
  },
  {
    onReport: (report) => {
      if (report.type === 'backoff') console.log(`no answer, again in ${report.delayMs} ms`);
    },
  },
);
await tree.ended;
console.log('finished');
