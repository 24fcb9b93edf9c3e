import { describe, expect, it } from 'vitest';
import { assign, forwardTo, raise, sendParent, sendTo, spawnChild, stopChild } from 'xstate';
import { startTestTree } from '../../runtime/library/testing/index.ts';
import { reply } from '../../supervisor/index.ts';
import { lineOf } from '../../supervisor/reports.ts';
import {
  ACTOR,
  GATE,
  askGate,
  bug,
  log,
  machineOf,
  releases,
  specOf,
  wrapped,
} from '../support/durable/family.ts';
import { clusterWorld } from '../support/keyed/world.ts';

const kid = machineOf({
  on: {
    't.ask': { actions: askGate },
    get: { actions: [log(), reply(() => ({ type: 'got' }))] },
    '*': { actions: log() },
  },
});
const asker = machineOf({ entry: askGate, on: { reply: { actions: log() } } });
const KID = `${ACTOR}//kid`;

const logsOfChildren = async ({ tree }) =>
  Object.values((await tree.read(ACTOR)).children).map((child) => child.getSnapshot().context.log);

it("tells a subscriber once that a keyed actor's child machine has stopped", async () => {
  const config = {
    invoke: { id: 'kid', src: 'kid' },
    on: { drop: { actions: [stopChild('kid'), log()] } },
  };
  await using app = releases('keyed');
  await app.start(machineOf(config, { kid }));
  const seen = [];
  app.tree.subscribe(KID, ({ status }) => seen.push(status));

  for (const type of ['create', 'drop', 'drop']) await app.send(ACTOR, type);
  expect(seen).toEqual(['active', 'stopped']);
});

describe.each(['plain', 'durable', 'keyed'])('the path of a machine in a %s actor', (kind) => {
  it('works in send, ask, read and subscribe, in order with the events for its actor', async () => {
    await using app = releases(kind);
    await app.start(wrapped(kid, ['invoke']));
    let shown;
    app.tree.subscribe(KID, ({ context }) => (shown = context.log));

    app.tree.send(ACTOR, { type: 't.first' });
    app.tree.actor(KID).send({ type: 'second' });
    expect(await app.tree.ask(KID, { type: 'get' })).toEqual({ type: 'got' });
    expect(await app.logAt(KID)).toEqual(['t.first', 'second', 'get']);
    expect(shown).toEqual(['t.first', 'second', 'get']);
  });

  it.each(['invoke', 'spawn'])('shows a subscriber each change once, after %s', async (how) => {
    const open = { on: { go: { actions: log() }, end: 'over' } };
    const job = machineOf(
      {
        context: ({ self, spawn }) => ({ log: [], self, helper: spawn('kid', { id: 'helper' }) }),
        initial: 'open',
        states: { open, over: { type: 'final' } },
      },
      { kid },
    );
    const { config } = wrapped(job, [how]);
    await using app = releases(kind);
    await app.start(machineOf({ ...config, on: { other: { actions: log() } } }, { kid: job }));
    await app.send(ACTOR, 'other');
    const seen = [];
    app.tree.subscribe(KID, ({ value, status, context }) => {
      if (context.log.length > 0) seen.push(`${value} ${status} ${context.log.length}`);
    });

    for (const type of ['go', 'go', 'end']) {
      await app.send(KID, type);
      await app.send(ACTOR, 'other');
    }
    expect(seen).toEqual(['open active 1', 'open active 2', 'over done 2']);
  });

  it('is in the log of the failure that the machine causes', async () => {
    await using app = releases(kind);
    await app.start(wrapped(machineOf({ on: { 't.go': { actions: bug } } }), ['invoke', 'spawn']));
    await app.send(ACTOR, 't.go');

    const failure = app.tree.reports.find(({ type }) => ['crash', 'rejection'].includes(type));
    expect(lineOf(failure).message).toContain(`${KID}/kid failed: Error: bug`);
  });

  it('is not part of an event that the machine passes on', async () => {
    const relay = machineOf({
      initial: 'open',
      states: {
        open: { on: { up: { target: 'used', actions: sendParent(({ event }) => event) } } },
        used: {},
      },
    });
    const config = { invoke: { id: 'kid', src: 'relay' }, on: { up: { actions: log() } } };
    await using app = releases(kind);
    await app.start(machineOf(config, { relay }));
    await app.send(ACTOR, 'create');
    await app.send(KID, 'up');
    expect(await app.logAt(ACTOR)).toEqual(['up']);
  });

  it('escapes a slash, and fails a request to a machine that does not exist', async () => {
    await using app = releases(kind);
    await app.start(machineOf({ invoke: { id: 'a/%', src: 'kid' } }, { kid }));
    await app.send(ACTOR, 'create');
    expect(await app.tree.ask(`${ACTOR}//a%2F%25`, { type: 'get' })).toEqual({ type: 'got' });
    for (const id of ['a/%', 'constructor'])
      await expect(app.tree.ask(`${ACTOR}//${id}`, { type: 'get' })).rejects.toMatchObject({
        code: expect.stringMatching(/_ASK_UN/),
      });
    expect(app.tree.deadLetters.count).toBe(2);
  });
});

