/**
 * A real mesh whose actors can be crashed by path: a web app under traffic, a worker on each node, a cron job, a
 * Coordinator, and a gossip peer with one contact.
 */
import { writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { nodeKeyOf } from '../../../runtime/coordinator/client/coordinator-link.ts';
import type { RunningPeer } from '../../../runtime/gossip/peer/peer-control.ts';
import { startPeer } from '../../../runtime/gossip/peer/start-peer.ts';
import { startRelay } from '../../../runtime/gossip/relay/relay.ts';
import type { MeshOptions } from '../../../runtime/mesh/compose.ts';
import type { Mesh } from '../../../runtime/mesh/mesh.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { homeIdOf } from '../../../runtime/system/home.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import type { InstanceView } from '../../../runtime/workload/mesh-status.ts';
import { stateText } from '../../../supervisor/describe.ts';
import type { Tree, TreeNode } from '../../../supervisor/index.ts';
import { repetitions } from '../repetitions.ts';
import { seeded } from '../seeded.ts';
import { eventually, until } from '../until.ts';
import { processesOf } from './processes-of.ts';
import { deploymentOf, meshWorld } from './world.ts';

/** It answers late, so that a request is always in progress, and SIGTERM ends it without waiting for that request. */
const WEB = `process.getBuiltinModule('node:http')
  .createServer((request, response) => setTimeout(() => response.end(), request.method === 'POST' ? 50 : 0))
  .listen(process.env.PORT, '127.0.0.1');`;
const HEALTH = { warmupMs: 0, stableMs: 20 };
/** Random delays, such as the two seconds before a gossip session, use only this part of their range. */
const FRACTION_MAX = 0.1;
const BACKOFF_MS = 10;
const REPEAT_MS = 300;

/** For each activity: the actor that performs it, and the states of that actor in which a crash can be placed. */
const ACTIVITIES = {
  rollout: {
    actor: /node-\d\/web$/,
    states: ['starting', 'probing', 'promoting', 'onTrial', 'relieving'],
  },
  renewal: { actor: /@certificates\//, states: ['renewing'] },
  'outgoing handshake': {
    actor: /requesters\//,
    states: ['opening', 'awaitingAvailable', 'deduplicating'],
  },
  'incoming handshake': { actor: /responders\//, states: ['admitting', 'serving', 'sending'] },
};

export type Activity = keyof typeof ACTIVITIES;

const nodesOf = (node: TreeNode): TreeNode[] =>
  node.children.flatMap((one) => [one, ...nodesOf(one)]);
/** A path without its instance id, generation or peer id, such as `mesh/rollouts/web` or `mesh/gossip/requesters/`. */
const nameOf = ({ path }: TreeNode): string =>
  path.replace(/(?:-[\da-f]{8}|@\d+|[\da-f.]{32,})$/, '');
const pidsOf = (all: readonly { readonly pid: number | null }[]) =>
  all.map(({ pid }) => pid).toSorted();
/** These actors exist only during a deployment or a gossip session. */
const isShortLived = (name: string): boolean => /\/(?:rollouts|requesters|responders)\//.test(name);

/** Without a pause, the requests keep a core busy. */
const PAUSE_MS = repetitions(10, 0);

/** One POST after the other, which the edge never repeats. `stop` resolves to the failures. */
function startTraffic(url: string) {
  const agent = new Agent({ keepAlive: true });
  const failures: string[] = [];
  let isOver = false;
  const post = () =>
    new Promise<unknown>((resolve) => {
      request(url, { method: 'POST', agent }, (response) => resolve(response.resume().statusCode))
        .on('error', resolve)
        .end();
    });
  const run = async () => {
    while (!isOver) {
      const answer = await post();
      if (answer !== 200) failures.push(String(answer));
      if (PAUSE_MS > 0) await wait(PAUSE_MS);
    }
    agent.destroy();
    return failures;
  };
  const done = run();
  return { stop: () => ((isOver = true), done) };
}

/** Makes a peer ask its only contact. A session whose requester crashed before a checkpoint fails, but the next must not. */
async function expectSession(
  peer: RunningPeer,
  tree: Tree,
  root: string,
  hasCrashed: () => boolean,
): Promise<void> {
  const [{ peerId }] = await peer.peers();
  const requester = `${root}/requesters/${peerId}`;
  // A requester repeats a lost question after a minute, and three times at most. This event makes it do so at once.
  const repeat = { type: 'relay.reached', mayHaveLost: true };
  using _ = setInterval(() => hasCrashed() && tree.send(requester, repeat), REPEAT_MS);
  const isIdle = (): boolean => tree.countChildren(`${root}/requesters`).specs === 0;
  const ask = async (): Promise<string> => {
    await until(isIdle, 'the end of an earlier session');
    let outcome: string | undefined;
    const unwatch = tree.watch(requester, ({ reason }) => {
      if (reason?.type === 'normal') outcome ??= tree.snapshotOf(requester).value;
    });
    await until(() => {
      if (outcome === undefined && isIdle())
        tree.send(`${root}/sync`, { type: 'peer.heard', peer: peerId });
      return outcome !== undefined;
    }, `the end of ${requester}`).finally(unwatch);
    return outcome;
  };
  if ((await ask()) !== 'done') expect(await ask()).toBe('done');
}

export interface ChaosOptions {
  readonly coordinator: 'built-in' | 'own';
  readonly nodes: number;
  readonly seed: number;
}

export async function chaosWorld({ coordinator, nodes, seed }: ChaosOptions) {
  const counts = { web: 1, worker: nodes };
  await using stack = new AsyncDisposableStack();
  const world = stack.use(await meshWorld());
  const homeId = homeIdOf(world.home);
  const next = seeded(seed);
  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(next() * items.length)];

  // Only the supervisors' backoffs are shortened, which their jitter tells from other timers.
  const backoffs = new Set<number>();
  const clock: Clock = {
    ...systemClock,
    setTimeout: (fn, ms) => systemClock.setTimeout(fn, backoffs.has(ms) ? BACKOFF_MS : ms),
  };
  const random = { ...systemRandom, fraction: () => FRACTION_MAX * systemRandom.fraction() };
  // Mail that a crashed inbox had leased comes back when the lease ends.
  const relay = await startRelay({ path: ':memory:', limits: { leaseMs: 200 } });
  stack.defer(() => relay.stop());
  const contact = await startPeer({ home: world.file('contact'), relay: relay.url, random });
  stack.defer(() => contact.stop());

  const script = (name: string, text: string) => (
    writeFileSync(world.file(name), text),
    world.file(name)
  );
  const shell = { command: 'sh', args: ['{binary}'] };
  const samples = {
    web: { binary: script('web.js', WEB), manifest: { identity: 'required', health: HEALTH } },
    worker: {
      binary: script('worker.sh', 'exec sleep 3600'),
      manifest: { type: 'worker', identity: 'none', runtime: shell, health: HEALTH },
    },
    job: {
      binary: script('job.sh', 'true'),
      manifest: { schedule: '0 0 1 1 *', identity: 'none', runtime: shell },
    },
  };
  const digests: Record<string, string> = {};
  for (const [name, sample] of Object.entries(samples))
    digests[name] = await world.spore({ name, version: '1.0.0', ...sample });

  const options: Partial<MeshOptions> = {
    nodes,
    clock,
    random,
    peer: { relay: relay.url, announce: true },
  };
  if (coordinator === 'built-in') Object.assign(options, { builtInCoordinator: true });
  else {
    const nodeKeys = [Buffer.from((await nodeKeyOf(world.home)).publicKey).toString('hex')];
    const workloads = [{ app: 'web', digest: digests['web'] }];
    const owner = { trustDomain: 'mesh.local', nodeKeys, workloads };
    Object.assign(options, { ownCoordinator: { folder: join(world.home, 'coordinator'), owner } });
  }

  let mesh: Mesh;
  const start = async (): Promise<void> => {
    mesh = await world.start(options);
    mesh.tree.onReport((report) => report.type === 'backoff' && backoffs.add(report.delayMs));
    // The root gives up after five restarts in five seconds, by design. All other supervisors keep their limits.
    await mesh.tree.changeFlags('mesh', { intensity: Infinity });
  };
  const live = (): TreeNode[] => nodesOf(mesh.tree.describe());
  const shapeOf = (): string[] =>
    live()
      .filter(({ path }) => !isShortLived(path))
      .map((node) => `${nameOf(node)} ${node.status}`)
      .toSorted();

  async function expectDeployed({ app, generation }): Promise<void> {
    await until(
      async () => (await mesh.history(app))[0]?.outcome !== 'pending',
      `the deployment of ${app}`,
    );
    expect((await deploymentOf(mesh, app, generation)).deployment).toMatchObject({
      outcome: 'succeeded',
      reason: null,
    });
  }

  /** Waits until all apps are reported as running, and checks that against the processes. Resolves to the instances. */
  async function expectTrueStatus(): Promise<InstanceView[]> {
    let instances: InstanceView[] = [];
    await eventually(async () => {
      const apps = await mesh.apps();
      instances = apps.flatMap((app) => app.instances);
      expect(
        apps.map((app) => [
          app.app,
          app.state,
          app.instances.map(({ state }) => state),
          app.endpoints.length,
        ]),
      ).toEqual([
        ['job', 'scheduled', [], 0],
        ...Object.entries(counts).map(([app, count]) => [
          app,
          'running',
          Array(count).fill('healthy'),
          count,
        ]),
      ]);
      expect(pidsOf(processesOf(homeId))).toEqual(pidsOf(instances));
    });
    return instances;
  }

  /** One message in each direction. */
  async function expectDelivery(): Promise<void> {
    for (const [from, to] of [
      [mesh.peer, contact],
      [contact, mesh.peer],
    ]) {
      const { id } = await from.post({ text: 'hello' });
      await until(
        async () => (await to.messages({ limit: 4 })).some((row) => row.id === id),
        'a message',
      );
    }
  }

  async function expectRenewal(): Promise<void> {
    const { path } = live().find((node) => ACTIVITIES.renewal.actor.test(node.path));
    const serial = () => mesh.tree.snapshotOf(path)?.context.certificate?.serialNumber;
    await until(() => serial() !== undefined, 'a certificate');
    const before = serial();
    await until(
      () => (mesh.tree.send(path, { type: 'renew' }), ![before, undefined].includes(serial())),
      'a renewal',
    );
  }

  let versions = 0;
  /** Each starts its activity, and resolves when that has succeeded. */
  const perform: Record<Activity, (hasCrashed: () => boolean) => Promise<void>> = {
    rollout: async () => {
      const digest = await world.spore({
        name: 'web',
        version: `1.${++versions}.0`,
        ...samples.web,
      });
      await expectDeployed(await mesh.run({ app: 'web', digest, min: 1, max: 1 }));
    },
    renewal: expectRenewal,
    'outgoing handshake': (hasCrashed) =>
      expectSession(mesh.peer, mesh.tree, 'mesh/gossip', hasCrashed),
    'incoming handshake': (hasCrashed) =>
      expectSession(contact, contact.tree, 'peer/gossip', hasCrashed),
  };

  await start();
  // Otherwise a defect that blocks `stop()` would hang the spec instead of failing it.
  stack.defer(() => mesh.tree.stop());
  for (const [one, other] of [
    [mesh.peer, contact],
    [contact, mesh.peer],
  ])
    await one.addPeer({ publicKey: (await other.info()).publicKey });
  await mesh.run({ app: 'job', digest: digests['job'] });
  for (const [app, count] of Object.entries(counts))
    await expectDeployed(await mesh.run({ app, digest: digests[app], min: count, max: count }));
  await expectTrueStatus();
  const shape = shapeOf();
  const expectShape = () => eventually(() => expect(shapeOf()).toEqual(shape));

  /** Kills all actors that have these names, in the order of the names. Resolves to how many were alive. */
  async function kill(names: readonly string[]): Promise<number> {
    const victims = names.flatMap((name) => live().filter((node) => nameOf(node) === name));
    const killed = await Promise.all(victims.map(({ path }) => mesh.tree.kill(path)));
    return killed.filter(Boolean).length;
  }

  async function crashIdle(names: readonly string[]): Promise<void> {
    const before = pidsOf(await mesh.ps());
    expect(await kill(names)).toBeGreaterThan(0);
    await expectShape();
    expect(pidsOf(await expectTrueStatus())).toEqual(before);
  }

  /** Runs `work` while the web app gets requests. The edge's data plane outlives its actor, so none may ever fail. */
  async function underTraffic<Result>(work: () => Promise<Result>): Promise<Result> {
    const traffic = startTraffic(`${mesh.edgeUrl}/web/`);
    const result = await work().finally(() => traffic.stop());
    expect(await traffic.stop()).toEqual([]);
    return result;
  }

  async function expectRestart(app: string, instances: readonly InstanceView[]): Promise<void> {
    const killed = pidsOf(instances.filter((one) => one.app === app));
    for (const pid of killed) process.kill(pid, 'SIGKILL');
    await until(
      async () => (await mesh.ps()).every(({ pid }) => !killed.includes(pid)),
      `the end of ${app} to be noticed`,
    );
    await expectTrueStatus();
  }

  /** Stops the mesh right after another crash, and starts it again for the next round. */
  async function expectStop(names: readonly string[]): Promise<void> {
    await kill(names);
    let isStopped = false;
    const stopped = mesh.stop().finally(() => (isStopped = true));
    await until(() => isStopped, 'stop() to return');
    await stopped;
    expect(processesOf(homeId)).toEqual([]);
    await start();
    await expectTrueStatus();
    await expectShape();
  }

  /** Runs `crash`, and then checks that every part of the mesh works. */
  async function survive(
    names: readonly string[],
    when: string,
    crash: () => Promise<void>,
  ): Promise<void> {
    const app = names.some((name) => name.endsWith('/worker')) ? 'worker' : 'web';
    try {
      const instances = await underTraffic(async () => {
        await crash();
        await expectShape();
        return expectTrueStatus();
      });
      await expectRestart(app, instances);
      await underTraffic(async () => {
        await expectDeployed(await mesh.restart(app));
        await expectDelivery();
        expect((await Array.fromAsync(mesh.runJob('job'))).at(-1)).toMatchObject({ exitCode: 0 });
        await expectShape();
      });
      await expectStop(names);
    } catch (cause) {
      throw new Error(`The mesh did not recover from a crash of ${names.join(' and ')} ${when}.`, {
        cause,
      });
    }
  }

  const opened = stack.move();
  return {
    /** One of the items, selected by the seed. */
    pick,
    /** The names of all long-lived actors and supervisors, from the live tree. */
    names: [...new Set(live().map(nameOf))].filter((name) => !isShortLived(name)),

    /** Crashes the actors of an idle mesh, which must keep its processes. */
    crash: (...names: string[]) => survive(names, 'while it was idle', () => crashIdle(names)),

    /** Like `crash`, but each actor recovers before the next one crashes. */
    crashInTurn: (names: readonly string[]) =>
      survive(names, 'one after the other', async () => {
        for (const name of names) await crashIdle([name]);
      }),

    /** Crashes the actors as soon as the activity reaches a state that the seed selects. */
    crashDuring(activity: Activity, ...names: string[]): Promise<void> {
      const { actor, states } = ACTIVITIES[activity];
      // A rollout's actor is certain to exist only while traffic is switched.
      const state = pick(names[0] === 'mesh/rollouts/web' ? ['promoting', 'onTrial'] : states);
      return survive(names, `in the state ${state} of the ${activity}`, async () => {
        let killed: Promise<number> | undefined;
        const crashInState = ({ value }): void => {
          if (stateText(value).endsWith(state)) killed ??= kill(names);
        };
        using watches = new DisposableStack();
        const follow = ({ path }): void => {
          if (actor.test(path)) watches.defer(mesh.tree.subscribe(path, crashInState));
        };
        for (const node of live()) follow(node);
        watches.defer(mesh.tree.onReport((report) => report.type === 'start' && follow(report)));
        await perform[activity](() => killed !== undefined);
        expect(await killed).toBeGreaterThan(0);
      });
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}
