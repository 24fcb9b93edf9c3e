import { expect, it, onTestFinished } from 'vitest';
import { createActor } from 'xstate';
import { createEdgeLogic } from '../../../../actors/workload/edge.actor.ts';
import { parseManifestSource } from '../../../../machines/workload/manifest.schema.ts';
import { RoutingTable } from '../../../../runtime/edge/routing-table.ts';
import { readAppSettings } from '../../../../runtime/mesh/ingress/app-settings.ts';
import { inMemory, join, planRequest } from '../../../support/fabric-world.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

/** Version 1 has succeeded, and version 2 is pending. The rate limit of a version is its number. */
async function rollout({ lost = '' } = {}) {
  const world = inMemory();
  const [{ fabric }, clock, routes] = [world, new VirtualClock(), new RoutingTable()];
  const manifest = async ([version]) => {
    if (version === lost) throw new Error('The package is lost.');
    return { health: { startTimeoutMs: 0 }, edge: { requestsPerSecond: Number(version) } };
  };
  let publishEndpoints, edge;
  const restart = () => {
    edge?.stop();
    const logic = createEdgeLogic({
      fabric: { ...fabric, watchEndpoints: (one) => ((publishEndpoints = one), () => {}) },
      routes,
      clock,
      settingsOf: (plan) => readAppSettings(fabric, { manifest }, plan),
      openListener: () => ({ listen: async () => ({ port: 80 }), close: async () => {} }),
    });
    edge = createActor(logic).start();
  };
  onTestFinished(() => (edge.stop(), world[Symbol.asyncDispose]()));
  const deploy = (version, max = 1) =>
    fabric.publishPlan(planRequest({ digest: String(version).repeat(64), min: 1, max }));
  /** The version whose settings apply while instances of these generations serve. */
  async function versionFor(...generations) {
    await clock.advance(0);
    const url = 'http://127.0.0.1:9';
    publishEndpoints(
      generations.map((generation) => ({
        app: 'hello',
        instance: `hello-${generation}`,
        url,
        generation,
      })),
    );
    return routes.routeOf('hello').settings.requestsPerSecond;
  }
  restart();
  await join(world, 'a');
  await deploy(1);
  await fabric.endDeployment('hello', 1, 'succeeded', null);
  await deploy(2);
  return { fabric, deploy, restart, versionFor };
}

it("an app's edge settings switch together with its traffic, in both directions", async () => {
  const { versionFor } = await rollout();
  expect([await versionFor(1), await versionFor(1, 2), await versionFor(1)]).toEqual([1, 2, 1]);
});

it('queued requests get the edge settings of the version that they wait for', async () => {
  const { versionFor } = await rollout();
  expect(await versionFor()).toBe(2);
});

it("the serving version's settings are found after a restart, even if it was superseded", async () => {
  const { deploy, restart, versionFor } = await rollout();
  await deploy(2, 3);
  restart();
  expect([await versionFor(1), await versionFor(2)]).toEqual([1, 2]);
});

it('the instances of a reverted deployment get the settings of the previous version', async () => {
  const { fabric, deploy, versionFor } = await rollout();
  await fabric.endDeployment('hello', 2, 'reverted', {
    code: 'MESH_ERR_TEST',
    message: 'It crashed.',
  });
  expect(await versionFor(3)).toBe(1);
  await deploy(3);
  expect([await versionFor(3), await versionFor(4)]).toEqual([1, 3]);
});

it('the new edge settings apply if the previous package is lost', async () => {
  const { versionFor } = await rollout({ lost: '1' });
  expect(await versionFor(1)).toBe(2);
});

it.each([
  [{}, undefined],
  [{ drainTimeoutMs: 60_000 }, true],
  [{ drainTimeoutMs: '10s' }, true],
])('readAppSettings with %j sets drainsStreams to %s', async (fields, drains) => {
  const manifest = async () => parseManifestSource({ name: 'a', version: '1.0.0', ...fields });
  const fabric = { history: async () => [], gate: async () => ({}) };
  const settingsFor = await readAppSettings(fabric, { manifest }, {});
  expect(settingsFor([]).drainsStreams).toBe(drains);
});

it.each([
  [{ stopTimeoutMs: 1000 }, 60_000],
  [{ stopTimeoutMs: 90_000 }, 140_000],
  [{ stopTimeoutMs: 90_000, edge: { waitMs: 5 } }, 5],
])('with %j, requests wait %i ms for the next instance', async (fields, waitMs) => {
  const manifest = async () => ({ health: { startTimeoutMs: 30_000 }, ...fields });
  const fabric = { history: async () => [], gate: async () => ({}) };
  const settings = await readAppSettings(fabric, { manifest }, planRequest());
  expect(settings([]).waitMs).toBe(waitMs);
});
