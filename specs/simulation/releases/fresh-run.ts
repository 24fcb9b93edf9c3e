/** The right answer: actors that have run the last release from the start, under XState's `createActor`. */
import { createActor } from 'xstate';
import type { Run } from './comparison.ts';
import { INPUT, load } from './library.ts';
import { observe, type Views } from './observation.ts';
import { DEPLOYED_BY_MS, ROUNDS_BEFORE, type Program } from './program.ts';
import { World, type Host } from './world.ts';

/** Plays the rounds after the release. */
export async function playRest(world: World, host: Host, { script }: Program): Promise<Views[]> {
  await world.passUntil(DEPLOYED_BY_MS);
  const views = [await observe(world, host)];

  while (world.round < script[0].length) {
    await world.playRound(host);
    views.push(await observe(world, host));
  }
  return views;
}

export async function runFresh(program: Program): Promise<Run> {
  const world = new World(program);
  const { logic } = load(program.releases.at(-1), world);
  const options = { input: INPUT, clock: world.clock };
  const actors = new Map(
    world.keys.map((id) => [id, createActor(logic, { id, ...options }).start()]),
  );

  const host: Host = {
    send(key, event) {
      const actor = actors.get(key);
      if (actor.getSnapshot().status === 'active') actor.send(event);
    },
    read: async (key) => actors.get(key).getSnapshot(),
    suspendedKeys: async () => [],
  };

  await world.playUntilRound(host, ROUNDS_BEFORE);
  const before = await observe(world, host);
  return { before, after: await playRest(world, host, program), effects: world.effects };
}
