import { describe, expect, it } from 'vitest';
import { forwardTo, sendParent, sendTo } from 'xstate';
import { ACTOR, log, machineOf, releases, wrapped } from '../../support/durable/family.ts';

const session = machineOf({
  initial: 'open',
  states: { open: { on: { 't.unplug': 'closed' } }, closed: { type: 'final' } },
});
const connector = machineOf(
  {
    initial: 'free',
    states: {
      free: { on: { 't.plug': { target: 'busy', actions: log() } } },
      busy: {
        invoke: { id: 'session', src: 'session', onDone: 'free' },
        on: { 't.unplug': { actions: forwardTo('session') } },
      },
    },
  },
  { session },
);

describe.each(['plain', 'batched', 'durable', 'keyed'])(
  'the queued events of a %s actor',
  (kind) => {
    it.each([0, 2])(
      'do not overtake the result of a child machine below %i parents',
      async (depth) => {
        await using app = releases(kind);
        await app.start(wrapped(connector, Array(depth).fill('invoke')));
        await app.send(ACTOR, 't.plug', 't.unplug', 't.plug', 't.unplug', 't.plug');
        expect(await app.logAt(depth === 0 ? ACTOR : `${ACTOR}//kid/kid`)).toHaveLength(3);
      },
    );

    it('can end an endless exchange with a child machine', async () => {
      const kid = machineOf({ on: { ping: { actions: sendParent({ type: 'pong' }) } } });
      const playing = {
        invoke: { id: 'kid', src: 'kid' },
        on: { pong: { actions: sendTo('kid', { type: 'ping' }) }, quit: 'over' },
      };
      await using app = releases(kind);
      await app.start(machineOf({ initial: 'playing', states: { playing, over: {} } }, { kid }));
      await app.send(ACTOR, 'pong', 'quit');
      expect((await app.tree.read(ACTOR)).value).toBe('over');
    });
  },
);

describe.each(['plain', 'batched'])("a child's event in a %s actor", (kind) => {
  const FIRST = { type: 'first' };

  it.each([
    ['to itself', sendTo(({ self }) => self, FIRST)],
    ['to its ref', ({ self }) => self.send(FIRST)],
    ['to its path', ({ system }) => system.get(ACTOR).send(FIRST)],
  ])('does not overtake what the actor has sent %s', async (_, actions) => {
    const kid = machineOf({ on: { ask: { actions: sendParent({ type: 'second' }) } } });
    const on = { go: { actions }, ask: { actions: forwardTo('kid') }, '*': { actions: log() } };
    await using app = releases(kind);
    await app.start(machineOf({ invoke: { id: 'kid', src: 'kid' }, on }, { kid }));
    await app.send(ACTOR, 'go', 'ask', 'outside');
    expect(await app.logAt(ACTOR)).toEqual(['first', 'second', 'outside']);
  });
});
