import { describe, expect, it } from 'vitest';
import { assign, fromCallback, stopChild } from 'xstate';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';

const sayBye = ({ context }) => context.kid.send({ type: 'bye' });
const parentOf = (kid) =>
  machineOf(
    {
      context: ({ spawn }) => ({ kid: spawn('kid', { id: 'kid' }) }),
      initial: 'online',
      states: { online: {}, over: { type: 'final' } },
      on: {
        leave: { actions: [sayBye, stopChild('kid')] },
        finish: { actions: sayBye, target: '.over' },
        spoil: { actions: [sayBye, stopChild('kid'), assign({ unstorable: () => sayBye })] },
      },
    },
    { kid },
  );
const socketFor = (seen) =>
  fromCallback(({ receive }) => {
    seen.push('opened');
    receive(({ type }) => seen.push(type));
    return () => seen.push('closed');
  });

describe('a callback that a batched actor stops', () => {
  it.each([['leave'], ['wake', 'leave'], ['wake', 'finish']].map((types) => [types]))(
    "gets the `ref.send` of the step's actions: %j",
    async (types) => {
      const seen = [];
      await using app = releases('batched');
      await app.start(parentOf(socketFor(seen)));
      for (const type of types) await app.send(ACTOR, type);
      expect(seen.slice(0, 3)).toEqual(['opened', 'bye', 'closed']);
      expect(seen.lastIndexOf('closed')).toBe(2);
    },
  );
});

describe.each(['durable', 'keyed'])('a %s actor', (kind) => {
  it('keeps the callback that a step stops if the step cannot be stored', async () => {
    const seen = [];
    await using app = releases(kind);
    await app.start(parentOf(socketFor(seen)));
    for (const type of ['wake', 'spoil']) await app.send(ACTOR, type);
    expect(seen).toEqual(['opened']);
  });

  it("gets the event that a callback's cleanup sends in a step with an action", async () => {
    const kid = fromCallback(
      ({ sendBack }) =>
        () =>
          sendBack({ type: 'flushed' }),
    );
    const online = { invoke: { src: 'kid' }, on: { leave: { target: 'away', actions: () => {} } } };
    const away = { on: { flushed: { actions: log() } } };
    await using app = releases(kind);
    await app.start(machineOf({ initial: 'online', states: { online, away } }, { kid }));
    for (const type of ['wake', 'leave']) await app.send(ACTOR, type);
    expect(await app.logAt(ACTOR)).toEqual(['flushed']);
  });

  it.each([
    ['child machine', machineOf({})],
    ['callback', socketFor([])],
  ])('warns about a `ref.send` to a %s that the step has stopped', async (_, kid) => {
    const messages = [];
    await using app = releases(kind, { logger: ({ message }) => messages.push(message) });
    await app.start(parentOf(kid));
    await app.send(ACTOR, 'leave');
    expect(messages).toContainEqual(expect.stringMatching(/bye.*sendTo/));
  });
});
