import { describe, expect, it } from 'vitest';
import { RestartWindow, backoffDelayMs } from '../../../supervisor/supervisor.ts';
import { SupervisedWorld, child, seededRandom } from '../../support/supervised.ts';

describe('RestartWindow', () => {
  it('admits intensity restarts within the period and refuses the next', () => {
    const window = new RestartWindow(3, 1000);
    expect([0, 1, 2, 3].map((nowMs) => window.admit(nowMs))).toEqual([true, true, true, false]);
  });

  it('slides: a restart older than the period no longer counts', () => {
    const window = new RestartWindow(2, 1000);
    const times = [0, 900, 1001, 1100, 1901];
    expect(times.map((nowMs) => window.admit(nowMs))).toEqual([true, true, true, false, true]);
  });

  it('counts a restart exactly one period ago, as OTP does', () => {
    const window = new RestartWindow(1, 1000);
    expect([window.admit(0), window.admit(1000), window.admit(1001)]).toEqual([true, false, true]);
  });

  it.each([
    [0, 9_999, false],
    [1, 1_900, false],
    [1, 2_002, true],
    [3, 1_001, true],
  ])(
    'keeps its latest restarts when resized to %i (at %i ms, admits: %s)',
    (intensity, nowMs, admits) => {
      const window = new RestartWindow(2, 1000);
      for (const atMs of [0, 500, 1001]) window.admit(atMs);
      expect(window.resized(intensity, 1000).admit(nowMs)).toBe(admits);
    },
  );

  it('refuses the first restart with intensity 0, and none with Infinity', () => {
    expect(new RestartWindow(0, 1000).admit(0)).toBe(false);
    const window = new RestartWindow(Infinity, 1000);
    expect(Array.from({ length: 1000 }, () => window.admit(0)).every(Boolean)).toBe(true);
  });
});

describe('intensity', () => {
  it('of 1 allows restarts for crashes that are further apart than the period', async () => {
    await using world = await SupervisedWorld.up([child('a')], { intensity: 1, periodMs: 1000 });
    for (let crash = 0; crash < 4; crash++) {
      await world.crash('a');
      await world.clock.advance(2100);
    }
    expect(world.children()).toEqual(['a:5']);
  });

  it('when exceeded, stops the other children in reverse order and exits with shutdown', async () => {
    await using world = await SupervisedWorld.up([child('a'), child('b'), child('c')]);
    await world.crash('b');
    world.reports.length = 0;
    await world.crash('b');
    expect(await world.end()).toMatchObject({
      type: 'shutdown',
      cause: { code: 'MESH_ERR_SUPERVISOR_INTENSITY_REACHED' },
    });
    expect(world.told()).toEqual([
      'crash b',
      'intensity root',
      'shutdown c',
      'shutdown a',
      'escalation root',
    ]);
  });

  it('when exceeded, escalates to the parent supervisor, which restarts the subtree', async () => {
    const sub = { id: 'sub', type: 'supervisor' as const, children: [child('x'), child('y')] };
    await using world = await SupervisedWorld.up([sub, child('b')]);
    await world.crash('sub/x', 'sub/x', 'sub/x');
    expect(world.children()).toEqual(['sub:2', 'b:1']);
    expect(world.children('root/sub')).toEqual(['x:3', 'y:2']);
    expect(world.told('intensity', 'escalation', 'exit')).toEqual([
      'intensity sub',
      'escalation sub',
      'exit sub',
    ]);
  });

  it.each([
    ['permanent', ['sub:2']],
    ['transient', ['sub:stopped']],
    ['temporary', []],
  ] as const)(
    'when exceeded by a %s supervisor, leaves its parent with the children %j',
    async (restart, expected) => {
      const sub = {
        id: 'sub',
        type: 'supervisor' as const,
        restart,
        intensity: 0,
        children: [child('x')],
      };
      await using world = await SupervisedWorld.up([sub]);
      await world.crash('sub/x');
      expect(world.children()).toEqual(expected);
    },
  );

  it('forgets dynamic children when the subtree restarts, and keeps the static ones', async () => {
    const sub = {
      id: 'sub',
      type: 'supervisor' as const,
      intensity: 0,
      children: [child('x')],
    };
    await using world = await SupervisedWorld.up([sub]);
    await world.tree.startChild('root/sub', child('dynamic'));
    await world.crash('sub/x');
    expect(world.children('root/sub')).toEqual(['x:2']);
  });

  it('counts each failed restart attempt, and does not recurse', { tags: ['slow'] }, async () => {
    let isBroken = false;
    const onStart = () => (isBroken ? 'throw' : 'up');
    await using world = await SupervisedWorld.up([child('a', { input: { onStart } })], {
      intensity: 20_000,
    });
    isBroken = true;
    await world.crash('a');
    for (let turn = 0; turn < 50 && !(await world.end()); turn++) await world.clock.advance(0);
    expect(await world.end()).toMatchObject({ type: 'shutdown' });
    expect(world.told('start_error')).toHaveLength(20_000);
  });
});

