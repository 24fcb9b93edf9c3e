import { createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';

const card = createMachine({
  id: 'card',
  initial: 'frozen',
  on: { close: '.closed' },
  states: {
    frozen: {
      on: {
        thaw: {
          target: 'usable',
          actions: ({ event }) => {
            throw event.thrown;
          },
        },
      },
    },
    usable: { on: { block: 'blocked' } },
    blocked: {},
    closed: { type: 'final' },
  },
});

const resume = { from: 'snapshot' };
const pool = { id: 'cards', type: 'supervisor', strategy: 'simple_one_for_one', keyed: {} };
const KINDS = {
  plain: { id: 'cards', type: 'supervisor', children: [{ id: 'a', logic: card }] },
  durable: { id: 'cards', type: 'supervisor', children: [{ id: 'a', logic: card, resume }] },
  keyed: { ...pool, children: [{ id: 'card', logic: card, resume }] },
};

async function bank(cards, flags = {}) {
  const tree = await startTestTree({ id: 'bank', type: 'supervisor', ...flags, children: [cards] });
  const recorder = new Recorder(tree);
  const send = async (...events) => {
    for (const event of events) tree.send('bank/cards/a', event);
    await tree.settle();
  };
  await send();
  return { tree, recorder, send, [Symbol.asyncDispose]: () => tree.stop() };
}

describe('Recorder', () => {
  it.each(Object.keys(KINDS))('blames the event whose action threw in a %s actor', async (kind) => {
    await using at = await bank(KINDS[kind]);
    // A stored actor has handled both events before it runs the action.
    await at.send({ type: 'thaw', thrown: { status: 502 } }, { type: 'block' });
    const { crash } = at.recorder.all().log.find((row) => row.kind === 'crash');
    expect(crash).toMatchObject({
      event: 'thaw',
      state: 'frozen',
      detail: 'thrown: {"status":502}',
      message: 'bank/cards/a crashed with { status: 502 }.',
    });
  });

  it('shows that the root has given up, and why', async () => {
    await using at = await bank({ ...KINDS.plain, intensity: 0 }, { intensity: 0 });
    at.recorder.all();
    await at.send({ type: 'thaw', thrown: new Error('No route.') });

    const { actors, log } = at.recorder.delta();
    const root = actors.find(({ path }) => path === 'bank');
    expect(root).toMatchObject({ status: 'crashed', state: 'stopped' });
    const reason = expect.stringContaining('No route.');
    expect(log.at(-1)).toMatchObject({ kind: 'stop', path: 'bank', detail: reason });
    expect(at.recorder.detailsOf('bank')).toMatchObject({
      status: 'crashed',
      crash: { message: reason },
    });
    expect(at.recorder.all().actors.filter(({ status }) => status === 'running')).toEqual([]);
  });

  it.each([
    ['been stopped', ({ tree }) => tree.stop()],
    ['finished', ({ send }) => send({ type: 'close' })],
  ])('shows that the tree has %s', async (_, end) => {
    const child = { id: 'a', logic: card, restart: 'transient', significant: true };
    const autoShutdown = 'any_significant';
    await using at = await bank(
      { ...KINDS.plain, restart: 'transient', significant: true, autoShutdown, children: [child] },
      { autoShutdown },
    );
    await end(at);
    await at.tree.settle();

    const { actors, log } = at.recorder.all();
    expect(actors.map(({ status }) => status)).toEqual(actors.map(() => 'stopped'));
    expect(actors[0]).toMatchObject({ path: 'bank', state: 'stopped' });
    expect(log.at(-1)).toMatchObject({ kind: 'stop', path: 'bank', text: 'stopped: shutdown' });
  });
});
