/** A room with a ban, and a way to queue a page's event behind that ban. */
import { assign, createMachine } from 'xstate';
import { until } from '../until.ts';

export const BANNING = {
  logic: createMachine({
    context: ({ input }) => input?.kept ?? { list: [], banned: '' },
    on: {
      add: { actions: assign({ list: ({ context, event }) => [...context.list, event] }) },
      ban: { actions: assign({ banned: ({ event }) => event.name }) },
    },
  }),
  allow: ({ banned }, user) => user !== banned,
};

/**
 * Pauses `room/1`, bans eve, and calls each function, which posts one event that `allow` still admits.
 * Resolves when all of them are queued.
 */
export async function queueBehindBan(tree, ...posts) {
  await tree.sendDurably('room/1', { type: 'ban', name: '' }, { until: 'applied' });
  await tree.cluster.pause('room/1');
  await tree.sendDurably('room/1', { type: 'ban', name: 'eve' });

  const answers = [];
  for (const post of posts) {
    const waiting = 1 + answers.push(post());
    await until(async () => (await tree.cluster.overview()).mail.waiting === waiting);
  }
  return { answers: Promise.all(answers) };
}