describe('backoff', () => {
  const backoff = { minMs: 100, maxMs: 1000, factor: 2, jitter: 0, resetAfterMs: 5000 };

  it('doubles from minMs to maxMs', () => {
    const delays = [0, 1, 2, 3, 4, 50].map((at) => backoffDelayMs(backoff, at, seededRandom(1)));
    expect(delays).toEqual([100, 200, 400, 800, 1000, 1000]);
  });

  it.each([
    [{}, [45, 90, 27_000]],
    [{ jitter: 0, factor: 3 }, [50, 150, 30_000]],
    [{ jitter: 0, minMs: 60_000, maxMs: undefined }, [60_000, 60_000, 60_000]],
    [{ jitter: 0, maxMs: 10 }, [10, 10, 10]],
  ])('takes the missing fields of %j from the defaults', (given, delays) => {
    const random = { fraction: () => 0.5 };
    expect([0, 1, 50].map((at) => backoffDelayMs(given, at, random))).toEqual(delays);
  });

  it('resets the delay after a minute by default', async () => {
    const children = [child('a', { backoff: { jitter: 0 } })];
    await using world = await SupervisedWorld.up(children, { intensity: 100 });
    for (const ms of [50, 60_099, 60_200, 50]) {
      await world.crash('a');
      await world.clock.advance(ms);
    }
    expect(world.reports.flatMap(({ delayMs }) => delayMs ?? [])).toEqual([50, 100, 200, 50]);
  });

  it('subtracts at most the jitter, and never exceeds maxMs', () => {
    const random = seededRandom(7);
    for (let attempt = 0; attempt < 200; attempt++) {
      const delayMs = backoffDelayMs({ ...backoff, jitter: 0.5 }, attempt, random);
      expect(delayMs).toBeLessThanOrEqual(1000);
      expect(delayMs).toBeGreaterThan(49);
    }
  });

  it('waits longer before each restart, and resets after a stable run', async () => {
    const root = { intensity: 100 };
    await using world = await SupervisedWorld.up([child('a', { backoff })], root);
    await world.crash('a');
    expect(world.children()).toEqual(['a:restarting']);
    await world.clock.advance(99);
    expect(world.children()).toEqual(['a:restarting']);
    await world.clock.advance(1);
    expect(world.children()).toEqual(['a:2']);
    await world.crash('a');
    await world.clock.advance(199);
    expect(world.children()).toEqual(['a:restarting']);
    await world.clock.advance(1);
    expect(world.children()).toEqual(['a:3']);
    await world.clock.advance(5000);
    await world.crash('a');
    await world.clock.advance(100);
    expect(world.children()).toEqual(['a:4']);
  });

  it('counts a restart when its delay expires, so a slow crash loop does not escalate', async () => {
    const slow = { ...backoff, minMs: 6000, maxMs: 6000 };
    await using world = await SupervisedWorld.up([child('a', { backoff: slow })]);
    for (let crash = 0; crash < 10; crash++) {
      await world.crash('a');
      await world.clock.advance(6000);
    }
    expect(world.children()).toEqual(['a:11']);
  });

  it('stops a group immediately and restarts it after the delay', async () => {
    const children = [child('a', { backoff }), child('b'), child('c')];
    await using world = await SupervisedWorld.up(children, { strategy: 'one_for_all' });
    await world.crash('a');
    expect(world.children()).toEqual(['a:restarting', 'b:restarting', 'c:restarting']);
    expect(world.tree.snapshotOf('root')).toMatchObject({ value: 'restarting' });
    await world.clock.advance(100);
    expect(world.children()).toEqual(['a:2', 'b:2', 'c:2']);
  });

  it('gives up on a group that keeps crashing, and reports each delay', async () => {
    const children = [child('a', { backoff }), child('b')];
    await using world = await SupervisedWorld.up(children, { strategy: 'one_for_all' });
    for (const delayMs of [100, 200]) {
      await world.crash('a');
      await world.clock.advance(delayMs);
    }
    expect(await world.end()).toMatchObject({
      cause: { code: 'MESH_ERR_SUPERVISOR_INTENSITY_REACHED' },
    });
    expect(
      world.reports.filter(({ type }) => ['backoff', 'intensity'].includes(type)),
    ).toMatchObject([
      { delayMs: 100, attempt: 1 },
      { delayMs: 200, attempt: 2 },
      { intensity: 1, periodMs: 5000, child: 'root/a' },
    ]);
  });

  it('counts a group restart for the child that crashed, and leaves temporary ones out', async () => {
    const children = [child('a', { backoff }), child('b'), child('c', { restart: 'temporary' })];
    await using world = await SupervisedWorld.up(children, { strategy: 'one_for_all' });
    await world.crash('a');
    await world.clock.advance(100);
    expect(world.children()).toEqual(['a:2', 'b:2']);
    expect(world.tree.whichChildren('root').map(({ restarts }) => restarts)).toEqual([1, 0]);
  });

  it('cancels the delay of a group when an earlier child crashes', async () => {
    const children = [child('a'), child('b', { backoff })];
    await using world = await SupervisedWorld.up(children, { strategy: 'rest_for_one' });
    await world.crash('b', 'a');
    expect(world.clock.pending).toBe(0);
    expect(world.children()).toEqual(['a:2', 'b:2']);
  });

  it('can be interrupted by stop and by terminateChild', async () => {
    await using world = await SupervisedWorld.up([child('a', { backoff }), child('b')]);
    await world.crash('a');
    expect(await world.tree.restartChild('root', 'a')).toEqual({ ok: false, reason: 'restarting' });
    expect(await world.tree.terminateChild('root', 'a')).toEqual({ ok: true });
    await world.clock.advance(60_000);
    expect(world.children()).toEqual(['a:stopped', 'b:1']);
    await world.tree.stop();
    expect(world.clock.pending).toBe(0);
  });
});
