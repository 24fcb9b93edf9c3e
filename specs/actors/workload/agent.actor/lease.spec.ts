import { describe, expect, it } from 'vitest';
import { DEFAULT_SETTINGS } from '../../../../machines/workload/instance-rules.ts';
import { HEARTBEAT_MS, LEASE_MS } from '../../../../machines/workload/plan.ts';
import { planRequest } from '../../../support/fabric-world.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';
import { playedWorkload, type PlayedWorkload } from '../../../support/workload-tree.ts';

const AGENTS = ['node-1'];
/** From the plan to its success, with a warm-up and the time that it is watched. */
const DEPLOY_MS = 1_000 + DEFAULT_SETTINGS.stableMs;

/** A machine that sleeps: the wall clock goes on, timers and the monotonic clock do not. */
class SleepyClock extends VirtualClock {
  #sleptMs = 0;

  override now(): number {
    return super.now() + this.#sleptMs;
  }

  sleep(ms: number): void {
    this.#sleptMs += ms;
  }
}

async function deployed(world: PlayedWorkload): Promise<string> {
  await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
  await world.clock.advance(DEPLOY_MS);
  const [instance = 'none', ...others] = await serving(world);
  expect(others).toEqual([]);
  return instance;
}

const serving = async ({ ports }: PlayedWorkload): Promise<string[]> =>
  (await ports.fabric.endpoints('hello')).map(({ instance }) => instance);

describe('agent heartbeats', () => {
  it('restore the missing endpoint of a serving instance', async () => {
    await using world = await playedWorkload(AGENTS);
    const instance = await deployed(world);
    const before = await world.ports.fabric.endpoints('hello');
    await world.ports.fabric.switchEndpoints([], [instance]);
    await world.clock.advance(HEARTBEAT_MS);
    const after = await world.ports.fabric.endpoints('hello');
    expect(after).toMatchObject(before.map(({ url }) => ({ instance, url })));
  });

  it('do not restore the endpoint of a draining instance', async () => {
    const drain = () => new Promise<never>(() => {});
    await using world = await playedWorkload(AGENTS, {
      requests: { drain, setAvailable: () => undefined },
    });
    await deployed(world);
    await world.ports.fabric.stopApp('hello');
    await world.clock.advance(HEARTBEAT_MS + 1);
    expect(await world.ports.fabric.instances()).toMatchObject([{ role: 'active' }]);
    expect(await serving(world)).toEqual([]);
    await world.clock.advance(2 * LEASE_MS);
    expect(await world.ports.fabric.instances()).toEqual([]);
  });

  it('resume immediately when an agent restarts after a crash', async () => {
    await using world = await playedWorkload(AGENTS);
    const instance = await deployed(world);
    await world.ports.fabric.switchEndpoints([], [instance]);
    const failure = { type: 'heartbeat.failed', message: 'as told' };
    world.tree.send('mesh/agents/node-1/@agent', failure);
    await world.clock.advance(500);
    expect(await serving(world)).toEqual([instance]);
  });
});

describe('lease expiry', () => {
  it('removes no instance when the server sleeps for longer than the lease', async () => {
    const clock = new SleepyClock();
    await using world = await playedWorkload(AGENTS, {}, clock);
    const instance = await deployed(world);
    // Once within the grace after a start, once well after it.
    for (const awakeMs of [1_000, 4 * LEASE_MS]) {
      await clock.advance(awakeMs);
      clock.sleep(3_600_000);
      for (let passed = 0; passed < 3 * LEASE_MS; passed += 500) {
        await clock.advance(500);
        expect(await serving(world)).toEqual([instance]);
      }
    }
    expect(world.machine.running).toHaveLength(1);
  });

  it('makes the agent rejoin, and its slots are served again', async () => {
    await using world = await playedWorkload(AGENTS);
    const instance = await deployed(world);
    await world.ports.fabric.removeAgent('node-1');
    expect(await serving(world)).toEqual([]);
    await world.clock.advance(2 * LEASE_MS);
    expect(await world.ports.fabric.agents()).toMatchObject([{ node: 'node-1' }]);
    const [next] = await serving(world);
    expect(next).toMatch(/^hello-/);
    expect(next).not.toBe(instance);
    expect(world.machine.running).toHaveLength(1);
  });

  it('deletes the slot reports, which the agent resends after rejoining', async () => {
    await using world = await playedWorkload(AGENTS);
    const instance = await deployed(world);
    const { fabric } = world.ports;
    // The agent hears nothing of it before its slot is back, as on a machine that was cut off.
    world.tree.send('mesh/agents/node-1/@agent', { type: 'heartbeat.failed', message: 'as told' });
    await world.clock.advance(1);
    await fabric.removeAgent('node-1');
    expect(await fabric.slotReports('hello')).toEqual([]);
    await world.clock.advance(HEARTBEAT_MS);
    expect(await serving(world)).toEqual([instance]);
    expect(await fabric.slotReports('hello')).toMatchObject([{ state: 'serving' }]);
  });

  it('moves the slots of a dead agent to other agents', async () => {
    await using world = await playedWorkload(['node-1', 'node-2']);
    await world.ports.fabric.registerAgent({ node: 'gone', cpuMilli: 0, memoryMb: 0 });
    await world.ports.fabric.publishPlan(planRequest({ min: 3 }));
    await world.clock.advance(DEPLOY_MS);
    const agentsOf = async (): Promise<string[]> =>
      (await world.ports.fabric.assignments('hello')).map(({ node: agent }) => agent);
    expect(await agentsOf()).toContain('gone');
    await world.clock.advance(2 * LEASE_MS);
    expect(await agentsOf()).not.toContain('gone');
    expect(await agentsOf()).toHaveLength(3);
  });
});

describe('the exit of an instance', () => {
  it('prunes old logs, but keeps those of recorded instances', async () => {
    await using world = await playedWorkload(AGENTS);
    const instance = await deployed(world);
    const [running] = world.machine.running;
    world.machine.end(running?.identity.pid ?? 0);
    await world.clock.advance(2_000);
    expect(world.pruned).toEqual([{ app: 'hello', keep: [] }]);
    const [next] = await serving(world);
    expect(next).not.toBe(instance);
    await world.ports.fabric.publishPlan(planRequest({ max: 1, restart: true }));
    await world.clock.advance(20_000);
    expect(world.pruned.at(-1)).toEqual({ app: 'hello', keep: await serving(world) });
    expect(world.warnings).toEqual([]);
  });
});
