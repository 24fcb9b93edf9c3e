import { raise } from 'xstate';
import { describe, expect, it, vi } from 'vitest';
import type { SupervisorSpec } from '../../../supervisor/index.ts';
import { SLICE_EVENTS_MAX } from '../../../supervisor/delivery/run-queue.ts';
import { SupervisedWorld, child, deafMachine, isUp } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const backoff = { minMs: 1000, maxMs: 1000, factor: 1, jitter: 0, resetAfterMs: 1000 };
const refusal = (reason: string) => ({ ok: false, reason });

describe('startChild', () => {
  it('resolves when the child is ready', async () => {
    await using world = await SupervisedWorld.up([]);
    const slow = child('a', { input: { onStart: () => 'wait' }, ready: isUp });
    const started = world.tree.startChild('root', slow);
    await settle();
    expect(world.children()).toEqual(['a:starting']);
    await world.notify('a', 'ready');
    expect(await started).toEqual({ ok: true, path: 'root/a', incarnation: 1 });
  });

  it('starts the child synchronously if the tree is idle', async () => {
    await using world = await SupervisedWorld.up([]);
    const started = world.tree.startChild('root', child('a'));
    expect(world.children()).toEqual(['a:1']);
    expect(await started).toMatchObject({ ok: true });
    world.tree.send('root/a', { type: 'crash' });
    void world.tree.startChild('root', child('b'));
    expect(world.children()).toEqual(['a:1']);
    await settle();
    expect(world.children()).toEqual(['a:2', 'b:1']);
  });

  it('yields to the event loop when many children are started in a row', async () => {
    await using world = await SupervisedWorld.up([], {}, { defer: setImmediate });
    let turns = 0;
    const counting = setInterval(() => turns++, 0);
    for (let at = 0; at < 2 * SLICE_EVENTS_MAX; at++)
      await world.tree.startChild('root', child(`a${at}`));
    clearInterval(counting);
    expect(turns).toBeGreaterThan(0);
  });

  it('skips ids that are in use when it numbers the children of a template', async () => {
    const flags = { strategy: 'simple_one_for_one' } as const;
    await using world = await SupervisedWorld.up([child('a')], flags);
    for (const given of [{ id: 'a-2' }, {}, {}, { id: 'b' }])
      expect(await world.tree.startChild('root', given)).toMatchObject({ ok: true });
    expect(world.children()).toEqual(['a-2:1', 'a-3:1', 'a-4:1', 'b:1']);
    await expect(world.tree.startChild('root', { id: 'a/b' })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { field: 'id' },
    });
    await expect(world.tree.changeChild('root', 'b', { shutdown: -1 })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { path: 'root/b', field: 'shutdown' },
    });
  });

  it('returns start_error with the cause, and keeps no spec', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    const bad = child('bad', { input: { onStart: () => 'throw' } });
    expect(await world.tree.startChild('root', bad)).toMatchObject({
      ok: false,
      reason: 'start_error',
      cause: { message: 'refused to start' },
    });
    expect(world.children()).toEqual(['a:1']);
  });

  it('returns start_error if the child is terminated before it is ready', async () => {
    await using world = await SupervisedWorld.up([]);
    const slow = child('a', { input: { onStart: () => 'wait' }, ready: isUp });
    const started = world.tree.startChild('root', slow);
    await settle();
    await world.tree.terminateChild('root', 'a');
    expect(await started).toMatchObject({
      reason: 'start_error',
      cause: { code: 'MESH_ERR_SUPERVISOR_START_ABORTED' },
    });
  });

  it('returns not_found for an unknown path or the path of a worker', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    for (const path of ['root/none', 'root/a', 'other', 'root/a/b'])
      expect(await world.tree.startChild(path, child('x'))).toEqual(refusal('not_found'));
  });

  it('rejects an invalid spec', async () => {
    await using world = await SupervisedWorld.up([]);
    await expect(world.tree.startChild('root', child(''))).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    });
  });

  it('returns max_children when the supervisor is full', async () => {
    await using world = await SupervisedWorld.up([child('a')], { maxChildren: 2 });
    expect(await world.tree.startChild('root', child('b'))).toMatchObject({ ok: true });
    expect(await world.tree.startChild('root', child('c'))).toEqual(refusal('max_children'));
  });

  it('starts the child outside the action’s stack when called from a machine action', async () => {
    const warned = vi.spyOn(console, 'warn').mockImplementation(() => {});
    try {
      const started: string[] = [];
      await using world = await SupervisedWorld.up([
        child('a', {
          input: { note: (what: string) => what === 'stop' && startB() },
          restart: 'temporary',
        }),
      ]);
      // Whatever builds a machine within an action is told off by XState; an input is such a place.
      const input = () => {
        started.push(raise({ type: 'x' }).name);
        return {};
      };
      const startB = () => void world.tree.startChild('root', child('b', { input }));
      await world.notify('a', 'mesh.stop');
      expect(world.children()).toEqual(['b:1']);
      expect(started).toEqual(['raise']);
      expect(warned.mock.calls).toEqual([]);
    } finally {
      warned.mockRestore();
    }
  });

  it('adds a supervisor with children of its own', async () => {
    await using world = await SupervisedWorld.up([]);
    const sub: SupervisorSpec = { id: 'sub', type: 'supervisor', children: [child('x')] };
    expect(await world.tree.startChild('root', sub)).toMatchObject({ ok: true });
    expect(world.children('root/sub')).toEqual(['x:1']);
  });
});

