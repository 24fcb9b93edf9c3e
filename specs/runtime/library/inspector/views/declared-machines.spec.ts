import { describe, expect, it } from 'vitest';
import { createMachine, fromPromise, setup } from 'xstate';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import { declaredMachines } from '../../../../../runtime/library/inspector/views/declared-machines.ts';

describe('declaredMachines', () => {
  it('finds templates, child machines and built-in machines that have never run', async () => {
    const actors = { pay: createMachine({ id: 'payment' }), mail: fromPromise(async () => {}) };
    await using tree = await startTestTree({
      id: 'orders',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      children: [{ id: 'order', logic: setup({ actors }).createMachine({ id: 'order' }) }],
    });
    const recorder = new Recorder(tree);
    await tree.settle();
    const found = declaredMachines(tree, recorder.actors(), [createMachine({ id: 'rollout' })]);
    expect(recorder.machines()).toEqual([]);
    expect([...found.keys()]).toEqual(['order', 'payment', 'rollout']);
  });
});
