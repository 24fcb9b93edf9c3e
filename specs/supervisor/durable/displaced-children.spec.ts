import { describe, expect, it } from 'vitest';
import { fromPromise, spawnChild, stopChild } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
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
});

const named = spawnChild('job', { id: 'job' });

it.each([
  ['whose id is used again', [named, named], 1],
  ['with inline logic', [spawnChild(jobOf({})), spawnChild('job')], 1],
  ['that is stopped before its id is used again', [named, stopChild('job'), named], 0],
])('does not store a child %s', async (_, actions, warningCount) => {
  const warnings = [];
  await using tree = await startTestTree(
    { id: 'app', children: [{ id: 'a', logic: parentOf(jobOf({}), actions), resume: 'snapshot' }] },
    { logger: ({ level, message }) => level === 'warn' && warnings.push(message) },
  );
  await tree.sendDurably('app/a', { type: 'go' });

  expect(Object.keys((await tree.read('app/a')).children)).toHaveLength(1);
  expect(warnings).toEqual(Array(warningCount).fill(expect.stringContaining('stopChild')));
});
