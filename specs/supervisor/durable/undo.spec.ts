import { describe, expect, it } from 'vitest';
import { forwardTo, fromCallback, fromPromise, sendParent, sendTo } from 'xstate';
import { ACTOR, bug, log, machineOf, releases, wrapped } from '../../support/durable/family.ts';

const kid = machineOf({
  id: 'kid',
  on: {
    't.bad': { actions: bug },
    't.good': { actions: log() },
  },
});
const parent = machineOf(
  {
    initial: 'busy',
    on: {
      quit: {
        actions: [sendTo(({ self }) => self, { type: 'leave' }), sendTo('kid', { type: 't.bad' })],
      },
    },
    states: {
      busy: {
        invoke: { id: 'kid', src: 'kid', onError: { actions: log('caught') } },
        on: { 't.*': { actions: forwardTo('kid') }, leave: { target: 'idle', actions: log() } },
      },
      idle: { on: { '*': { actions: log() } } },
    },
  },
  { kid },
);

describe.each(['plain', 'durable', 'keyed'])('an error in a %s actor', (kind) => {
  it('arrives before a queued outside event', async () => {
    await using app = releases(kind);
    await app.start(parent);
    await app.send(ACTOR, 't.bad', 'leave');
    expect(await app.logAt(ACTOR)).toEqual(['caught', 'leave']);
  });

  it('arrives after the earlier event that enters the state with its handler', async () => {
    const source = fromCallback(({ sendBack }) => {
      sendBack({ type: 'arm' });
      throw new Error('bug');
    });
    const states = {
      idle: { on: { arm: 'armed' } },
      armed: { on: { 'xstate.error.actor.source': { actions: log('caught') } } },
    };
    await using app = releases(kind);
    await app.start(
      machineOf({ invoke: { id: 'source', src: 'source' }, initial: 'idle', states }, { source }),
    );
    await app.send(ACTOR, 'create');
    expect(await app.logAt(ACTOR)).toEqual(['caught']);
  });
});

describe.each(['durable', 'keyed'])('a failed turn of a %s actor', (kind) => {
  it('is taken back in the siblings and their timers, and spares the other events of its commit', async () => {
    const sibling = machineOf({
      initial: 'waiting',
      states: {
        waiting: {
          after: { 5000: { actions: log('due') } },
          on: { 't.bad': { target: 'left', actions: sendParent({ type: 't.good' }) } },
        },
        left: {},
      },
    });
    const invoke = ['sibling', 'kid'].map((id) => ({ id, src: id }));
    const on = { 't.*': { actions: [log(), forwardTo('sibling'), forwardTo('kid')] } };
    await using app = releases(kind);
    await app.start(machineOf({ invoke, on }, { sibling, kid }));
    await app.send(ACTOR, 't.good', 't.bad', 't.good');
    await app.tree.advance(5000);

    expect(await app.logAt(ACTOR)).toEqual(['t.good', 't.good']);
    expect(await app.logAt(`${ACTOR}//kid`)).toEqual(['t.good', 't.good']);
    expect(await app.logAt(`${ACTOR}//sibling`)).toEqual(['due']);
  });

  it("is not stored if the actor's own earlier event leaves the state with the handler", async () => {
    await using app = releases(kind);
    await app.start(parent);
    await app.send(ACTOR, 'quit', 'leave', 'next');
    expect(await app.logAt(ACTOR)).toEqual(['leave', 'next']);
  });

  it('runs a call again that fails behind queued events', async () => {
    const first = Promise.withResolvers();
    const results = [first.promise];
    const call = fromPromise(async () => results.pop());
    const caller = machineOf(
      {
        invoke: { src: 'call', onDone: { actions: log('done') } },
        on: { 't.good': { actions: log() } },
      },
      { call },
    );
    await using app = releases(kind);
    await app.start(wrapped(caller, ['spawn']));
    await app.send(ACTOR, 'create');

    first.reject(new Error('503'));
    await app.send(ACTOR, ...Array(200).fill('t.good'));
    await app.tree.advance(1000);
    const entries = await app.logAt(`${ACTOR}//kid`);
    expect(entries.toSorted()).toEqual(['done', ...Array(200).fill('t.good')]);
  });

  it('has one span, which names the machine that threw', async () => {
    const spans = [];
    const step = ({ event }, run) => spans.push({ event, ...run() });
    const tracer = { current() {}, within: (_, run) => run(), bind: (run) => run, step };
    await using app = releases(kind, { tracer });
    await app.start(wrapped(kid, ['invoke', 'spawn']));
    await app.send(ACTOR, 't.bad');
    expect(spans).toEqual([{ event: 't.bad', error: new Error('bug'), machine: 'kid' }]);
  });
});
