import { describe, expect, it } from 'vitest';
import { assign, fromPromise, sendParent, stopChild } from 'xstate';
import { exploreTree } from '../../../../../../runtime/library/testing/index.ts';
import {
  ACTOR,
  GATE,
  askGate,
  log,
  machineOf,
  specOf,
  wrapped,
} from '../../../../../support/durable/family.ts';

const KID = `${ACTOR}//kid`;
const to = (path, type) => ({ to: path, event: { type }, id: type });
const explore = (kid, options) =>
  exploreTree(specOf('durable', { a: wrapped(kid, ['invoke']) }), options);
const caller = machineOf(
  {
    invoke: {
      src: 'call',
      input: ({ self }) => ({ cents: 5, parent: self }),
      onError: { actions: log() },
    },
    on: { progress: { actions: log() } },
  },
  { call: fromPromise(async () => {}) },
);

describe('exploreTree with child machines', () => {
  it('lists the events that a parent or a child does not handle', async () => {
    const kid = machineOf({ on: { 't.go': { actions: sendParent({ type: 'finsihed' }) } } });
    const events = [to(ACTOR, 't.go'), to(ACTOR, 't.typo'), to(`${ACTOR}//kdi`, 't.go')];
    const { unhandled } = await explore(kid, { events });
    expect(unhandled.toSorted()).toEqual([
      `${ACTOR}//kdi: t.go`,
      `${KID}: t.typo`,
      `${ACTOR}: finsihed`,
    ]);
  });

  it("does not tell states apart by a child's input", async () => {
    const statesWith = async (input) => {
      const states = { idle: { on: { '*': 'busy' } }, busy: { invoke: { src: 'kid', input } } };
      const a = machineOf({ initial: 'idle', states }, { kid: machineOf({}) });
      const events = [to(ACTOR, 'left'), to(ACTOR, 'right')];
      return (await exploreTree(specOf('durable', { a }), { events })).states;
    };
    expect(await statesWith(({ event }) => event.type)).toBe(await statesWith('same'));
  });

  it('delivers events, replies and mesh.resume to a child, and shows it to invariants', async () => {
    const kid = machineOf({
      on: {
        go: { actions: askGate },
        reply: { actions: log() },
        'mesh.resume': { actions: log() },
      },
    });
    const { violation, steps } = await explore(kid, {
      events: [to(KID, 'go'), to(GATE, 'open')],
      always: {
        two: ({ actors }) => Object.keys(actors).length === 2,
        short: ({ actors }) => actors[KID].context.log.length < 2,
      },
    });
    expect(violation).toBe('short');
    expect(steps).toContain(`${KID} receives {"type":"reply"} from ${GATE}`);
  });

  const twin = machineOf(
    {
      initial: 'idle',
      states: {
        idle: { on: { go: 'busy' } },
        busy: { invoke: { src: 'call', onDone: 'good', onError: 'bad' } },
        good: {},
        bad: {},
      },
    },
    { call: fromPromise(async () => {}) },
  );
  const exploreTwins = (options) =>
    explore(machineOf({ invoke: ['a', 'b'].map((id) => ({ id, src: 'twin' })) }, { twin }), {
      crashes: 0,
      events: ['a', 'b'].map((id) => to(`${KID}/${id}`, 'go')),
      effects: { call: { works: () => {}, fails: () => JSON.parse('') } },
      ...options,
    });
  const valuesIn = (actors) => ['a', 'b'].map((id) => actors[`${KID}/${id}`].value).join();

  it('applies one id to each sibling, and draws what each does', async () => {
    const { mermaid } = await exploreTwins({
      always: { one: ({ actors }) => valuesIn(actors) !== 'busy,busy' },
    });
    expect(mermaid).toContain('go to //kid/b\n  Note over p1: //kid/b busy');
  });

  it('replays the right one of two equal calls', async () => {
    const events = ['a', 'b'].map((id) => ({ ...to(`${KID}/${id}`, 'go'), id }));
    const always = { safe: ({ actors }) => valuesIn(actors) !== 'busy,bad' };
    const { steps } = await exploreTwins({ events, always });
    const replayed = await exploreTwins({ events, always, replay: steps });
    expect(replayed).toMatchObject({ violation: 'safe', steps });
  });

  it('completes for a machine that keeps replacing a spawned child', async () => {
    const busy = {
      entry: assign({ child: ({ spawn }) => spawn('idle') }),
      exit: [stopChild(({ context }) => context.child), assign({ child: null })],
      after: { 10: 'free' },
    };
    const kid = machineOf(
      { initial: 'free', states: { busy, free: { after: { 10: 'busy' } } } },
      { idle: machineOf({}) },
    );
    expect(await explore(kid, { statesMax: 20 })).toMatchObject({
      isComplete: true,
      unmodelled: [],
    });
  });
});

describe('a mistake in the options of exploreTree', () => {
  it.each([
    [(world) => world.bank.cents++, /"works" of call.*TypeError.*cents/],
    [() => missing(), /"works" of call.*ReferenceError/],
  ])('makes the search incomplete if it is in an outcome', async (works, cause) => {
    const result = await explore(caller, { effects: { call: { works } } });
    expect(result).toMatchObject({ isComplete: false, unmodelled: [expect.stringMatching(cause)] });
  });

  it.each(['app/b/1', 'a', `${ACTOR}//kdi`])(
    'makes it incomplete if an invariant reads %s',
    async (path) => {
      const result = await explore(machineOf({}), {
        always: { safe: ({ actors }) => !actors[path] },
      });
      expect(result).toMatchObject({
        isComplete: false,
        unmodelled: [expect.stringContaining(`reads ${path},`)],
      });
    },
  );

  it('is not an outcome that throws on purpose, or that uses `self` from its input', async () => {
    const fails = (world, { cents, parent }) => {
      world.cents = cents;
      parent.send({ type: 'progress' });
      throw new TypeError('fetch failed');
    };
    const atRest = {
      heard: ({ world, actors }) => world.cents === 5 && actors[KID].context.log.length === 2,
    };
    const result = await explore(caller, { crashes: 0, effects: { call: { fails } }, atRest });
    expect(result).toMatchObject({ violation: undefined, isComplete: true, unmodelled: [] });
  });
});
