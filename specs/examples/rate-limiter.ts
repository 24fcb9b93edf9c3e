import { reply, startTree, type Asked } from 'mycelium-actors';
import { assign, setup } from 'xstate';

/** Allows two calls a minute. */
const limiterMachine = setup({
  types: {} as {
    context: { left: number };
    events: Asked<{ type: 'take' }, { type: 'taken'; isAllowed: boolean }>;
  },
  delays: { period: 60_000 },
}).createMachine({
  id: 'limiter',
  context: { left: 2 },
  initial: 'counting',
  states: {
    counting: {
      after: { period: { target: 'counting', reenter: true, actions: assign({ left: 2 }) } },
    },
  },
  on: {
    take: {
      actions: [
        reply(({ context }) => ({ type: 'taken', isAllowed: context.left > 0 })),
        assign({ left: ({ context }) => Math.max(0, context.left - 1) }),
      ],
    },
  },
});

const tree = await startTree({
  id: 'api',
  type: 'supervisor',
  children: [{ id: 'limiter', logic: limiterMachine }],
});
for (const call of [1, 2, 3]) {
  const { isAllowed } = await tree.ask('api/limiter', { type: 'take' });
  console.log(`call ${call}: ${isAllowed ? 200 : 429}`);
}
await tree.stop();
