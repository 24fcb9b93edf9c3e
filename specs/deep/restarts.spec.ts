/** A runtime that sleeps, or comes back as another: what it left, and what it finds. */
import { describe, expect, it } from 'vitest';
import { HEARTBEAT_MS, LEASE_MS } from '../../machines/workload/plan.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { isSettled, pidsOf, startMeshProcess } from '../support/mesh/process.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { until } from '../support/until.ts';

const POLL_MS = 50;

describe('a runtime that is stopped for longer than a lease', () => {
  it('continues with the same instances, and serves throughout', async () => {
    await using world = await meshWorld();
    const digest = await world.spore({ version: '1.0.0' });
    await using mesh = await startMeshProcess(world.home);
    await mesh.control.run({ app: 'hello', digest, min: 3, max: 3 });
    await until(() => isSettled(mesh.control, digest), 'three instances serve');
    const before = await pidsOf(mesh.control);
    await mesh.pause(LEASE_MS + 5_000);
    const deadline = performance.now() + LEASE_MS + 2 * HEARTBEAT_MS;
    while (performance.now() < deadline) {
      const { endpoints } = await mesh.control.status('hello');
      expect(endpoints).toHaveLength(3);
      expect((await fetch(`${mesh.edgeUrl}/hello/version`)).status).toBe(200);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    expect(await pidsOf(mesh.control)).toEqual(before);
    expect((await mesh.control.status('hello')).state).toBe('running');
  });
});

describe('a mesh that restarts with fewer agents', () => {
  it('stops the instances of the removed agents, and places their slots on the remaining ones', async () => {
    await using world = await meshWorld();
    const digest = await world.spore({ version: '1.0.0' });
    const first = await world.start({ nodes: 3 });
    await deploy(first, digest);
    const [kept] = (await first.ps()).filter(({ node }) => node === 'node-1');
    await first.detach();
    const before = processesOf(homeIdOf(world.home)).map(({ pid }) => pid);
    expect(before).toHaveLength(3);

    const second = await world.start({ nodes: 1 });
    const left = processesOf(homeIdOf(world.home)).map(({ pid }) => pid);
    expect(before.filter((pid) => left.includes(pid))).toEqual([kept?.pid]);
    await until(() => isSettled(second, digest), 'all three slots are served by one node');
    const rows = await second.ps();
    expect(rows.map(({ node }) => node)).toEqual(['node-1', 'node-1', 'node-1']);
    expect(rows.map(({ pid }) => pid)).toContain(kept?.pid);
    const alive = processesOf(homeIdOf(world.home)).map(({ pid }) => pid);
    expect(alive.toSorted()).toEqual(await pidsOf(second));
  });
});
