import { describe, expect, it } from 'vitest';
import { assign, fromPromise, spawnChild, stopChild } from 'xstate';
import { ACTOR, GATE, askGate, log, machineOf, releases } from '../../support/durable/family.ts';

const jobOf = (open) => machineOf({ initial: 'open', states: { open, over: { type: 'final' } } });
const parentOf = (job, actions, entry = []) =>
  machineOf({ entry, on: { go: { actions }, 'xstate.done.actor.*': { actions: log() } } }, { job });
const keysIn = async ({ tree }) => Object.keys((await tree.read(ACTOR)).children);

describe.each(['durable', 'keyed'])('the displaced children of a %s actor', (kind) => {
  it('get their replies after restarts if they have no id', async () => {
    const two = [spawnChild('job'), spawnChild('job')];
    const logic = parentOf(jobOf({ entry: askGate, on: { reply: 'over' } }), two, two);
    await using app = releases(kind);
    for (const type of ['go', 'go', 'wake']) {
      await app.start(logic);
      await app.send(ACTOR, type);
    }

    await app.send(GATE, ...Array(6).fill('open'));
    expect(await app.logAt(ACTOR)).toHaveLength(6);
  });

  it('keep their timers', async () => {
    const logic = parentOf(jobOf({ after: { 1_000: 'over' } }), spawnChild('job'));
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'go', 'go', 'go');

    await app.start(logic);
    await app.tree.advance(5_000);
    expect(await app.logAt(ACTOR)).toHaveLength(3);
  });

  it('run again if they are promises, and do not pile up', async () => {
    await using app = releases(kind);
    await app.start(
      parentOf(
        fromPromise(() => new Promise(() => {})),
        spawnChild('job'),
      ),
    );
    await app.send(ACTOR, 'go', 'go', 'go');

    await app.start(
      parentOf(
        fromPromise(async () => {}),
        spawnChild('job'),
      ),
    );
    for (const type of ['wake', 'go']) await app.send(ACTOR, type);
    expect(await app.logAt(ACTOR)).toHaveLength(4);
    expect(await keysIn(app)).toHaveLength(1);
  });

  it('do not include a child that the same step stops', async () => {
    const first = [spawnChild('job', { id: 'old' })];
    await using app = releases(kind);
    await app.start(parentOf(jobOf({}), [spawnChild('job'), stopChild('old')], first));
    await app.send(ACTOR, 'go');
    expect(await keysIn(app)).toHaveLength(1);
  });

  it('include one whose id is used again', async () => {
    const logic = parentOf(jobOf({ after: { 1_000: 'over' } }), spawnChild('job', { id: 'job' }));
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'go', 'go');

    await app.start(logic);
    await app.tree.advance(5_000);
    expect(await app.logAt(ACTOR)).toEqual(Array(2).fill('xstate.done.actor.job'));
  });

  it.each([false, true])(
    'include the newer one if the older is stopped (restart: %s)',
    async (restarts) => {
      const logic = machineOf(
        {
          entry: [
            assign({ older: ({ spawn }) => spawn('job', { id: 'job' }) }),
            spawnChild('job', { id: 'job' }),
          ],
          on: {
            go: { actions: stopChild(({ context }) => context.older) },
            'xstate.done.actor.*': { actions: log() },
          },
        },
        { job: jobOf({ after: { 1_000: 'over' } }) },
      );
      await using app = releases(kind);
      await app.start(logic);
      await app.send(ACTOR, 'wake');
      if (restarts) await app.start(logic);
      await app.send(ACTOR, 'go');

      await app.start(logic);
      await app.tree.advance(5_000);
      expect(await app.logAt(ACTOR)).toHaveLength(1);
    },
  );

  it('fail the step if their logic is inline', async () => {
    await using app = releases(kind);
    await app.start(parentOf(jobOf({}), [spawnChild(jobOf({})), spawnChild('job')]));
    await expect(
      app.tree.sendDurably(ACTOR, { type: 'go' }, { id: 'go', until: 'applied' }),
    ).rejects.toThrow(/inline logic/);
  });
});
