/** The short version of `scenarios/chaos.spec.ts`. */
import { it } from 'vitest';
import { chaosWorld } from '../../support/mesh/chaos.ts';

it('a mesh survives crashes of its supervisors', { tags: ['slow'] }, async () => {
  await using world = await chaosWorld({ coordinator: 'built-in', nodes: 1, seed: 1 });
  // The root restarts all of its other children after the first one.
  await world.crash(world.names[0]);
  await world.crashDuring(
    'outgoing handshake',
    'mesh/gossip/requesters',
    'mesh/agents/node-1/@certificates',
  );
});
