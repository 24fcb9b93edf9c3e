import { describe, expect, it } from 'vitest';
import { assign, fromCallback, stopChild } from 'xstate';
import { ACTOR, machineOf, releases } from '../../support/durable/family.ts';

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

describe.each(['batched', 'durable', 'keyed'])('a callback that a %s actor stops', (kind) => {
  it.each([['leave'], ['wake', 'leave'], ['wake', 'finish']].map((types) => [types]))(
    "gets the `ref.send` of the step's actions: %j",
    async (types) => {
      const seen = [];
      await using app = releases(kind);
      await app.start(parentOf(socketFor(seen)));
      for (const type of types) await app.send(ACTOR, type);
      expect(seen.slice(0, 3)).toEqual(['opened', 'bye', 'closed']);
      expect(seen.lastIndexOf('closed')).toBe(2);
    },
  );
});

describe.each(['durable', 'keyed'])('a %s actor', (kind) => {
  it('cleans up a stopped callback if the step cannot be stored', async () => {
    const seen = [];
    await using app = releases(kind);
    await app.start(parentOf(socketFor(seen)));
    for (const type of ['wake', 'spoil']) await app.send(ACTOR, type);
    expect(seen.slice(0, 2)).toEqual(['opened', 'closed']);
  });

  it('warns about a `ref.send` to a child machine that the step has stopped', async () => {
    const messages = [];
    await using app = releases(kind, { logger: ({ message }) => messages.push(message) });
    await app.start(parentOf(machineOf({})));
    await app.send(ACTOR, 'leave');
    expect(messages).toContainEqual(expect.stringMatching(/bye.*sendTo/));
  });
});
