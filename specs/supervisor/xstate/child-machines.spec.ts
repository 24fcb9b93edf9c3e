import { createMachine, forwardTo, sendParent, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { SLICE_MS } from '../../../supervisor/delivery/run-queue.ts';
import { keyed } from '../../../supervisor/index.ts';
import { scratch } from '../../support/scratch.ts';

/** A guard that uses up the scheduler's time slice. */
function isSlow(): boolean {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SLICE_MS + 1);
  return true;
}

const reportMove = { move: { guard: isSlow, actions: sendParent({ type: 'move' }) } };
const player = createMachine({ on: reportMove });
const team = setup({ actors: { player } }).createMachine({
  invoke: { id: 'player', src: 'player' },
  on: reportMove,
});
const logic = setup({ actors: { team } }).createMachine({
  invoke: { id: 'team', src: 'team' },
  initial: 'waiting',
  states: { waiting: { on: { move: 'moved' } }, moved: {} },
});

describe('finishStep', () => {
  it.each([
    ['app/game', { id: 'game', logic, resume: 'snapshot' }],
    ['app/game/1', keyed({ id: 'game', logic })],
  ])('commits the reaction of all machines of %s with the receipt', async (path, child) => {
    using folder = scratch();
    const journal = folder.file('games.sqlite');
    const tree = await startTree({ id: 'app', children: [child] }, { journal });

    await tree.sendDurably(path, { type: 'open' }, { id: 'open', until: 'applied' });
    await tree.sendDurably(`${path}//team/player`, { type: 'move' }, { id: 'a', until: 'applied' });
    const { value } = tree.snapshotOf(path);
    await tree.stop();
    expect(value).toBe('moved');
  });
});

it("handles a child's `ref.send` before its end if commits are batched", async () => {
  const report = ({ context }) => context.parent.send({ type: 'result' });
  const worker = createMachine({
    context: ({ input }) => input,
    initial: 'busy',
    states: { busy: { on: { go: { target: 'over', actions: report } } }, over: { type: 'final' } },
  });
  const waiting = {
    invoke: {
      id: 'worker',
      src: 'worker',
      input: ({ self }) => ({ parent: self }),
      onDone: 'missed',
    },
    on: { go: { actions: forwardTo('worker') }, result: 'received' },
  };
  const parent = setup({ actors: { worker } }).createMachine({
    initial: 'waiting',
    states: { waiting, received: {}, missed: {} },
  });
  const resume = { from: 'snapshot', durability: { everyMs: 1_000, everyEvents: 100 } };
  await using tree = await startTestTree({
    id: 'app',
    children: [{ id: 'a', logic: parent, resume }],
  });

  for (const type of ['go', 'other']) tree.send('app/a', { type });
  await tree.advance(10);
  expect(tree.snapshotOf('app/a').value).toBe('received');
});
