import { createMachine, sendParent, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTree } from '../../../runtime/library/start-tree.ts';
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
