/** @module-tag slow */
import { assign, createMachine, fromPromise, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { STEPS_MAX } from '../../../../../runtime/library/inspector/recorder/ring.ts';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import { Trees } from '../../../../../runtime/library/inspector/recorder/trees.ts';
import { World, placed } from '../../../../support/threads/thread-world.ts';
import { until } from '../../../../support/until.ts';

const doorMachine = setup({
  guards: { isOiled: ({ context }) => context.opened > 0 },
  actions: {
    count: assign({ opened: ({ context }) => context.opened + 1 }),
    break: () => {
      throw new Error('The hinge broke.');
    },
  },
}).createMachine({
  id: 'door',
  context: { opened: 0, secret: 'under the mat' },
  initial: 'closed',
  states: {
    closed: {
      on: {
        open: { target: 'open', actions: 'count' },
        lock: { guard: 'isOiled', target: 'locked' },
      },
    },
    open: { on: { close: 'closed', slam: { actions: 'break' } } },
    locked: { on: { unlock: 'closed' } },
  },
});

async function world() {
  const tree = await startTestTree({
    id: 'house',
    type: 'supervisor',
    intensity: 10,
    children: [
      { id: 'door', logic: doorMachine },
      { id: 'hall', type: 'supervisor', children: [] },
    ],
  });
  const recorder = new Recorder(tree);
  const send = async (...types) => {
    for (const type of types) tree.send('house/door', { type });
    await tree.settle();
  };
  await send();
  return { tree, recorder, send, [Symbol.asyncDispose]: tree[Symbol.asyncDispose] };
}

describe('Recorder', () => {
  it('lists actors that started before it, with their machines and states', async () => {
    await using at = await world();
    expect(at.recorder.all().actors).toMatchObject([
      { path: 'house', parent: null, kind: 'supervisor', machine: null },
      { path: 'house/door', parent: 'house', kind: 'worker', machine: 'door', state: 'closed' },
      { path: 'house/hall', parent: 'house', kind: 'supervisor' },
    ]);
  });

  it('logs and counts each event with the resulting state', async () => {
    await using at = await world();
    at.recorder.all();
    await at.send('open', 'close');
    const delta = at.recorder.delta();
    const events = delta?.log.filter(({ kind }) => kind === 'event');
    expect(events?.map(({ path, text, state }) => [path, text, state])).toEqual([
      ['house/door', 'open', 'open'],
      ['house/door', 'close', 'closed'],
    ]);
    expect(delta?.actors).toMatchObject([{ path: 'house/door', state: 'closed', events: 2 }]);
    expect(at.recorder.delta()).toBeUndefined();
  });

  it('keeps the last steps of an unwatched actor, however many events it then ignores', async () => {
    await using at = await world();
    for (let round = 0; round < 10; round++) await at.send('open', 'close');
    await at.send('lock', ...Array.from({ length: 20 }, () => 'open'));
    const { steps } = at.recorder.detailsOf('house/door');
    expect(steps.slice(7)).toMatchObject([
      { event: 'close', active: ['closed'], taken: ['open|close|0'], context: { opened: 10 } },
      { event: 'lock', active: ['locked'], taken: ['closed|lock|0'] },
      { event: 'open', active: ['locked'], taken: [] },
    ]);
    expect(JSON.stringify(steps)).not.toContain('under the mat');
  });

  it('shows timers, including earlier ones, and payloads, error reasons and names', async () => {
    const sendMail = fromPromise(() => Promise.reject(new Error('no SMTP')));
    const logic = setup({ actors: { sendMail, guest: doorMachine } }).createMachine({
      context: ({ spawn }) => ({ guests: [spawn('guest', { id: 'ann' }), spawn('guest')] }),
      initial: 'unpaid',
      states: {
        unpaid: { after: { 900_000: {} }, on: { pay: 'mailing' } },
        mailing: { invoke: { src: 'sendMail', onError: 'failed' } },
        failed: { after: { 5_000: {} } },
      },
    });
    await using tree = await startTestTree({
      id: 's',
      type: 'supervisor',
      children: [{ id: 'o', logic }],
    });
    const { sinceMs } = tree.describe();
    await tree.advance(1_000);
    const recorder = new Recorder(tree);
    const timers = () =>
      recorder.detailsOf('s/o').timers.map(({ event, dueAtMs }) => [event, dueAtMs - sinceMs]);
    await tree.settle();
    expect(timers()).toEqual([['after 15 min', 900_000]]);
    tree.send('s/o', { type: 'pay', cents: 5 });
    await tree.settle();
    expect(timers()).toEqual([['after 5 s', 6_000]]);
    await tree.advance(5_000);
    expect(timers()).toEqual([]);
    const { actors, log } = recorder.all();
    expect(actors.map(({ id, label }) => label ?? id).join()).toMatch(/^s,o,ann,guest x:\d+$/);
    expect(recorder.detailsOf('s/o').context.guests[0]).toBe('(actor ann)');
    expect(log.filter(({ detail, dueAtMs }) => detail ?? dueAtMs)).toMatchObject([
      { text: 'pay', detail: 'cents: 5' },
      { name: 'error(sendMail)', detail: 'error: "Error: no SMTP"' },
      { kind: 'timer', dueAtMs: sinceMs + 6_000 },
    ]);
    await tree.crash('s/o');
    expect(recorder.delta().gone).toEqual([actors[3].path]);
  });

  it("shows no payloads of a second mesh's own actors", async () => {
    const spec = { id: 'mesh', children: [{ id: 'gossip', logic: doorMachine }] } as const;
    await using first = await startTestTree(spec);
    await using second = await startTestTree(spec);
    const trees = new Trees(first);
    const recorder = new Recorder(trees);
    trees.add(second);
    second.send('mesh/gossip', { type: 'open', text: 'canary' });
    await second.settle();
    expect(recorder.all().log).toMatchObject([{ path: 'mesh~2/gossip', state: 'open' }]);
    expect(JSON.stringify(recorder.all())).not.toContain('canary');
  });

  it("shows no payloads of the mesh's own actors", async () => {
    const children = [{ id: 'gossip', logic: doorMachine }];
    await using tree = await startTestTree({ id: 'mesh', type: 'supervisor', children });
    const recorder = new Recorder(tree);
    tree.send('mesh/gossip', { type: 'open', text: 'canary' });
    await tree.settle();
    expect(recorder.all().log).toHaveLength(1);
    expect(JSON.stringify([recorder.all(), recorder.detailsOf('mesh/gossip')])).not.toContain(
      'canary',
    );
  });

  it('identifies the exact transition if two have the same target, and the guard that blocked', async () => {
    const gateMachine = setup({
      guards: { isThird: ({ context }) => context.tries >= 2 },
      actions: { count: assign({ tries: ({ context }) => context.tries + 1 }) },
    }).createMachine({
      id: 'gate',
      context: { tries: 0 },
      initial: 'shut',
      states: {
        shut: {
          on: {
            push: [{ guard: 'isThird', target: 'shut', reenter: true }, { actions: 'count' }],
            lift: { guard: 'isThird', target: 'raised' },
          },
        },
        raised: {},
      },
    });
    await using at = await world();
    await at.tree.startChild('house/hall', { id: 'gate', logic: gateMachine });
    await at.tree.settle();
    at.recorder.watch(new Set(['house/hall/gate']));
    at.recorder.all();
    for (const type of ['lift', 'push', 'push', 'push', 'sing'])
      at.tree.send('house/hall/gate', { type });
    await at.tree.settle();
    const steps = at.recorder.detailsOf('house/hall/gate')?.steps.slice(1);
    expect(steps?.map(({ event, taken, refusedBy }) => [event, taken, refusedBy])).toEqual([
      ['lift', [], 'isThird'],
      ['push', ['shut|push|1'], undefined],
      ['push', ['shut|push|1'], undefined],
      ['push', ['shut|push|0'], undefined],
      ['sing', [], undefined],
    ]);
    const log = at.recorder.delta()?.log;
    expect(log?.map(({ text, refusedBy }) => [text, refusedBy])).toEqual([
      ['lift', 'isThird'],
      ['push', undefined],
      ['push', undefined],
      ['push', undefined],
      ['sing', undefined],
    ]);
    expect(steps?.map(({ seq }) => seq)).toEqual(log?.map(({ seq }) => seq));
  });

  it('labels an invoked actor with the name of its effect', async () => {
    const bellMachine = setup({ actors: { ring: fromPromise(() => new Promise(() => {})) } });
    const logic = bellMachine.createMachine({
      id: 'bell',
      initial: 'ringing',
      states: {
        ringing: { invoke: [{ src: 'ring' }, { src: fromPromise(() => new Promise(() => {})) }] },
      },
    });
    await using at = await world();
    await at.tree.startChild('house/hall', { id: 'bell', logic });
    await at.tree.settle();
    const rows = at.recorder.all().actors.filter(({ path }) => path.includes('bell/'));
    expect(rows.map(({ path, kind, label }) => [path, kind, label])).toEqual([
      ['house/hall/bell/0.bell.ringing', 'own', 'ring'],
      ['house/hall/bell/1.bell.ringing', 'own', 'invoked by ringing'],
    ]);
  });

  it('limits the number of stored steps', async () => {
    await using at = await world();
    at.recorder.watch(new Set(['house/door']));
    for (let round = 0; round < STEPS_MAX; round++) await at.send('open', 'close');
    expect(at.recorder.detailsOf('house/door')?.steps).toHaveLength(STEPS_MAX);
    at.recorder.forget();
    expect(at.recorder.detailsOf('house/door')?.steps).toHaveLength(10);
  });

  it('lists the events that are enabled now, and the guards that block the others', async () => {
    await using at = await world();
    expect(at.recorder.detailsOf('house/door')?.accepts).toEqual([
      { event: 'open', isEnabled: true },
      { event: 'lock', isEnabled: false, guard: 'isOiled' },
    ]);
    await at.send('open', 'close');
    expect(at.recorder.detailsOf('house/door')?.accepts).toEqual([
      { event: 'open', isEnabled: true },
      { event: 'lock', isEnabled: true },
    ]);
  });

  it("keeps a crashed child's row with its restart count, and logs the crash", async () => {
    await using at = await world();
    at.recorder.all();
    await at.send('open', 'slam');
    const delta = at.recorder.delta();
    expect(delta?.gone).toEqual([]);
    expect(delta?.actors.find(({ path }) => path === 'house/door')).toMatchObject({
      restarts: 1,
      status: 'running',
      state: 'closed',
    });
    expect(delta.log.slice(0, 2).map(({ text }) => text)).toEqual(['open', 'slam']);
    const crash = delta?.log.find(({ kind }) => kind === 'crash');
    expect(crash).toMatchObject({
      path: 'house/door',
      text: expect.stringContaining('The hinge broke'),
      detail: 'house/door crashed with Error: The hinge broke.',
    });
  });

  it('removes the row of a deleted child', async () => {
    await using at = await world();
    const lamp = createMachine({ id: 'lamp' });
    await at.tree.startChild('house/hall', { id: 'lamp', logic: lamp, restart: 'temporary' });
    await at.tree.settle();
    expect(at.recorder.all().actors.map(({ path }) => path)).toContain('house/hall/lamp');
    await at.tree.terminateChild('house/hall', 'lamp');
    await at.tree.settle();
    expect(at.recorder.delta()?.gone).toEqual(['house/hall/lamp']);
  });

  it('lists each machine with the number of actors in each state', async () => {
    await using at = await world();
    expect(at.recorder.machines()).toEqual([
      { key: 'door', name: 'door', actors: 1, standing: { closed: 1 } },
    ]);
  });

  it('logs an undeliverable event as lost', async () => {
    await using at = await world();
    at.recorder.all();
    at.tree.send('house/nobody', { type: 'hello' });
    await at.tree.settle();
    const lost = at.recorder.delta()?.log.find(({ kind }) => kind === 'lost');
    expect(lost).toMatchObject({ path: 'house/nobody', text: expect.stringContaining('hello') });
  });
});

/** Everything of `r/a` that a page shows. */
const shown = (recorder: Recorder) => recorder.detailsOf('r/a');

describe('Recorder with an actor in a worker thread', () => {
  it('shows its chart, its states and the transitions that it took', async () => {
    await using world = await World.of([placed()]);
    const recorder = new Recorder(world.tree);
    await until(() => shown(recorder)?.machine !== undefined);
    recorder.watch(new Set(['r/a']));
    world.send({ type: 'count', by: 2 });
    await until(() => (shown(recorder)?.steps.length ?? 0) > 0);
    world.send({ type: 'count', by: 3 });
    await until(() => (shown(recorder)?.steps.length ?? 0) > 1);
    const steps = shown(recorder)?.steps;
    expect(
      steps?.map(({ event, active, taken, context }) => [event, active, taken, context]),
    ).toEqual([
      ['count', ['up'], ['|count|0'], { count: 2 }],
      ['count', ['up'], ['|count|0'], { count: 5 }],
    ]);
    world.send({ type: 'crash' });
    await until(() => world.incarnation === 2);
    await until(() => shown(recorder)?.incarnation === 2 && shown(recorder)?.active[0] === 'up');
    expect(shown(recorder).crash).toMatchObject({ event: 'crash', state: 'up' });
    expect(shown(recorder).crash.frames[0]).toMatch(/specs\/support\/threads\/.*:\d+:\d+/);
    expect(recorder.machines()).toMatchObject([{ key: 'probe', name: 'probe', actors: 1 }]);
    expect(recorder.all().actors).toMatchObject([
      { path: 'r', machine: null },
      { path: 'r/a', machine: 'probe', state: 'up' },
    ]);
  });
});
