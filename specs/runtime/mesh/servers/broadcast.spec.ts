import { expect, it } from 'vitest';
import { broadcast } from '../../../../runtime/mesh/servers/broadcast.ts';

it.each([
  [false, ['a2', 'joining'], ['back', 'failing']],
  [true, ['a2', 'back', 'joining'], ['failing']],
])('with asksAll %s, gets answers from %j and none from %j', async (asksAll, answering, silent) => {
  const machines = {
    view: () => ['a', 'a2', 'back', 'failing'].map((name) => ({ name })),
    others: () => ['a2', 'failing', 'joining'],
    links: { json: async (name) => (name === 'failing' ? Promise.reject(new Error(name)) : name) },
  };
  const found = await broadcast({ machines, machine: 'a', ports: { warn() {} } }, '/x', {
    asksAll,
  });
  expect([[...found.answers.values()], found.silent]).toEqual([answering, silent]);
});
