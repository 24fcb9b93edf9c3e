import { assign, createMachine, forwardTo, sendParent, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import { packError, unpackError } from '../../../../../runtime/library/threads/wire.ts';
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

  it.each([undefined, resume])(
    "blames the event of a child machine's action, with resume %j",
    async (stored) => {
      const logic = setup({ actors: { card } }).createMachine({
        invoke: { id: 'card', src: 'card' },
        on: { thaw: { actions: forwardTo('card') } },
      });
      await using at = await bank({
        ...KINDS.plain,
        children: [{ id: 'a', logic, resume: stored }],
      });
      await at.send({ type: 'thaw', thrown: 'No.' });

      const { ended } = at.recorder.all();
      const crashOf = (id) =>
        at.recorder.endedDetailsOf(ended.find((row) => row.id === id).path).crash;
      expect(crashOf('card')).toMatchObject({ event: 'thaw', state: 'frozen', message: 'No.' });
      expect(crashOf('a')).toMatchObject({ event: 'xstate.error.actor.card' });
    },
  );

  it('blames the event that starts a child in vain, and ends a child whose id has a slash', async () => {
    const invoke = (id) => ({ id, src: 'card', systemId: id === 'eu/7' ? undefined : 'only' });
    const spawn = assign({ ref: ({ spawn }) => spawn('card', { id: 'new', systemId: 'only' }) });
    const logic = setup({ actors: { card } }).createMachine({
      invoke: [invoke('eu/7')],
      initial: 'idle',
      states: {
        idle: { on: { go: { target: 'busy', actions: spawn } } },
        busy: { invoke: invoke('other') },
      },
    });
    await using at = await bank({
      ...KINDS.plain,
      children: [{ id: 'a', logic, restart: 'temporary' }],
    });
    expect(at.recorder.all().actors.at(-1)).toMatchObject({ id: 'eu/7', parent: 'bank/cards/a' });
    await at.send({ type: 'go' });

    const { actors, log } = at.recorder.all();
    expect(log.find(({ kind }) => kind === 'crash').crash).toMatchObject({
      event: 'go',
      state: 'idle',
    });
    expect(actors.map(({ id }) => id)).toEqual(['bank', 'cards']);
  });

  it('takes back the step of a child machine if its event is rejected', async () => {
    const till = createMachine({
      initial: 'shut',
      states: { shut: { on: { open: 'open' } }, open: { entry: sendParent({ type: 'opened' }) } },
    });
    const logic = setup({ actors: { till } }).createMachine({
      invoke: { id: 'till', src: 'till' },
      on: {
        open: { actions: forwardTo('till') },
        opened: { actions: assign(() => JSON.parse('')) },
      },
    });
    await using at = await bank({ ...KINDS.plain, children: [{ id: 'a', logic, resume }] });
    await at.send({ type: 'open' });

    const { actors, log } = at.recorder.all();
    expect(log.map(({ text }) => text)).toContain('rejection');
    expect(actors.find(({ id }) => id === 'till')).toMatchObject({
      state: 'shut',
      status: 'running',
    });
    expect(at.recorder.detailsOf('bank/cards/a/till').steps.at(-1).event).toBe('(undone)');
  });

  it.each([
    [{ status: 502, token: 'abc' }, '{ status: 502, token: (secret) }'],
    [null, 'null'],
    [undefined, 'undefined'],
  ])(
    'shows the thrown value %j in the log and the reports, and from a thread',
    async (thrown, text) => {
      await using at = await bank(KINDS.plain);
      const reports = [];
      at.tree.onReport((report) => reports.push(report));
      await at.send({ type: 'thaw', thrown });

      const message = `bank/cards/a crashed with ${text}.`;
      expect(reports[0].reason.cause.message).toBe(message);
      expect(at.recorder.all().log.find(({ kind }) => kind === 'crash').detail).toBe(message);
      expect(unpackError(structuredClone(packError(thrown)))).toBe(text);
    },
  );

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
