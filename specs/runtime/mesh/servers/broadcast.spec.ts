import { expect, it } from 'vitest';
import { broadcast } from '../../../../runtime/mesh/servers/broadcast.ts';

it.each([
  [false, ['a2', 'joining'], ['back', 'failing']],
  [true, ['a2', 'back', 'joining'], ['failing']],
])(
  'broadcast with queriesAll %s gets responses from %j, and reports %j as unreachable',
  async (queriesAll, responding, unreachable) => {
    const servers = {
      view: () => ['a', 'a2', 'back', 'failing'].map((name) => ({ name })),
      others: () => ['a2', 'failing', 'joining'],
      links: {
        json: async (name) => (name === 'failing' ? Promise.reject(new Error(name)) : name),
      },
    };
    const found = await broadcast({ servers, server: 'a', ports: { warn() {} } }, '/x', {
      queriesAll,
    });
    expect([[...found.responses.values()], found.unreachable]).toEqual([responding, unreachable]);
  },
);
