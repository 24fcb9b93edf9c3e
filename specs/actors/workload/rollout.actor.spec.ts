import { describe, expect, it } from 'vitest';
import { createActor } from 'xstate';
import type { AppView, Fabric } from '../../../actors/workload/ports/fabric.ts';
import {
  createRolloutLogic,
  rolloutChild,
  rolloutsSpec,
} from '../../../actors/workload/rollout.actor.ts';
import { PHASE_TIMEOUT_MS, rolloutMachine } from '../../../machines/workload/rollout.machine.ts';
import { createFabric } from '../../../runtime/workload/fabric/fabric.sqlite.ts';
import { createTree } from '../../../supervisor/index.ts';
import {
  inMemory,
  join,
  planRequest,
  slotReport,
  type FabricWorld,
} from '../../support/fabric-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';
import {
  requestModel,
  rolloutModel,
} from '../../../runtime/built-in-machines/models/workload-models.ts';
import { seededRandom } from '../../support/supervised.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';
import { playedWorkload } from '../../support/workload-tree.ts';

const PENDING = { generation: 1, outcome: 'pending' };

modelWalk(rolloutMachine, {
  models: [rolloutModel('blue_green'), rolloutModel('stop_first'), requestModel],
  bind: (gates) => {
    let listener: (view: AppView | null) => void;
    const notify = (view) => listener({ plan: { app: 'hello', generation: 1 }, ...view });
    /** A worker without a slot, which the rollout sees with each view of the app. */
    const ofWorker = { changes: [{ kind: 'with', generation: 1 }], outcome: 'pending' };
    const worker = { plan: { max: 1 }, assignments: [], reports: [], deployments: [ofWorker] };
    const fabric: Partial<Fabric> = {
      watchPlans: (onPlans) => {
        onPlans([{ app: 'hello' }, { app: 'hello-worker', ties: { partOf: 'hello' } }]);
        return () => undefined;
      },
      // The first view comes when the model says so.
      watchApp: (app, given) => {
        if (app === 'hello') listener = given;
        else given(worker);
        return () => undefined;
      },
      permit: () => gates.wait('permitSlots'),
      endDeployment: async () => ({ outcome: await gates.wait('endDeployment') }),
    };
    const steps = {
      check: () => gates.wait('checkRequest'),
      rescue: () => gates.wait('rescueDatabases'),
      awaitTurn: () => gates.wait('awaitTurn'),
      release: () => gates.wait('runRelease'),
      publish: () => gates.wait('publishPlan'),
      record: () => gates.wait('recordFailure'),
    };
    return {
      logic: createRolloutLogic({ fabric: fabric as Fabric, requests: { stepsOf: () => steps } }),
      facts: {
        'slots.changed': ({ assignments, reports, isAhead }) => {
          ofWorker.outcome = isAhead ? 'pending' : 'succeeded';
          notify({ assignments, reports, deployments: [PENDING] });
        },
        'deployment.ended': ({ outcome }) => notify({ deployments: [{ ...PENDING, outcome }] }),
      },
    };
  },
});

/** A runtime with one rollout. */
async function runtime({ fabric }: FabricWorld, journal: MemoryJournal, clock: VirtualClock) {
  const plan = await fabric.plan('hello');
  if (!plan) throw new Error('There is no plan.');
  const spec = rolloutsSpec(createRolloutLogic({ fabric }));
  const tree = createTree(spec, { clock, random: seededRandom(1), journal });
  await tree.start();
  await tree.startChild('rollouts', rolloutChild(plan));
  return tree;
}

describe.each([
  { first: 'its watch', isWatchLate: false },
  { first: 'its own request', isWatchLate: true },
])('a rollout that learns the outcome from $first', ({ isWatchLate }) => {
  const nothing = () => undefined;
  const deploy = (fabric: Fabric) => fabric.publishPlan(planRequest({ version: '2.0.0' }));
  const stop = (fabric: Fabric) => fabric.stopApp('hello');

  it.each([
    { slot: 'serving', meanwhile: nothing, state: 'succeeded' },
    { slot: 'failed', meanwhile: nothing, state: 'reverted' },
    { slot: 'serving', meanwhile: deploy, state: 'superseded' },
    { slot: 'failed', meanwhile: deploy, state: 'superseded' },
    { slot: 'serving', meanwhile: stop, state: 'stopped' },
  ])('ends in $state when its slot is $slot', async ({ slot, meanwhile, state }) => {
    await using world = inMemory();
    const { fabric, clock } = world;
    await join(world, 'node-1');
    const plan = await fabric.publishPlan(planRequest({ max: 1 }));
    let isEnding = false;
    const racing: Partial<Fabric> = {
      ...fabric,
      watchApp: (app, listener) =>
        fabric.watchApp(app, (view) => (isEnding && isWatchLate ? undefined : listener(view))),
      endDeployment: async (...request) => {
        isEnding = true;
        await meanwhile(fabric);
        const ended = await fabric.endDeployment(...request);
        await settle();
        return ended;
      },
    };
    const logic = createRolloutLogic({ fabric: racing as Fabric });
    const actor = createActor(logic, { clock, input: rolloutChild(plan, 0).input }).start();
    await fabric.reportSlot(slotReport({ state: slot }));
    await clock.advance(1_000);
    await settle();
    expect(actor.getSnapshot()).toMatchObject({ status: 'done', value: state });
  });
});