describe.each(['durable', 'keyed'])('a child machine of a %s actor', (kind) => {
  it('applies an id once across a restart', async () => {
    await using app = releases(kind);
    for (const isDuplicate of [false, true]) {
      await app.start(wrapped(kid, ['spawn']));
      await app.send(ACTOR, 'create');
      const receipt = await app.tree.sendDurably(
        KID,
        { type: 'add' },
        { id: 'a', until: 'applied' },
      );
      expect(receipt).toMatchObject({ isDuplicate, isHandled: true });
      expect(await app.tree.ask(KID, { type: 'get' }, { id: 'b' })).toEqual({ type: 'got' });
    }
    expect(await app.logAt(KID)).toEqual(['add', 'get']);
  });

  it('does not share its event ids with its siblings', async () => {
    const named = machineOf({
      on: { add: { actions: log() }, get: { actions: reply(({ self }) => ({ type: self.id })) } },
    });
    const invoke = ['a', 'b'].map((id) => ({ id, src: 'named' }));
    await using app = releases(kind);
    await app.start(machineOf({ invoke }, { named }));
    await app.send(ACTOR, 'create');
    for (const id of ['a', 'b', 'a', 'b']) {
      const path = `${ACTOR}//${id}`;
      await app.tree.sendDurably(path, { type: 'add' }, { id: 'one' });
      expect(await app.tree.ask(path, { type: 'get' }, { id: 'two' })).toEqual({ type: id });
    }
    expect(await logsOfChildren(app)).toEqual([['add'], ['add']]);
  });

  it('can be read while its actor keeps crashing', async () => {
    const failing = machineOf({ entry: log('saved'), after: { 100: { actions: bug } } });
    await using app = releases(kind);
    await app.start(wrapped(failing, ['invoke']));
    await app.send(ACTOR, 'create');
    await app.tree.advance(500);
    expect(await app.logAt(KID)).toEqual(['saved']);
  });

  const inState = (name, invoke, renamed?) => ({
    meta: { renamed },
    initial: name,
    states: { [name]: { invoke } },
  });
  const src = 'asker';
  it.each([
    [
      'a renamed id',
      inState('a', { src, id: 'old' }),
      inState('a', { src, id: 'new' }, { ids: { old: 'new' } }),
    ],
    ['a renamed state', inState('a', { src }), inState('b', { src }, { states: { a: 'b' } })],
    ['an added id', inState('a', { src }), inState('a', { src, id: 'new' })],
    ['spawnChild without an id', { entry: spawnChild(src) }, {}],
  ])('gets its reply once after %s', async (_, before, after) => {
    await using app = releases(kind);
    for (const config of [before, after, after]) {
      await app.start(machineOf(config, { asker }));
      await app.send(ACTOR, 'wake');
    }
    await app.send(GATE, 'open', 'open');
    expect(await logsOfChildren(app)).toEqual([['reply']]);
  });

  it('gets its reply after its supervisor has moved', async () => {
    const logic = wrapped(asker, ['invoke']);
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'create');
    await app.stop();

    const spec = specOf(kind, { moved: logic });
    spec.children[1].formerPath = 'app/a';
    app.tree = await startTestTree(spec, { journal: app.journal });
    await app.send(GATE, 'open');
    expect(await app.logAt('app/moved/1//kid')).toEqual(['reply']);
  });

  it('keeps its reply apart from that of an invocation that has taken its place', async () => {
    await using app = releases(kind);
    for (const invoke of [[{ src }], [{ src: 'other' }, { src }]]) {
      await app.start(machineOf(inState('a', invoke), { asker, other: asker }));
      await app.send(ACTOR, 'wake');
    }
    await app.send(GATE, 'open');
    expect(await logsOfChildren(app)).toEqual([['reply'], []]);
    await app.send(GATE, 'open');
    expect(await logsOfChildren(app)).toEqual([['reply'], ['reply']]);
  });

  it('does not get the reply for an earlier child with a generated id', async () => {
    const spawnOne = assign(({ spawn, system }) => {
      // A new process generates the same IDs again.
      system._bookId = () => 'x:7';
      return { child: spawn(src) };
    });
    const on = {
      spawn: { actions: spawnOne },
      stop: { actions: stopChild(({ context }) => context.child) },
    };
    await using app = releases(kind);
    for (const types of [['spawn', 'stop'], ['spawn']]) {
      await app.start(machineOf({ on }, { asker }));
      await app.send(ACTOR, ...types);
    }
    await app.send(GATE, 'open', 'open');
    expect(await logsOfChildren(app)).toEqual([['reply']]);
    expect(app.tree.deadLetters.count).toBe(1);
  });

  it.each([
    ['does not forward it', []],
    ['forwards it', forwardTo('kid')],
    ['forwards it later', raise({ type: 'late' }, { delay: 10 })],
  ])('gets mesh.resume once if its parent %s', async (_, actions) => {
    const on = {
      'mesh.resume': { actions },
      late: { actions: sendTo('kid', { type: 'mesh.resume' }) },
    };
    const resuming = machineOf({
      on: { 'mesh.resume': { actions: log() }, next: { actions: log() } },
    });
    const logic = machineOf(
      { invoke: [{ id: 'kid', src: 'resuming' }, { src: 'kid' }], on },
      { resuming, kid },
    );
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'create');
    await app.start(logic);
    await app.send(KID, 'next');
    await app.tree.advance(10);
    expect(await logsOfChildren(app)).toEqual([['mesh.resume', 'next'], []]);
  });
});

