import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';

const logic = createMachine({
  on: {
    fail: {
      actions: ({ event }) => {
        throw new Error(event.why);
      },
    },
  },
});

async function world(flags) {
  const children = [
    { id: 'pump', logic, restart: 'permanent' },
    { id: 'valve', logic, restart: 'transient' },
    { id: 'probe', logic, restart: 'temporary' },
  ];
  const tree = await startTestTree({
    id: 'plant',
    type: 'supervisor',
    children: [{ id: 'line', type: 'supervisor', children, ...flags }],
  });
  const fail = async (id, why) => {
    tree.send(`plant/line/${id}`, { type: 'fail', why });
    await tree.settle();
  };
  const record = async () => {
    const recorder = new Recorder(tree);
    await tree.settle();
    return (path = 'plant/line') => recorder.detailsOf(path).supervisor;
  };
  return { tree, fail, record, [Symbol.asyncDispose]: tree[Symbol.asyncDispose] };
}

const exit = (id, reason, outcome) => ({
  path: `plant/${id}`,
  reason: expect.stringContaining(reason),
  outcome,
});

describe("a supervisor's details", () => {
  it('include the strategy, the restart types and a restart budget that refills', async () => {
    await using at = await world({ intensity: 3, periodMs: 10_000 });
    const details = await at.record();
    await at.fail('pump', 'dry');
    await at.tree.advance(6_000);
    await at.fail('pump', 'dry');
    expect(details()).toMatchObject({
      strategy: 'one_for_one',
      intensity: 3,
      periodMs: 10_000,
      recentRestarts: 2,
      restartTypes: { pump: 'permanent', valve: 'transient', probe: 'temporary' },
    });
    await at.tree.advance(6_000);
    expect(details().recentRestarts).toBe(1);
    expect(details('plant/line/pump')).toBeUndefined();
  });

  it('give a reason for each restart, including that of a sibling', async () => {
    await using at = await world({ strategy: 'rest_for_one' });
    const details = await at.record();
    await at.fail('probe', 'bent');
    await at.fail('pump', 'dry');
    expect(details().exits).toMatchObject([
      exit('line/valve', 'rest_for_one', 'restarted'),
      exit('line/pump', 'dry', 'restarted'),
      exit('line/probe', 'bent', 'stopped'),
    ]);
  });

  it('show the crash that exhausted the budget, and the escalation', async () => {
    await using at = await world({ intensity: 0 });
    const details = await at.record();
    await at.fail('pump', 'dry');
    expect(details().exits).toMatchObject([exit('line/pump', 'dry', 'gave_up')]);
    expect(details('plant').exits).toMatchObject([exit('line', 'dry', 'restarted')]);
  });

  it('include a restart from before recording started, and keep the last 50 exits', async () => {
    await using at = await world({ intensity: Infinity });
    await at.fail('valve', 'stuck');
    const details = await at.record();
    expect(details()).toMatchObject({
      intensity: null,
      exits: [exit('line/valve', 'stuck', 'restarted')],
    });
    for (let nth = 1; nth <= 60; nth++) await at.fail('pump', `leak ${nth}`);
    expect(details().exits).toHaveLength(50);
    expect(details().exits[0].reason).toContain('leak 60');
  });
});

it('shows a restarted supervisor as running once its slow child is ready', async () => {
  const warming = createMachine({
    initial: 'cold',
    states: { cold: { on: { heat: 'warm' } }, warm: {} },
  });
  let isFirstStart = true;
  const ready = (snapshot) => isFirstStart || snapshot.matches('warm');
  await using tree = await startTestTree({
    id: 'plant',
    children: [{ id: 'line', type: 'supervisor', children: [{ id: 'a', logic: warming, ready }] }],
  });
  const recorder = new Recorder(tree);
  const state = () => recorder.all().actors.find(({ path }) => path === 'plant/line').state;
  await tree.settle();

  isFirstStart = false;
  void tree.kill('plant/line');
  await tree.settle();
  expect(state()).toBe('starting');
  tree.send('plant/line/a', { type: 'heat' });
  await tree.settle();
  expect(state()).toBe('running');
});
