/** Any actor or supervisor of a mesh may crash at any time. `support/mesh/chaos.ts` has the checks that follow each crash. */
import { describe, it } from 'vitest';
import { chaosWorld, type Activity } from '../support/mesh/chaos.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';

const SEEDS =
  process.env['MESH_CHAOS_SEED']?.split(',').map(Number) ?? [1, 2, 3].slice(0, repetitions(1, 3));
const PAIRS = repetitions(2, 10);
const CRASHES_PER_ACTIVITY = repetitions(1, 4);

/** For each activity: the long-lived actors that take part in it, and the one that exists only meanwhile. */
const INVOLVED: readonly [Activity, RegExp, ...string[]][] = [
  ['rollout', /agents|rollouts|deployment-controller/, 'mesh/rollouts/web'],
  ['renewal', /coordinator|@certificates/],
  ['outgoing handshake', /gossip/, 'mesh/gossip/requesters/'],
  ['incoming handshake', /gossip/, 'mesh/gossip/responders/'],
];

/** These tasks restart independently, so one's crash cannot repair another. They share the checks that follow a crash. */
const isBackgroundTask = (name: string): boolean => /^mesh\/background\/(?!jobs)/.test(name);

// runtime/mesh/chaos.spec.ts is the short version.
describe.each(SEEDS)('with seed %i, a mesh survives', NIGHTLY, (seed) => {
  it('a crash of each actor and supervisor in turn', async () => {
    await using world = await chaosWorld({ coordinator: 'built-in', nodes: 1, seed });
    await world.crashInTurn(world.names.filter(isBackgroundTask));
    for (const name of world.names) if (!isBackgroundTask(name)) await world.crash(name);
  });

  it('a crash of each actor of its own Coordinator, and one during a renewal', async () => {
    await using world = await chaosWorld({ coordinator: 'own', nodes: 1, seed });
    const names = world.names.filter((name) => name.includes('coordinator'));
    for (const name of names) await world.crash(name);
    for (let count = 0; count < CRASHES_PER_ACTIVITY; count++)
      await world.crashDuring('renewal', world.pick(names), world.pick(world.names));
  });

  it('random pairs of crashes, also during rollouts, renewals and handshakes', async () => {
    await using world = await chaosWorld({ coordinator: 'built-in', nodes: 2, seed });
    const any = (): string => world.pick(world.names);
    for (let count = 0; count < PAIRS; count++) await world.crash(any(), any());
    for (const [activity, pattern, ...shortLived] of INVOLVED) {
      const involved = world.names.filter((name) => pattern.test(name));
      for (const name of shortLived) await world.crashDuring(activity, name);
      for (let count = 0; count < CRASHES_PER_ACTIVITY; count++)
        await world.crashDuring(activity, world.pick(involved), any());
    }
  });
});
