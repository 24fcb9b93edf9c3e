import { reply } from 'mycelium-actors';
import { assign, createMachine } from 'xstate';

export const fail = () => {
  throw new Error('Crashed on request.');
};

export const counter = createMachine({
  id: 'counter',
  context: { n: 0 },
  on: {
    add: {
      actions: [
        assign({ n: ({ context }) => context.n + 1 }),
        reply(({ context }) => ({ type: 'added', n: context.n })),
      ],
    },
    crash: { actions: assign(fail) },
  },
});
