import { describe, expect, it } from 'vitest';
import type { DownEvent, SupervisorSpec, WatchEvent } from '../../supervisor/index.ts';
import { SupervisedWorld, child, deafMachine } from '../support/supervised.ts';
import { settle } from '../support/virtual-clock.ts';

const sub: SupervisorSpec = { id: 'sub', type: 'supervisor', children: [child('x')] };

const monitored = (world: SupervisedWorld, path = 'root/a') => {
  const seen: DownEvent[] = [];
  const demonitor = world.tree.monitor(path, (event) => seen.push(event));
  return { seen, demonitor };
};

describe('monitor', () => {
  it.each([
    ['crash', 'error'],
    ['finish', 'normal'],
  ])('reports the exit reason once when an incarnation receives %s: %s', async (event, type) => {
    await using world = await SupervisedWorld.up([child('a')], { intensity: 9 });
    const { seen } = monitored(world);
    await world.notify('a', event);
    expect(seen).toMatchObject([{ path: 'root/a', incarnation: 1, reason: { type } }]);
    await world.notify('a', event);
    expect(seen).toHaveLength(1);
  });

  it('reports shutdown for a stopped child, and killed for one that does not stop in time', async () => {
    await using world = await SupervisedWorld.up([
      child('a'),
      child('b', { logic: deafMachine, shutdown: 10 }),
    ]);
    const a = monitored(world);
    const b = monitored(world, 'root/b');
    const stopped = world.tree.stop();
    await world.clock.advance(10);
    await stopped;
    expect([a.seen[0]?.reason.type, b.seen[0]?.reason.type]).toEqual(['shutdown', 'killed']);
  });

  it('reports noproc for an unknown name and for a stopped child', async () => {
    await using world = await SupervisedWorld.up([child('a'), sub]);
    await world.tree.terminateChild('root', 'a');
    const all = ['root/a', 'root/none', 'root/sub/none', 'elsewhere'].map((path) =>
      monitored(world, path),
    );
    expect(all.flatMap(({ seen }) => seen)).toEqual([]);
    await settle();
    expect(all.map(({ seen }) => seen.map(({ reason }) => reason.type))).toEqual(
      Array.from(all, () => ['noproc']),
    );
  });

  it('keeps children with the same ID apart', async () => {
    await using world = await SupervisedWorld.up([child('x'), sub]);
    const [outer, inner] = [monitored(world, 'root/x'), monitored(world, 'root/sub/x')];
    await world.tree.terminateChild('root', 'x');
    expect([outer.seen.length, inner.seen.length]).toEqual([1, 0]);
    await world.tree.terminateChild('root/sub', 'x');
    expect([outer.seen.length, inner.seen.length]).toEqual([1, 1]);
  });

  it('also works for supervisors and the root', async () => {
    await using world = await SupervisedWorld.up([sub]);
    const inner = monitored(world, 'root/sub');
    const root = monitored(world, 'root');
    await world.tree.stop();
    expect([...inner.seen, ...root.seen].map(({ path, reason }) => [path, reason.type])).toEqual([
      ['root/sub', 'shutdown'],
      ['root', 'shutdown'],
    ]);
    const late = monitored(world, 'root');
    await settle();
    expect(late.seen).toMatchObject([{ reason: { type: 'noproc' } }]);
  });

  it('can be registered many times, and each monitor fires once', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    const all = Array.from({ length: 5 }, () => monitored(world));
    await world.crash('a');
    expect(all.map(({ seen }) => seen.length)).toEqual([1, 1, 1, 1, 1]);
  });

  it('reports nothing after it is cancelled, not even a pending notification', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    for (const path of ['root/a', 'root/none']) {
      const { seen, demonitor } = monitored(world, path);
      demonitor();
      await world.crash('a');
      expect(seen).toEqual([]);
    }
  });
});

describe('watch', () => {
  it('reports when a path goes down, with the reason, and when it comes back up', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    const seen: WatchEvent[] = [];
    const unwatch = world.tree.watch('root/a', (event) => seen.push(event));
    await world.crash('a');
    expect(seen).toMatchObject([
      { type: 'down', path: 'root/a', incarnation: 1, reason: { type: 'error' } },
      { type: 'up', path: 'root/a', incarnation: 2 },
    ]);
    unwatch();
    await world.tree.terminateChild('root', 'a');
    expect(seen).toHaveLength(2);
  });

  it('works for a path that does not exist yet, for supervisors and for the root', async () => {
    await using world = await SupervisedWorld.up([]);
    const seen: string[] = [];
    for (const path of ['root', 'root/sub', 'root/sub/x'])
      world.tree.watch(path, ({ type, path: of }) => seen.push(`${type} ${of}`));
    await world.tree.startChild('root', { id: 'sub', type: 'supervisor', children: [child('x')] });
    await world.tree.stop();
    expect(seen).toEqual([
      'up root/sub/x',
      'up root/sub',
      'down root/sub/x',
      'down root/sub',
      'down root',
    ]);
  });

  it('gives each incarnation of a path a unique number, even across supervisor restarts', async () => {
    const inner: SupervisorSpec = {
      id: 'y',
      type: 'supervisor',
      intensity: 0,
      children: [child('z')],
    };
    const sub: SupervisorSpec = { id: 'sub', type: 'supervisor', intensity: 0, children: [inner] };
    await using world = await SupervisedWorld.up([sub]);
    await world.crash('sub/y/z');
    expect(world.children()).toEqual(['sub:2']);
    expect(world.children('root/sub')).toEqual(['y:2']);
    expect(world.children('root/sub/y')).toEqual(['z:2']);
  });
});
