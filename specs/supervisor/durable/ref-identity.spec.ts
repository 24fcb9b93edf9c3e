import { expect, it } from 'vitest';
import { assign, raise, sendTo, spawnChild } from 'xstate';
import { ACTOR, GATE, askGate, log, machineOf, releases } from '../../support/durable/family.ts';

it('gives a keyed actor the same ref for a sender in each message, also after a restart', async () => {
  const join = sendTo(
    ({ system }) => system.get(ACTOR),
    ({ self }) => ({ type: 'join', from: self }),
  );
  const add = assign(({ context, event }) => ({ log: [...new Set([...context.log, event.from])] }));
  const logic = machineOf({ on: { go: { actions: join }, join: { actions: add } } });
  await using app = releases('keyed');
  for (const key of [2, 2, 3]) {
    await app.start(logic);
    await app.send(`app/a/${key}`, 'go', 'go');
  }
  expect(await app.logAt(ACTOR)).toMatchObject([{ id: 'app/a/2' }, { id: 'app/a/3' }]);
});

it('returns one ref for each of thousands of paths', async () => {
  const collect = assign(({ system }) => {
    const refs = Array.from({ length: 10_000 }, (_, at) => system.get(`app/a/${at % 5_000}`));
    return { log: [new Set(refs).size] };
  });
  await using app = releases('durable');
  await app.start(machineOf({ on: { go: { actions: collect } } }));
  await app.send(ACTOR, 'go');
  expect(await app.logAt(ACTOR)).toEqual([5_000]);
});

it('answers a child machine whose id is a number', async () => {
  const kid = machineOf({ entry: askGate, on: { reply: { actions: log() } } });
  await using app = releases('keyed');
  await app.start(machineOf({ on: { go: { actions: spawnChild('kid', { id: 7 }) } } }, { kid }));
  await app.send(ACTOR, 'go');
  await app.send(GATE, 'open');
  expect(await app.logAt(`${ACTOR}//7`)).toEqual(['reply']);
});

it('restores `self` in a delayed event as `self`', async () => {
  const remind = raise(({ self }) => ({ type: 'due', from: self }), { delay: 1_000 });
  const compare = assign(({ self, event }) => ({ log: [event.from === self] }));
  const logic = machineOf({ on: { go: { actions: remind }, due: { actions: compare } } });
  await using app = releases('durable');
  await app.start(logic);
  await app.send(ACTOR, 'go');

  await app.start(logic);
  await app.tree.advance(5_000);
  expect(await app.logAt(ACTOR)).toEqual([true]);
});
