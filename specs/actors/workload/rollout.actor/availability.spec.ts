import { describe, expect, it } from 'vitest';
import { initialTransition, transition } from 'xstate';
import { rolloutMachine } from '../../../../machines/workload/rollout.machine.ts';
import { planRequest, slotReport } from '../../../support/fabric-world.ts';
import {
  DIGEST_A,
  DIGEST_B,
} from '../../../../runtime/built-in-machines/models/workload-samples.ts';
import { playedFiles, playedWorkload } from '../../../support/workload-tree.ts';

/** Replaces three instances. `modeOf` gives the sample mode of the nth new instance. */
async function replaceThree(strategy, modeOf) {
  const envs = [];
  const files = playedFiles({ stableMs: 100 }, () => envs.shift() ?? {});
  await using world = await playedWorkload(['node-1', 'node-2', 'node-3'], { files });
  const { fabric } = world.ports;
  const deploy = (digest) => fabric.publishPlan(planRequest({ digest, strategy, min: 3 }));
  await deploy(DIGEST_A);
  await world.clock.advance(10_000);

  envs.push(...[0, 1, 2].map((nth) => ({ SAMPLE_MODE: modeOf(nth) })));
  const routed = [];
  const unwatch = fabric.watchEndpoints((endpoints) => routed.push(endpoints));
  await deploy(DIGEST_B);
  const running = [];
  for (let step = 0; step < 150; step++) {
    await world.clock.advance(100);
    running.push(world.machine.running.length);
  }
  unwatch();
  return {
    outcome: (await fabric.history('hello')).find(({ digest }) => digest === DIGEST_B).outcome,
    minServing: Math.min(...routed.map(({ length }) => length)),
    hasSwitched: routed.flat().some(({ generation }) => generation === 2),
    maxRunning: Math.max(...running),
    digests: (await fabric.instances()).map(({ digest }) => digest),
  };
}

describe.each([
  ['stop_first', { minServing: 2, maxRunning: 3 }],
  ['blue_green', { minServing: 3, maxRunning: 6 }],
])('a %s rollout of three instances', (strategy, limits) => {
  it(`keeps ${limits.minServing} serving while the new ones start slowly`, async () => {
    const slow = (nth) => `healthy_after:${500 * (nth + 1)},sigterm_after:200`;
    expect(await replaceThree(strategy, slow)).toEqual({
      ...limits,
      outcome: 'succeeded',
      hasSwitched: true,
      digests: [DIGEST_B, DIGEST_B, DIGEST_B],
    });
  });

  it(`keeps ${limits.minServing} serving when the first new one fails`, async () => {
    const failing = (nth) => (nth === 0 ? 'never_healthy,exit_after:1000:9' : '');
    expect(await replaceThree(strategy, failing)).toEqual({
      ...limits,
      outcome: 'reverted',
      hasSwitched: false,
      digests: [DIGEST_A, DIGEST_A, DIGEST_A],
    });
  });
});

describe('a stop_first rollout whose first slot may switch', () => {
  it.each([
    [{ generation: 1, state: 'serving' }, 'replacing'],
    [{ generation: 2, state: 'draining' }, 'replacing'],
    [{ generation: 2, state: 'candidate_ready' }, 'replacing'],
    [{ generation: 2, state: 'serving' }, 'permittingNext'],
  ])('handles the report %j by moving to the state %s', (report, running) => {
    const input = { app: 'hello', generation: 2, strategy: 'stop_first', stableMs: 0 };
    const assignments = ['serve', 'hold'].map((permission, ordinal) => ({
      node: 'node-1',
      ordinal,
      permission,
    }));
    const event = { type: 'slots.changed', assignments, reports: [slotReport(report)] };
    const [first] = initialTransition(rolloutMachine, input);
    expect(transition(rolloutMachine, first, event)[0].value).toEqual({ running });
  });
});