describe('a rollout whose server is removed', () => {
  async function start(request = {}) {
    const world = inMemory();
    const { fabric, clock } = world;
    await join(world, 'node-1');
    const plan = await fabric.publishPlan(planRequest({ min: 1, max: 1, ...request }));
    const input = rolloutChild(plan, 0).input;
    createActor(createRolloutLogic({ fabric }), { clock, input }).start();
    const after = async (ms: number) => {
      await settle();
      await clock.advance(ms);
      await settle();
      return (await fabric.history('hello'))[0];
    };
    return { ...world, after };
  }

  it.each(['blue_green', 'stop_first'])(
    'never succeeds without an instance: %s',
    async (strategy) => {
      await using world = await start({ strategy });
      await world.fabric.removeServer('local');
      expect(await world.after(1_000)).toMatchObject({ outcome: 'pending' });
      expect(await world.after(PHASE_TIMEOUT_MS)).toMatchObject({
        outcome: 'failed',
        reason: { code: 'MESH_ERR_ROLLOUT_TIMEOUT' },
      });
    },
  );

  it('fails immediately if the volume was on that server', async () => {
    await using world = await start({ dataOn: 'local' });
    await world.fabric.removeServer('local');
    expect((await world.after(0)).reason).toMatchObject({ code: 'MESH_ERR_DATA_MISSING' });
  });

  it('permits a replacement slot during the switch', async () => {
    await using world = await start();
    const { fabric } = world;
    await fabric.reportSlot(slotReport({ state: 'candidate_ready' }));
    await world.after(0);
    await fabric.removeServer('local');
    await join(world, 'node-2');
    await fabric.reportSlot(slotReport({ node: 'node-2', state: 'candidate_ready' }));
    await world.after(0);
    expect(await fabric.assignments('hello')).toMatchObject([{ permission: 'serve' }]);
  });
});

describe('a rollout', () => {
  it('keeps its original timeout for unresponsive slots after its runtime is killed', async () => {
    await using world = inMemory();
    await join(world, 'node-1');
    await world.fabric.publishPlan(planRequest());
    const journal = new MemoryJournal();
    const before = new VirtualClock();
    await runtime(world, journal, before);
    await before.advance(PHASE_TIMEOUT_MS / 2);

    // The time of the first runtime stands still from here on, as if it had been killed.
    const disk = new MemoryJournal(journal.image());
    const after = new VirtualClock(before.now());
    const next = await runtime(world, disk, after);
    await after.advance(PHASE_TIMEOUT_MS / 2 - 1);
    expect((await world.fabric.history('hello'))[0]?.outcome).toBe('pending');
    await after.advance(1);
    await settle();
    expect((await world.fabric.history('hello'))[0]).toMatchObject({
      reason: { code: 'MESH_ERR_ROLLOUT_TIMEOUT' },
    });
    await next.stop();
    expect(disk.recordOf('rollouts/hello@1')).toBeUndefined();
  });

  it('rereads the fabric if it crashes after resuming', async () => {
    await using world = inMemory();
    await join(world, 'node-1');
    await world.fabric.publishPlan(planRequest());
    const journal = new MemoryJournal();
    journal.forge(
      'rollouts/hello@1',
      JSON.stringify({
        format: 1,
        machine: 'rollout',
        savedAtMs: 0,
        snapshot: {
          status: 'active',
          value: 'crashing',
          historyValue: {},
          context: { app: 'hello', generation: 1, assignments: [], reports: [], isSeen: true },
          children: {
            '0.rollout.crashing': {
              src: 'crash',
              snapshot: { status: 'active', input: { message: 'silent' } },
            },
          },
        },
      }),
    );
    const tree = await runtime(world, journal, world.clock);
    await world.clock.advance(100);
    expect(journal.quarantined()).toMatchObject([{ code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED' }]);
    expect(tree.snapshotOf('rollouts/hello@1')).toMatchObject({ value: { running: 'proving' } });
    await tree.stop();
  });
});

it('is restarted when the store fails, and deploys what was planned meanwhile', async () => {
  const clock = new VirtualClock();
  const fabric = createFabric({ path: ':memory:', clock });
  let isDamaged = true;
  const damaged = new Proxy(fabric, {
    get: (target, name: keyof Fabric) => {
      if (name === 'sweep' && isDamaged) return () => Promise.reject(new Error('malformed'));
      const method = target[name] as (...given: unknown[]) => unknown;
      return method.bind(target);
    },
  });
  await using world = await playedWorkload(['node-1'], { fabric: damaged }, clock);
  const restarts: string[] = [];
  world.tree.onReport((report) => {
    if (report.type === 'restart') restarts.push(report.path);
  });
  // It fails after a second, and starts again a second later.
  await clock.advance(1_100);
  isDamaged = false;
  await fabric.publishPlan(planRequest({ min: 1 }));
  await clock.advance(20_000);
  expect(restarts).toEqual(['mesh/deployment-controller']);
  expect((await fabric.history('hello'))[0]).toMatchObject({ outcome: 'succeeded' });
});
