import { createMachine, fromObservable, fromPromise, type AnyActorLogic } from 'xstate';
import { describe, expect, it } from 'vitest';
import { isRestarted } from '../../../supervisor/supervisor.ts';
import type { ExitReason } from '../../../supervisor/index.ts';
import { SupervisedWorld, child, deafMachine } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const RESTARTS = ['permanent', 'transient', 'temporary'] as const;

describe('isRestarted', () => {
  const reasons: readonly ExitReason[] = [
    { type: 'normal' },
    { type: 'shutdown' },
    { type: 'killed' },
    { type: 'error', cause: new Error('x') },
  ];
  const expected = {
    permanent: [true, true, true, true],
    transient: [false, false, true, true],
    temporary: [false, false, false, false],
  };

  it.each(RESTARTS)('decides for a %s child as OTP does', (restart) => {
    expect(reasons.map((reason) => isRestarted(restart, reason))).toEqual(expected[restart]);
  });
});

describe('restart types', () => {
  const after = {
    finish: { permanent: ['a:2'], transient: ['a:stopped'], temporary: [] },
    crash: { permanent: ['a:2'], transient: ['a:2'], temporary: [] },
  } as const;

  for (const restart of RESTARTS)
    for (const event of ['finish', 'crash'] as const)
      it(`a ${restart} child that gets ${event} ends as ${after[event][restart].join() || 'gone'}`, async () => {
        await using world = await SupervisedWorld.up([child('a', { restart })]);
        await world.notify('a', event);
        expect(world.children()).toEqual(after[event][restart]);
      });

  it.each(RESTARTS)('a %s child that is terminated stays down', async (restart) => {
    await using world = await SupervisedWorld.up([child('a', { restart })]);
    expect(await world.tree.terminateChild('root', 'a')).toEqual({ ok: true });
    await world.clock.advance(60_000);
    expect(world.children()).toEqual(restart === 'temporary' ? [] : ['a:stopped']);
  });

  it.each(RESTARTS)(
    'a %s child that is killed at its shutdown timeout stays down',
    async (restart) => {
      await using world = await SupervisedWorld.up([child('a', { restart, logic: deafMachine })]);
      const terminated = world.tree.terminateChild('root', 'a');
      await world.clock.advance(5000);
      expect(await terminated).toEqual({ ok: true });
      expect(world.told('shutdown_error')).toEqual(['shutdown_error a']);
      expect(world.children()).toEqual(restart === 'temporary' ? [] : ['a:stopped']);
    },
  );

  it('restarts a permanent child with a fresh context, however it exits', async () => {
    await using world = await SupervisedWorld.up([child('a')], { intensity: 3 });
    world.tree.send('root/a', { type: 'count' });
    await world.crash('a');
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ context: { count: 0 } });
  });

  it('calls an input function with the incarnation number at every start', async () => {
    const scopes: unknown[] = [];
    const input = (scope: unknown) => (scopes.push(scope), {});
    await using world = await SupervisedWorld.up([child('a', { input })]);
    await world.crash('a');
    expect(scopes).toEqual([
      { path: 'root/a', incarnation: 1 },
      { path: 'root/a', incarnation: 2 },
    ]);
  });

  it('treats an actor that starts in a final state as finished', async () => {
    await using world = new SupervisedWorld([
      child('a', { restart: 'transient', input: { onStart: () => 'up' } }),
    ]);
    await world.tree.start();
    await world.notify('a', 'finish');
    await settle();
    expect(world.told('exit')).toEqual(['exit a']);
  });
});

describe('a child without a restart type', () => {
  const subscribe = ({ complete }: { complete: () => void }) => {
    queueMicrotask(complete);
    return { unsubscribe: () => {} };
  };
  const machine = createMachine({ initial: 'sent', states: { sent: { type: 'final' } } });
  const finishing: readonly (readonly [string, AnyActorLogic, string, object])[] = [
    ['a promise', fromPromise(() => Promise.resolve(7)), 'done', { status: 'done', output: 7 }],
    ['an observable', fromObservable(() => ({ subscribe }) as never), 'done', { status: 'done' }],
    ['a machine', machine, 'sent', { status: 'done', value: 'sent' }],
  ];

  it.each(finishing)('is not restarted after it finishes: %s', async (_, logic, state, last) => {
    await using world = await SupervisedWorld.up([child('a', { logic }), child('b')]);
    await settle();
    expect(world.children()).toEqual(['a:stopped', 'b:1']);
    expect(world.tree.snapshotOf('root/a')).toMatchObject(last);
    expect(world.tree.describe().children[0]).toMatchObject({ state, status: 'stopped' });
  });

  it('is restarted after it fails', async () => {
    let tries = 0;
    const logic = fromPromise(async () => {
      if (++tries === 1) throw new Error('no network');
      return 'fetched';
    });
    await using world = new SupervisedWorld([child('a', { logic })]);
    await world.begin();
    expect(world.told()).toEqual(['start a', 'crash a', 'restart a', 'exit a']);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ output: 'fetched' });
  });
});

describe('a permanent child that finishes immediately', () => {
  it('takes its supervisor down with a report that explains why', async () => {
    const logic = fromPromise(() => Promise.resolve());
    await using world = await SupervisedWorld.up([child('a', { logic, restart: 'permanent' })]);
    await settle();
    expect(await world.end()).toMatchObject({
      type: 'shutdown',
      cause: {
        code: 'MESH_ERR_SUPERVISOR_INTENSITY_REACHED',
        details: { path: 'root', child: 'root/a', intensity: 1 },
        hint: expect.stringContaining('restart: permanent'),
      },
    });
  });
});

describe('an exit report', () => {
  it.each([
    ['permanent', true],
    ['temporary', false],
  ])('states whether a %s child will restart', async (restart, willRestart) => {
    await using world = await SupervisedWorld.up([child('a', { restart })]);
    await world.crash('a');
    expect(world.reports.find(({ type }) => type === 'crash')).toMatchObject({ willRestart });
  });

  it('gives the reason shutdown for a requested stop, even if the child reached a final state', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    await world.tree.terminateChild('root', 'a');
    expect(world.reports.at(-1).reason).toEqual({ type: 'shutdown' });
  });
});
