import { createMachine, fromPromise, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';

function dropParcel() {
  throw new Error('No route to postgres://ann:hunter2@db.');
}

const order = setup({
  actors: { charge: fromPromise(async () => 1), refund: fromPromise(async () => dropParcel()) },
}).createMachine({
  id: 'order',
  context: { parcel: 4711 },
  output: { isPaid: true },
  initial: 'shipping',
  states: {
    shipping: {
      on: { deliver: 'delivered', drop: { actions: dropParcel }, pay: 'paying', undo: 'undoing' },
    },
    paying: { invoke: { src: 'charge', onDone: 'shipping' } },
    undoing: { invoke: { src: 'refund', onError: 'shipping' } },
    delivered: { type: 'final' },
  },
});

async function shop() {
  const tree = await startTestTree({
    id: 'shop',
    type: 'supervisor',
    intensity: 10,
    children: [{ id: 'till', logic: order }],
  });
  const recorder = new Recorder(tree);
  const send = async (id: string, type: string, more = {}) => {
    tree.send(`shop/${id}`, { type, ...more });
    await tree.settle();
  };
  const start = (id: string, logic = order) =>
    tree.startChild('shop', { id, logic, restart: 'temporary' });
  const run = async (id: string, type: string) => (await start(id), send(id, type));
  const ended = () =>
    recorder.all().ended.map(({ id, label, status }) => `${label ?? id} ${status}`);
  await tree.settle();
  return { tree, recorder, send, start, run, ended, [Symbol.asyncDispose]: () => tree.stop() };
}

describe('EndedActors', () => {
  it('keeps the context, steps and output of a finished actor apart from its successor', async () => {
    await using at = await shop();
    await at.run('a', 'deliver');
    await at.start('a', createMachine({ id: 'lamp' }));
    await at.tree.settle();
    const [{ path: key }] = at.recorder.all().ended;
    expect(at.recorder.endedDetailsOf(key)).toMatchObject({
      machine: 'order',
      context: { parcel: 4711 },
      output: { isPaid: true },
      steps: [{ event: 'xstate.init' }, { event: 'deliver' }],
      ended: { endedFrom: 'shop/a', status: 'done', state: 'delivered' },
    });
    expect(at.recorder.detailsOf('shop/a')).toMatchObject({ machine: 'lamp', steps: [{}] });
  });

  it('keeps a crash with its event, state and stack, as the previous incarnation', async () => {
    await using at = await shop();
    await at.send('till', 'drop', { from: 3 });
    const { crash, previous, status } = at.recorder.detailsOf('shop/till');
    expect(status).toBe('running');
    expect(crash).toMatchObject({ event: 'drop', detail: 'from: 3', state: 'shipping' });
    expect(crash.frames[0]).toMatch(/dropParcel .*ended-actors\.spec\.ts\S*:\d+:\d+/);
    expect(at.recorder.endedDetailsOf(previous)).toMatchObject({ status: 'crashed', accepts: [] });
    const { log, actors } = at.recorder.all();
    expect(log.find(({ kind }) => kind === 'crash').crash).toEqual(crash);
    expect(actors.at(-1).restarts).toBe(1);
    expect(JSON.stringify(crash)).not.toContain('hunter2');
  });

  it('keeps an effect only if it failed, and has the stack of a failed start', async () => {
    await using at = await shop();
    await at.send('till', 'pay');
    await at.send('till', 'undo');
    await at.start('b', createMachine({ entry: dropParcel }));
    await at.tree.settle();
    expect(at.ended()).toEqual(['refund failed', 'b crashed']);
    for (const { path } of at.recorder.all().ended)
      expect(at.recorder.endedDetailsOf(path).crash.frames[0]).toContain('dropParcel');
  });

  it('keeps 100 actors, and evicts finished ones before watched or crashed ones', async () => {
    await using at = await shop();
    at.recorder.watch(new Set(['shop/watched']));
    await at.run('watched', 'deliver');
    await at.run('broken', 'drop');
    for (let count = 0; count < 300; count++) await at.run(`n${count}`, 'deliver');
    const ended = at.ended();
    expect(ended).toHaveLength(100);
    expect(ended.slice(0, 3)).toEqual(['watched done', 'broken crashed', 'n202 done']);
  });

  it("counts a child's restarts as its supervisor does, even after the supervisor restarts", async () => {
    const inner = { id: 'b', type: 'supervisor', children: [{ id: 'c', logic: order }] } as const;
    await using tree = await startTestTree({ id: 'a', type: 'supervisor', children: [inner] });
    const recorder = new Recorder(tree);
    const counts = async (path: string) => {
      await tree.kill(path);
      await tree.settle();
      return recorder.all().actors.map(({ restarts }) => restarts);
    };
    expect([await counts('a/b/c'), await counts('a/b')]).toEqual([
      [0, 0, 1],
      [0, 1, 0],
    ]);
  });
});