describe('a keyed actor', () => {
  it('is not created by a message for its child, which can be replayed later', async () => {
    await using app = releases('keyed');
    await app.start(wrapped(kid, ['invoke']));
    await app.send(KID, 'early');
    expect(await app.tree.read(ACTOR)).toBeUndefined();
    const { deadLetters } = await app.tree.cluster.overview();
    expect(deadLetters.newest).toMatchObject([
      { path: ACTOR, child: 'kid', event: { type: 'early' } },
    ]);

    await app.send(ACTOR, 'create');
    await app.tree.cluster.replay(ACTOR);
    await app.tree.settle();
    expect(await app.logAt(KID)).toEqual(['early']);
  });

  it("gets a child machine's new event type only from the release that has it", async () => {
    const specWith = (type) => () =>
      specOf('keyed', {
        a: wrapped(machineOf({ on: { [type]: { actions: log() } } }), ['invoke']),
      });
    await using world = clusterWorld();
    await world.start('a', specWith('t.old'));
    await world.run(200);
    const next = await world.start('a', specWith('t.new'), { trial: 'standby' });
    next.tree.send(ACTOR, { type: 't.new' });
    await world.run(500);
    next.isOnTrial = false;
    await world.run(5000);
    expect(next.tree.snapshotOf(KID).context.log).toEqual(['t.new']);
  });
});
