import { assign, createMachine, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { keyed } from '../../../supervisor/index.ts';

const player = createMachine({
  initial: 'waiting',
  states: { waiting: { on: { move: 'moved' } }, moved: {} },
});
const room = setup({ actors: { player } }).createMachine({
  context: ({ spawn }) => ({ seats: new Map([[1, spawn('player', { id: 'a/b' })]]) }),
  on: { invite: { actions: assign({ guest: ({ system }) => system.get('app/guest/7') }) } },
});
const spec = {
  id: 'app',
  children: [keyed({ id: 'room', logic: room }), keyed({ id: 'guest', logic: player })],
};

describe('a ref in the snapshot of a keyed actor', () => {
  it.each([
    ['app/room/1//a%2Fb', ({ seats }) => seats.get(1)],
    ['app/guest/7', ({ guest }) => guest],
  ])('sends to %s', async (path, refIn) => {
    await using tree = await startTestTree(spec);
    tree.send('app/room/1', { type: 'invite' });
    await tree.settle();

    refIn((await tree.read('app/room/1')).context).send({ type: 'move' });
    await tree.settle();
    expect((await tree.read(path))?.value).toBe('moved');
  });
});
