/** A child keeps its backoff and its events while a supervisor above it restarts. */
import { describe, expect, it } from 'vitest';
import { SupervisedWorld, child, isUp } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const GROUP = { strategy: 'rest_for_one', intensity: 10 } as const;
const nested = (id, ...children) => ({ id, type: 'supervisor', intensity: 10, children });

describe.each([1, 2])('a child below %i nested supervisors that restart', (depth) => {
  const inside = (...children) =>
    depth === 1 ? nested('host', ...children) : nested('host', nested('inner', ...children));
  const parent = depth === 1 ? 'host' : 'host/inner';

  it('delays each failed start by its backoff', async () => {
    let how = 'up';
    const starts = [];
    const onStart = () => (starts.push(world.clock.now()), how);
    const backoff = { minMs: 500, jitter: 0 };
    const spec = inside(child('link', { input: { onStart }, ready: isUp, backoff }));
    await using world = new SupervisedWorld([child('queue'), spec], GROUP);
    await world.tree.start();

    how = 'throw';
    await world.crash('queue');
    await world.clock.advance(1_000);
    how = 'up';
    await world.clock.advance(1_000);

    expect(starts.map((atMs) => atMs - starts[0])).toEqual([0, 0, 500, 1_500]);
    expect(world.children()).toEqual(['queue:2', 'host:4']);

    // The backoff belonged to those starts, and does not delay other restarts of the supervisor.
    await world.tree.kill('root/host');
    await settle();
    expect(world.children()).toEqual(['queue:2', 'host:5']);
  });

  it('gets the events that arrive while an earlier sibling is starting', async () => {
    let how = 'up';
    const slow = child('slow', { input: { onStart: () => how }, ready: isUp });
    await using world = await SupervisedWorld.up(
      [child('queue'), inside(slow, child('counter'))],
      GROUP,
    );

    how = 'wait';
    await world.crash('queue');
    expect(world.tree.send(`root/${parent}/counter`, { type: 'count' })).toBe(true);
    await world.notify(`${parent}/slow`, 'ready');

    expect(world.tree.snapshotOf(`root/${parent}/counter`)).toMatchObject({
      context: { count: 1 },
    });
    expect(world.tree.deadLetters.count).toBe(0);
  });
});

it('does not blame the ready predicate of a child that is killed while it starts', async () => {
  const slow = child('slow', { input: { onStart: () => 'wait' }, ready: isUp });
  await using world = new SupervisedWorld([slow]);
  const { started } = await world.begin();
  const failure = started.catch(({ cause }) => cause);
  await world.tree.kill('root/slow');

  expect(await failure).toMatchObject({
    code: 'MESH_ERR_SUPERVISOR_ENDED_BEFORE_READY',
    hint: expect.stringContaining('killed'),
  });
});