describe('terminateChild', () => {
  it('resolves every concurrent call for the same child', async () => {
    await using world = await SupervisedWorld.up([child('a', { logic: deafMachine })]);
    const both = Promise.all([
      world.tree.terminateChild('root', 'a'),
      world.tree.terminateChild('root', 'a'),
    ]);
    await world.clock.advance(5000);
    expect(await both).toEqual([{ ok: true }, { ok: true }]);
  });

  it('does not block other operations while one child is slow to stop', async () => {
    await using world = await SupervisedWorld.up([child('a', { logic: deafMachine }), child('b')]);
    const terminated = world.tree.terminateChild('root', 'a');
    await world.crash('b');
    expect(world.children()).toEqual(['a:stopping', 'b:2']);
    await world.clock.advance(5000);
    expect(await terminated).toEqual({ ok: true });
  });
});

describe('restartChild and deleteChild', () => {
  it('keeps the spec of a child whose manual restart fails', async () => {
    let how: 'up' | 'throw' = 'up';
    await using world = await SupervisedWorld.up([child('a', { input: { onStart: () => how } })]);
    await world.tree.terminateChild('root', 'a');
    how = 'throw';
    expect(await world.tree.restartChild('root', 'a')).toMatchObject({ reason: 'start_error' });
    expect(world.children()).toEqual(['a:stopped']);
  });
});

describe('an operation during a restart', () => {
  it('waits for the group restart, and returns not_found if the supervisor exits', async () => {
    let how: 'up' | 'wait' = 'up';
    const slow = child('a', { input: { onStart: () => how }, ready: isUp });
    await using world = await SupervisedWorld.up([slow], { strategy: 'one_for_all', intensity: 9 });
    how = 'wait';
    await world.crash('a');
    const added = world.tree.startChild('root', child('b'));
    await settle();
    expect(world.children()).toEqual(['a:starting']);
    await world.notify('a', 'ready');
    expect(await added).toMatchObject({ ok: true });

    await world.crash('a');
    const late = world.tree.startChild('root', child('c'));
    await settle();
    await world.tree.stop();
    expect(await late).toEqual(refusal('not_found'));
  });

  it('runs between the attempts of a restart that keeps failing', async () => {
    let how: 'up' | 'throw' = 'up';
    const failing = child('a', { input: { onStart: () => how } });
    await using world = await SupervisedWorld.up([failing, child('b')], { intensity: Infinity });
    how = 'throw';
    world.tree.send('root/a', { type: 'crash' });
    await Promise.resolve();
    expect(await world.tree.startChild('root', child('c'))).toMatchObject({ ok: true });
    expect(await world.tree.terminateChild('root', 'a')).toEqual({ ok: true });
    expect(world.children()).toEqual(['a:stopped', 'b:1', 'c:1']);
  });
});

describe('simple_one_for_one', () => {
  const root = { strategy: 'simple_one_for_one', intensity: 3 } as const;

  it('starts with no children, and creates them from its template', async () => {
    await using world = await SupervisedWorld.up([child('job')], root);
    expect(world.tree.countChildren('root')).toEqual({
      specs: 0,
      active: 0,
      supervisors: 0,
      workers: 0,
    });
    expect(await world.tree.startChild('root', { id: 'one' })).toMatchObject({ ok: true });
    expect(await world.tree.startChild('root', {})).toMatchObject({ ok: true });
    expect(world.children()).toEqual(['one:1', 'job-2:1']);
  });

  it('restarts children individually, and removes those that were terminated or have finished', async () => {
    const template = child('job', { restart: 'transient' });
    await using world = await SupervisedWorld.up([template], root);
    for (const id of ['a', 'b', 'c']) await world.tree.startChild('root', { id });
    await world.crash('a');
    await world.notify('b', 'finish');
    await world.tree.terminateChild('root', 'c');
    expect(world.children()).toEqual(['a:2']);
    expect(await world.tree.restartChild('root', 'c')).toEqual(refusal('not_found'));
  });

  it('stops all children at once', async () => {
    const template = child('job', { logic: deafMachine, shutdown: 1000 });
    await using world = await SupervisedWorld.up([template], root);
    for (const id of ['a', 'b', 'c']) await world.tree.startChild('root', { id });
    const stopped = world.tree.stop();
    await world.clock.advance(1000);
    await stopped;
    expect(world.told('shutdown_error')).toHaveLength(3);
  });
});

describe('countChildren and whichChildren', () => {
  it('are exact while a restart keeps failing', async () => {
    let how: 'up' | 'throw' = 'up';
    const failing = child('a', { backoff, input: { onStart: () => how } });
    const sub: SupervisorSpec = { id: 'sub', type: 'supervisor' };
    await using world = await SupervisedWorld.up([failing, child('b'), sub], { intensity: 9 });
    const counts = () => world.tree.countChildren('root');
    expect(counts()).toEqual({ specs: 3, active: 3, supervisors: 1, workers: 2 });
    how = 'throw';
    await world.crash('a');
    expect(counts()).toEqual({ specs: 3, active: 2, supervisors: 1, workers: 2 });
    await world.clock.advance(1000);
    expect(counts()).toEqual({ specs: 3, active: 2, supervisors: 1, workers: 2 });
    how = 'up';
    await world.clock.advance(1000);
    expect(counts()).toEqual({ specs: 3, active: 3, supervisors: 1, workers: 2 });
    expect(world.tree.whichChildren('root')[0]).toEqual({
      id: 'a',
      path: 'root/a',
      type: 'worker',
      restart: 'transient',
      significant: false,
      status: 'running',
      incarnation: 3,
      restarts: 2,
      sinceMs: world.clock.now(),
    });
  });

  it('are empty for a path without a supervisor', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    expect(world.tree.whichChildren('root/a')).toEqual([]);
    expect(world.tree.countChildren('nowhere')).toMatchObject({ specs: 0 });
    expect(world.tree.supervisor('root/a')).toBeUndefined();
    expect(world.tree.supervisor('root')?.countChildren()).toMatchObject({ specs: 1 });
  });
});
