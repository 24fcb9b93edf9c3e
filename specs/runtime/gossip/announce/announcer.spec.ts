import nacl from 'tweetnacl';
import { describe, expect, it } from 'vitest';
import { BY_RENEWAL } from '../../../../machines/workload/certificate-rules.ts';
import {
  BURST_MAX,
  POST_PERIOD_MS,
  INCIDENTS_EVERY_MS,
  announcerSpec,
} from '../../../../runtime/gossip/announce/announcer.ts';
import { createPeerApi } from '../../../../runtime/gossip/peer/peer-api.ts';
import { peerPaths } from '../../../../runtime/gossip/peer/peer-home.ts';
import { OwnKeys } from '../../../../runtime/gossip/signer.ts';
import { openPeerStore } from '../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { createTree } from '../../../../supervisor/index.ts';
import { inMemory, join, planRequest, slotReport } from '../../../support/fabric-world.ts';
import { seededRandom } from '../../../support/supervised.ts';
import { until } from '../../../support/until.ts';
import { DIGEST_B } from '../../../../runtime/built-in-machines/models/workload-samples.ts';

const { secretKey } = nacl.sign.keyPair.fromSeed(new Uint8Array(32).fill(5));
const reason = {
  code: 'MESH_ERR_INSTANCE_EXITED',
  message: 'The process said PASSWORD=hunter2.',
  logTail: ['PASSWORD=hunter2'],
};

async function announcing() {
  const world = inMemory();
  const { fabric, clock } = world;
  await join(world, 'node-1');
  const own = new OwnKeys('mesh', secretKey);
  const store = await openPeerStore({ path: ':memory:', clock });
  const paths = peerPaths('/nowhere');
  const api = createPeerApi({ store, own, clock, home: '/nowhere', paths });
  const openIncidents: unknown[] = [];
  const incidents = [];
  const parts = {
    incidents: async () => incidents,
    fabric,
    api,
    store,
    clock,
    warn: (_: string, e: unknown) => openIncidents.push(e),
  };
  const start = async () => {
    const spec = { id: 'root', type: 'supervisor', children: [announcerSpec(parts)] } as const;
    const started = createTree(spec, { clock, random: seededRandom(1) });
    await started.start();
    return started;
  };
  let tree = await start();
  return {
    ...world,
    noticed: openIncidents,
    incidents,
    stop: () => tree.stop(),
    restart: async () => {
      await tree.stop();
      tree = await start();
    },
    said: async () => {
      await until(
        async () => (
          await clock.advance(0),
          tree.snapshotOf('root/announcer')?.value !== 'running'
        ),
      );
      return (await api.messages({ limit: 1_000 })).map(({ text }) => text);
    },
    [Symbol.asyncDispose]: async () => {
      await tree.stop();
      await store.close();
      await fabric.close();
    },
  };
}

