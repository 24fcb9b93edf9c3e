import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { Clock } from '../../../machines/kernel/clock.ts';
import {
  createEdgeGroup,
  type EdgeGroupOptions,
} from '../../../runtime/mesh/ingress/edge-group.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import {
  listPids,
  orNull,
  parentOf,
  readBootId,
  readStat,
} from '../../../runtime/workload/process/proc.ts';
import type { AppSettings } from '../../../runtime/edge/routing-table.ts';
import { startPublic } from '../../runtime/edge/public-edge.ts';
import { needs } from '../../support/needs.ts';
import { until } from '../../support/until.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

/** Its delays are a fifth of what they are. */
const hastyClock: Clock = {
  ...systemClock,
  setTimeout: (callback, ms) => systemClock.setTimeout(callback, ms / 5),
};

const isOther = (pid: number): boolean =>
  orNull(() => parentOf(pid)) === process.pid &&
  orNull(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1'))?.includes('edge-process') === true;

/** An edge of two processes. The first accepts nothing more once `leaveToOther` has resolved. */
async function startGroup(
  settings: AppSettings = {},
  clock: Clock = systemClock,
  links?: EdgeGroupOptions['links'],
) {
  const world = await startPublic({}, undefined, settings);
  const lines: string[] = [];
  const warnings: unknown[] = [];
  const { startTicks = 0 } = readStat(process.pid) ?? {};
  const group = createEdgeGroup({
    edge: world.edge,
    others: 1,
    routes: world.routes,
    certificates: world.certificates,
    links,
    accessLog: { write: (_, text) => lines.push(...text.split('\n')) },
    onFailure: () => {},
    // The instances of a spec are in its own process.
    processOf: async () => ({ pid: process.pid, startTicks, bootId: readBootId(), token: '' }),
    clock,
    random: { fraction: () => 0 },
    warn: (_, error) => warnings.push(error),
    settings: async () => ({
      allowedHosts: [],
      trustedProxies: [],
      ticketKeys: world.certificates.ticketKeys,
      hasAccessLog: true,
      relay: null,
    }),
  });
  await group.listen();
  const ask = (path = '/', app = 'app'): Promise<Response> =>
    fetch(`http://127.0.0.1:${world.localPort}/${app}${path}`, {
      headers: { connection: 'close' },
    });
  return {
    ...world,
    group,
    lines,
    others: () => listPids().filter(isOther),
    warnings,
    ask,
    async leaveToOther() {
      await until(async () => {
        await (await ask()).text();
        return lines.length > 0;
      }, 'the other process');
      await world.edge.close(0);
    },
    async [Symbol.asyncDispose]() {
      await group.close(0);
      await world[Symbol.asyncDispose]();
    },
  };
}

describe('createEdgeGroup', { ...needs('openssl'), tags: ['slow'] }, () => {
  it('serves the same routes in each process, and drains all processes', async () => {
    await using world = await startGroup();
    await world.leaveToOther();
    const slow = Promise.withResolvers<void>();
    const asked = Promise.withResolvers<void>();
    const old = await world.http((_, response) => {
      asked.resolve();
      void slow.promise.then(() => response.end('old'));
    });
    world.routes.publish('app', [old.target]);
    const answer = world.ask('/slow');
    await asked.promise;
    const next = await world.http((_, response) => void response.end('next'));
    world.routes.publish('app', [next.target]);
    let isDrained = false;
    const drained = world.routes
      .drain(old.target.instance, { deadlineMs: 60_000, clock: systemClock })
      .finally(() => (isDrained = true));
    expect(await (await world.ask()).text()).toBe('next');
    expect(isDrained).toBe(false);
    slow.resolve();
    expect(await (await answer).text()).toBe('old');
    expect(await drained).toEqual({ cancelled: 0 });
    // Each process reports its counters separately.
    const counters = () => world.group.counters().apps['app'] ?? {};
    await until(() => counters().inFlight === 0 && counters().requests > 2, 'its counters');
    const { requests, byClass } = counters();
    expect(byClass).toMatchObject({ '2xx': requests });
    expect(JSON.parse(world.lines.at(-1) ?? '')).toMatchObject({ app: 'app', status: 200 });
  });

  it("counts a client's requests across all processes", async () => {
    await using world = await startGroup({ requestsPerSecond: 1 });
    const startMs = systemClock.monotonicNow();
    await world.leaveToOther();
    await until(async () => (await world.ask()).status === 429, 'its limit');
    const rates = world.routes.routeOf('app')?.rates;
    let left = 0;
    while (rates?.spend('127.0.0.1', startMs) === true) left++;
    expect(left).toBeLessThan(10);
  });

  it('shares the list of unreachable servers with all processes', async () => {
    const links: EdgeGroupOptions['links'] = { unreachable: () => ['far'], onReachability: null };
    await using world = await startGroup({}, systemClock, links);
    await world.leaveToOther();
    const near = { ...world.upstream.target, app: 'shop', instance: 'near-1' };
    world.routes.publish('shop', [{ ...near, instance: 'far-1', machine: 'far' }, near]);
    const counted = () => world.group.counters().apps['shop'];
    for (let count = 0; count < 4; count++) expect((await world.ask('/', 'shop')).status).toBe(200);
    await until(() => counted()?.requests === 4, 'its counters');
    expect(counted()?.retries).toBe(0);
    links.onReachability?.('far', false);
    await until(async () => {
      await (await world.ask('/', 'shop')).text();
      return (counted()?.retries ?? 0) > 0;
    }, 'a request that was sent there first');
  });

  it('serves new certificates, and resumes TLS sessions of the other process', async () => {
    await using world = await startGroup();
    const first = await world.secure('a.test', { maxVersion: 'TLSv1.2' });
    const session = first.getSession();
    first.destroy();
    await world.leaveToOther();
    const second = await world.secure('a.test', { maxVersion: 'TLSv1.2', session });
    expect(second.isSessionReused()).toBe(true);
    second.destroy();
  });

  it('doubles the wait before each restart of a process that keeps exiting', async () => {
    const clock = new VirtualClock();
    await using world = await startGroup({}, clock);
    for (const [earlier, waitMs] of [1_000, 2_000, 4_000].entries()) {
      await until(() => world.others().length > 0, 'the other process');
      process.kill(world.others()[0], 'SIGKILL');
      const exits = () => world.warnings.filter((one) => String(one).includes('being restarted'));
      await until(() => exits().length > earlier, 'its exit');
      await clock.advance(waitMs - 1);
      expect(world.others()).toEqual([]);
      await clock.advance(1);
    }
  });

  it('replaces an unresponsive process', async () => {
    await using world = await startGroup({}, hastyClock);
    await until(() => world.others().length > 0, 'the other process');
    const [first = 0] = world.others();
    process.kill(first, 'SIGSTOP');
    world.routes.publish('app', [world.upstream.target]);
    await until(() => !world.others().includes(first), 'its end');
    await until(() => world.others().length > 0, 'another one');
    await world.leaveToOther();
    expect((await world.ask()).status).toBe(200);
    expect(world.warnings.join()).toContain('exited');
  });
});
