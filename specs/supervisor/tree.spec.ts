import { describe, expect, it } from 'vitest';
import { createMachine, sendTo } from 'xstate';
import { SupervisedWorld, child } from '../support/supervised.ts';

describe('kill', () => {
  const inner = { id: 'inner', type: 'supervisor', children: [child('b')] } as const;

  it('crashes a worker, which its supervisor restarts', async () => {
    await using world = await SupervisedWorld.up([child('a', { restart: 'transient' }), inner]);
    expect(await world.tree.kill('root/a')).toBe(true);
    expect(world.reports[0]).toMatchObject({ type: 'crash', reason: { type: 'killed' } });
    expect(world.children()).toEqual(['a:2', 'inner:1']);
  });

  it('crashes a supervisor, which comes back with its static children only', async () => {
    await using world = await SupervisedWorld.up([child('a'), inner]);
    await world.tree.startChild('root/inner', child('added'));
    expect(await world.tree.kill('root/inner')).toBe(true);
    expect(world.children()).toEqual(['a:1', 'inner:2']);
    expect(world.children('root/inner')).toEqual(['b:2']);
  });

  it.each(['root', 'root/a', 'root/nobody'])('does nothing to %s', async (path) => {
    await using world = await SupervisedWorld.up([child('a'), inner]);
    await world.tree.terminateChild('root', 'a');
    expect(await world.tree.kill(path)).toBe(false);
    expect(world.children()).toEqual(['a:stopped', 'inner:1']);
  });
});

describe('an event', () => {
  it.each([
    undefined,
    null,
    'count',
    {},
    { type: 7 },
    { type: 'xstate.stop' },
    { type: 'xstate.done.actor.x' },
  ])('%j is refused by both send and ask', async (event) => {
    await using world = await SupervisedWorld.up([child('a')]);
    const invalid = { code: 'MESH_ERR_SUPERVISOR_EVENT_INVALID', details: { path: 'root/a' } };
    expect(() => world.tree.send('root/a', event as never)).toThrow(
      expect.objectContaining({ code: invalid.code }),
    );
    await expect(world.tree.ask('root/a', event as never)).rejects.toMatchObject(invalid);
    await expect(world.tree.sendDurably('root/a', event)).rejects.toMatchObject(invalid);
    expect(world.children()).toEqual(['a:1']);
    expect(world.clock.pending).toBe(0);
  });

  it.each([
    ['sendTo', sendTo(({ self }) => self, { type: 'xstate.stop' })],
    ['self.send', ({ self }) => self.send({ type: 'xstate.stop' })],
  ])("with XState's stop signal from %s crashes the actor", async (_, actions) => {
    const logic = createMachine({ on: { quit: { actions } } });
    await using world = await SupervisedWorld.up([child('a', { logic })]);
    const codes = [];
    world.tree.onReport(({ type, reason }) => type === 'crash' && codes.push(reason.cause.code));
    await world.notify('a', 'quit');
    expect([codes, world.children()]).toEqual([['MESH_ERR_SUPERVISOR_EVENT_INVALID'], ['a:2']]);
  });

  it('after stop becomes a dead letter, operations return not_found, and start is refused', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    await world.tree.stop();
    expect(world.tree.send('root/a', { type: 'count' })).toBe(false);
    expect(world.tree.deadLetters.recent()).toMatchObject([{ reason: 'not_found' }]);
    const notFound = { ok: false, reason: 'not_found' };
    expect(await world.tree.startChild('root', child('b'))).toEqual(notFound);
    expect(await world.tree.terminateChild('root', 'a')).toEqual(notFound);
    expect(await world.tree.restartChild('root', 'a')).toEqual(notFound);
    expect(await world.tree.deleteChild('root', 'a')).toEqual(notFound);
    await expect(world.tree.ask('root/a', { type: 'count' })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE',
    });
    await expect(world.tree.start()).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_START_ABORTED',
    });
  });
});