describe('Announcer', () => {
  it('announces a restart for certificate renewal only if it fails', async () => {
    await using world = await announcing();
    for (const [at, outcome] of ['succeeded', 'reverted'].entries()) {
      await world.fabric.publishPlan(planRequest({ restart: true, origin: { by: BY_RENEWAL } }));
      await world.fabric.endDeployment('hello', at + 1, outcome, at === 0 ? null : reason);
    }
    expect(await world.said()).toEqual([expect.stringMatching(/^reverted .*generation 2/)]);
  });

  it('does not announce events from before it started', async () => {
    await using world = await announcing();
    await world.stop();
    await world.fabric.publishPlan(planRequest());
    await world.fabric.endDeployment('hello', 1, 'reverted', reason);
    const since = new Date(world.clock.now()).toISOString();
    world.incidents.push({ kind: 'job', app: 'dump', machine: null, text: '', since });
    await world.clock.advance(1_000);
    await world.restart();
    await world.clock.advance(INCIDENTS_EVERY_MS);
    expect(await world.said()).toEqual([]);
  });

  it('announces failed jobs, unreachable servers and their recovery once, without job output', async () => {
    await using world = await announcing();
    const since = new Date(world.clock.now()).toISOString();
    const poll = async () => {
      await world.clock.advance(INCIDENTS_EVERY_MS);
      return world.said();
    };
    world.incidents.push(
      { kind: 'job', app: 'dump', machine: 'one', text: 'PASSWORD=hunter2', since },
      { kind: 'machine', app: null, machine: null, text: 'two is silent', since },
      { kind: 'crash', app: 'shop', machine: null, text: 'PASSWORD=hunter2', since },
    );
    const begun = ['the job dump on one has failed', 'two is silent'];
    expect([await poll(), await poll()]).toEqual([begun, begun]);
    world.incidents.length = 0;
    expect(await poll()).toEqual([
      ...begun,
      'the job dump on one is no longer failing',
      'resolved: two is silent',
    ]);
  });

  it('announces a finished deployment once, even across a restart', async () => {
    await using world = await announcing();
    await world.fabric.publishPlan(planRequest());
    await world.fabric.reportSlot(slotReport());
    expect(await world.said()).toEqual([]);
    await world.fabric.endDeployment('hello', 1, 'succeeded', null);
    const text = expect.stringMatching(
      /^deployed hello 1\.0\.0 \([0-9a-f]{12}\), generation 1, 1 of 1 healthy$/,
    ) as string;
    expect(await world.said()).toEqual([text]);
    await world.restart();
    await world.fabric.reportSlot(slotReport({ restarts: 1 }));
    expect(await world.said()).toEqual([text]);
  });

  it('announces the error code of a revert or failure, but no program output', async () => {
    await using world = await announcing();
    await world.fabric.publishPlan(planRequest());
    await world.fabric.endDeployment('hello', 1, 'reverted', reason);
    const [first] = await world.said();
    expect(first).toContain('failed to deploy hello 1.0.0');
    const good = await world.fabric.publishPlan(planRequest());
    await world.fabric.endDeployment('hello', good.generation, 'succeeded', null);
    const next = planRequest({ digest: DIGEST_B, version: '2.0.0' });
    const bad = await world.fabric.publishPlan(next);
    await world.fabric.endDeployment('hello', bad.generation, 'reverted', reason);
    const announced = await world.said();
    expect(announced.join('\n')).toContain('reverted hello 2.0.0');
    expect(announced.join('\n')).toContain(': MESH_ERR_INSTANCE_EXITED');
    expect(announced.join('\n')).not.toContain('hunter2');
  });

  it('announces a crash loop once an hour, and the recovery', async () => {
    await using world = await announcing();
    await world.fabric.publishPlan(planRequest());
    const loop = slotReport({ state: 'crash_looping', reason, restarts: 5 });
    await world.fabric.reportSlot(loop);
    const first = 'hello is in a crash loop on node-1, restarted 5 times: MESH_ERR_INSTANCE_EXITED';
    expect(await world.said()).toEqual([first]);
    await world.fabric.reportSlot({ ...loop, restarts: 6 });
    expect(await world.said()).toEqual([first]);
    await world.fabric.reportSlot(slotReport({ state: 'launching', restarts: 6 }));
    await world.fabric.reportSlot(slotReport({ restarts: 6 }));
    await world.fabric.reportSlot(slotReport({ restarts: 6, updatedAtMs: 1 }));
    expect((await world.said()).slice(1)).toEqual([
      'hello has recovered from its crash loop on node-1',
    ]);
  });

  it('drops announcements over its rate limit, and reports how many', async () => {
    await using world = await announcing();
    for (let app = 0; app < BURST_MAX + 4; app++) {
      await world.fabric.publishPlan(planRequest({ app: `app-${String(app)}` }));
      await world.fabric.endDeployment(`app-${String(app)}`, 1, 'succeeded', null);
      await world.said();
    }
    expect(await world.said()).toHaveLength(BURST_MAX);
    await world.clock.advance(POST_PERIOD_MS);
    await world.fabric.publishPlan(planRequest({ app: 'last' }));
    await world.fabric.endDeployment('last', 1, 'succeeded', null);
    const last = (await world.said()).at(-1);
    expect(last).toMatch(/^deployed last .*\n\(4 further events were not posted\)$/);
  });

  it('forgets a removed app, and ignores events after it stops', async () => {
    await using world = await announcing();
    await world.fabric.publishPlan(planRequest());
    await world.fabric.stopApp('hello');
    await world.fabric.removeApp('hello');
    await world.stop();
    await world.fabric.publishPlan(planRequest());
    await world.fabric.endDeployment('hello', 1, 'succeeded', null);
    expect(await world.said()).toEqual([]);
    expect(world.noticed).toEqual([]);
  });
});
