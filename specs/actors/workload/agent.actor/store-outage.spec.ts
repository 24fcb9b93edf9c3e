/**
 * The store of a mesh cannot be used for a while: what lives goes on, and nothing is moved afterwards.
 * @module-tag slow
 */
import { describe, expect, it } from 'vitest';
import type { Fabric } from '../../../../actors/workload/ports/fabric.ts';
import { fabricError } from '../../../../machines/workload/fabric-errors.ts';
import { createFabric } from '../../../../runtime/workload/fabric/fabric.sqlite.ts';
import { planRequest } from '../../../support/fabric-world.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';
import { playedWorkload, workloadTree } from '../../../support/workload-tree.ts';

const AGENTS = ['node-1', 'node-2', 'node-3'];
const DEPLOY_MS = 20_000;

/** A fabric whose every call is refused while `isDown` is set; watches know the last state. */
function outageOf(fabric: Fabric) {
  const outage = { isDown: false, fabric };
  outage.fabric = new Proxy(fabric, {
    get: (target, name: keyof Fabric) => {
      const method = target[name] as (...given: unknown[]) => unknown;
      return (...given: unknown[]): unknown => {
        if (!outage.isDown || name === 'close' || name.startsWith('watch'))
          return method.apply(target, given);
        const error = fabricError('MESH_ERR_FABRIC_UNAVAILABLE', `${name} got no answer.`);
        return Promise.reject(error);
      };
    },
  });
  return outage;
}

const where = async (fabric: Fabric): Promise<string[]> =>
  (await fabric.endpoints('hello')).map(({ node: agent, instance }) => `${agent} ${instance}`);

describe('a store outage', () => {
  it.each([12_000, 57_000, 600_000])(
    'of %i ms neither stops nor moves any instance',
    async (outageMs) => {
      const clock = new VirtualClock();
      const outage = outageOf(createFabric({ path: ':memory:', clock }));
      await using world = await playedWorkload(AGENTS, { fabric: outage.fabric }, clock);
      await outage.fabric.publishPlan(planRequest({ min: 3 }));
      await clock.advance(DEPLOY_MS);
      const before = await where(outage.fabric);
      expect(before).toHaveLength(3);
      outage.isDown = true;
      await clock.advance(outageMs);
      outage.isDown = false;
      await clock.advance(60_000);
      expect(await where(outage.fabric)).toEqual(before);
      expect(world.machine.running).toHaveLength(3);
      expect(world.warnings.filter((line) => line.startsWith('heartbeat'))).toHaveLength(3);
    },
  );

  it('does not prevent a later plan from being deployed', async () => {
    const clock = new VirtualClock();
    const outage = outageOf(createFabric({ path: ':memory:', clock }));
    await using world = await playedWorkload(AGENTS, { fabric: outage.fabric }, clock);
    outage.isDown = true;
    // It is started anew while nothing can be read.
    world.tree.send('mesh/agents/node-1/@agent', { type: 'heartbeat.failed' });
    await clock.advance(60_000);
    outage.isDown = false;
    await clock.advance(60_000);
    await outage.fabric.publishPlan(planRequest({ min: 3 }));
    await clock.advance(DEPLOY_MS);
    expect(await where(outage.fabric)).toHaveLength(3);
    expect((await outage.fabric.history('hello'))[0]).toMatchObject({ outcome: 'succeeded' });
  });

  it('at startup leaves no running instance unsupervised', async () => {
    const clock = new VirtualClock();
    const fabric = createFabric({ path: ':memory:', clock });
    await using world = await playedWorkload(AGENTS, { fabric }, clock);
    await fabric.publishPlan(planRequest({ min: 3 }));
    await clock.advance(DEPLOY_MS);
    const before = await where(fabric);
    const stopped = world.tree.stop();
    await clock.advance(1_000);
    await stopped;
    let refused = 0;
    const joinRefused = new Proxy(fabric, {
      get: (target, name: keyof Fabric) =>
        name === 'registerAgent'
          ? () => {
              refused++;
              return Promise.reject(fabricError('MESH_ERR_FABRIC_UNAVAILABLE', 'No answer.'));
            }
          : target[name],
    });
    const next = workloadTree({ ...world.ports, fabric: joinRefused }, AGENTS);
    const started = next.start();
    await clock.advance(1_000);
    await started;
    await clock.advance(10_000);
    expect(refused).toBe(3);
    expect(await where(fabric)).toEqual(before);
    const [first] = world.machine.running;
    world.machine.end(first?.identity.pid ?? 0);
    await clock.advance(10_000);
    expect(world.machine.running).toHaveLength(3);
    expect(await where(fabric)).toHaveLength(3);
    const ended = next.stop();
    await clock.advance(1_000);
    await ended;
  });
});
