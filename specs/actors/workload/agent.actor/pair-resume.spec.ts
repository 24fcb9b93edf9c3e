import { describe, expect, it } from 'vitest';
import { agentAppChildSpec, createAgentAppLogic } from '../../../../actors/workload/agent.actor.ts';
import { createInstanceLogic } from '../../../../actors/workload/instance.actor.ts';
import type { WorkloadPorts } from '../../../../actors/workload/ports/instance.ts';
import type { AgentAppContext } from '../../../../machines/workload/agent-app.machine.ts';
import type { InstanceRecord } from '../../../../machines/workload/instance-record.ts';
import type { Assignment, SlotReport } from '../../../../machines/workload/plan.ts';
import { createTree } from '../../../../supervisor/index.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { seededRandom } from '../../../support/supervised.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';
import {
  DIGEST_B,
  SLOT,
  assignment,
  instanceRecord,
} from '../../../../runtime/built-in-machines/models/workload-samples.ts';

const PATH = 'mesh/agents/node-1/hello';

const newWorld = (desired: Assignment | null, journal = new MemoryJournal(), startMs?: number) => ({
  journal,
  clock: new VirtualClock(startMs),
  /** What the fabric holds of the slot's instances. */
  records: [],
  desired,
  /** Revisions of which a launch was tried; each fails. */
  tried: [],
  reports: [],
});

/** The same disk in the next runtime; the time of the first one stands still from here on. */
const afterKill = ({ journal, clock, desired }, downMs = 0) =>
  newWorld(desired as Assignment, new MemoryJournal(journal.image()), clock.now() + downMs);

/** A runtime with the pair of one slot, of which every launch fails. */
async function runtime(world) {
  const ports = {
    clock: world.clock,
    random: { hex: () => '00', fraction: () => 0 },
    fabric: {
      history: async () => [],
      instances: async () => world.records,
      recordInstance: async (record: InstanceRecord) => {
        world.tried.push(record);
        throw new Error('The disk is full.');
      },
      reportSlot: async (report: SlotReport) => void world.reports.push(report),
    },
    tree: { snapshotOf: () => undefined, send: () => true, terminateChild: async () => ({}) },
  } as unknown as WorkloadPorts;
  const logic = createAgentAppLogic(ports, createInstanceLogic(ports));
  const pair = agentAppChildSpec(logic, SLOT, () => world.desired);
  const tree = createTree(
    { id: 'mesh', type: 'supervisor', children: [agents([pair])] },
    { clock: world.clock, random: seededRandom(1), journal: world.journal },
  );
  await tree.start();
  await world.clock.advance(0);
  return {
    tree,
    context: () =>
      (tree.snapshotOf(PATH) as unknown as { readonly context: AgentAppContext }).context,
  };
}

const agents = (children: readonly ReturnType<typeof agentAppChildSpec>[]) => ({
  id: 'agents',
  type: 'supervisor' as const,
  children: [{ id: 'node-1', type: 'supervisor' as const, children }],
});

/** Fails seven times in a row, and has half a second of its eighth wait behind it. */
async function crashLooping() {
  const world = newWorld(assignment());
  const { context } = await runtime(world);
  while (context().failures < 7) await world.clock.advance(50);
  await world.clock.advance(1_500);
  return world;
}

describe('an agent/app pair whose runtime was killed', () => {
  it('reports nothing for a starting instance of an app that has since been stopped', async () => {
    const world = newWorld(null);
    world.records = [instanceRecord({ role: 'candidate', process: null, port: null })];
    const { tree } = await runtime(world);
    await world.clock.advance(60_000);
    expect(world.reports).toEqual([]);
    await tree.stop();
  });

  it('resumes its crash loop, and waits only for the remaining backoff', async () => {
    const first = await crashLooping();
    const next = afterKill(first, 500);
    const { context } = await runtime(next);
    const { waitMs, failures } = context();
    expect([failures, next.tried.length]).toEqual([7, 0]);
    expect(waitMs).toBeGreaterThan(0);
    expect(waitMs).toBeLessThanOrEqual(3_200 - 2_000 + 50);
    await next.clock.advance((waitMs ?? 0) - 1);
    expect(next.tried).toHaveLength(0);
    await next.clock.advance(1);
    expect(next.tried).toHaveLength(1);
    expect(context()).toMatchObject({ failures: 8, waitMs: null });
  });

  it('retries immediately if its backoff expired during the downtime', async () => {
    const next = afterKill(await crashLooping(), 60_000);
    await runtime(next);
    expect(next.tried).toHaveLength(1);
  });

  it('resets its failure history if another revision is now assigned', async () => {
    const next = afterKill(await crashLooping());
    next.desired = assignment({ digest: DIGEST_B, generation: 2 });
    const { context } = await runtime(next);
    expect(next.tried.map(({ digest }) => digest)).toEqual([DIGEST_B]);
    expect(context()).toMatchObject({ failures: 1, generation: 2 });
  });

  it('restarts the revision that it last served while the next one is on hold', async () => {
    const served = instanceRecord({
      role: 'active',
      process: { pid: 7, startTicks: 7, bootId: 'b', token: '00'.repeat(16) },
    });
    const first = newWorld(assignment({ digest: DIGEST_B, generation: 2, permission: 'hold' }));
    first.records = [served];
    await runtime(first);
    await first.clock.advance(2_000);
    // Whatever ended the runtime ended its instances with it.
    const next = afterKill(first);
    await runtime(next);
    expect(next.tried.map(({ digest }) => digest)).toEqual([served.digest]);
  });
});
