/** The key and the limit of a stored actor's promise that `calls` does not name. */
import { describe, expect, it } from 'vitest';
import { fromPromise, spawnChild } from 'xstate';
import { callOf, threadLogic } from '../../../runtime/actors.ts';
import { HOUR, billing, fail, hang, startBilling } from '../../support/billing.ts';
import { ACTOR, bug, machineOf, releases, wrapped } from '../../support/durable/family.ts';
import { afterCrash, durable, program } from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { World, placed } from '../../support/threads/thread-world.ts';
import { until } from '../../support/until.ts';

const QUIET = { logger: () => {} };
const CALL_FAILED = 'MESH_ERR_SUPERVISOR_CALL_FAILED';

const keysIn = (attempts) => new Set(attempts.map(({ key }) => key));
const invoking = (charge, more = {}) =>
  machineOf({ invoke: { src: 'charge', ...more } }, { charge });

function recording(result) {
  const attempts = [];
  // Without `async`, a result that throws fails the promise's start.
  const charge = fromPromise(({ self }) => (attempts.push(callOf(self)), result()));
  return { attempts, charge };
}

const SHAPES = {
  'an invoked promise': invoking,
  'a spawned promise': (charge) => machineOf({ entry: spawnChild('charge') }, { charge }),
  'an inline promise': (charge) => machineOf({ invoke: { src: charge } }),
  'the promise of a child machine': (charge) => wrapped(invoking(charge), ['spawn', 'invoke']),
  'a promise whose onError throws': (charge) => invoking(charge, { onError: { actions: bug } }),
  'a promise that is the actor itself': (charge) => charge,
};

describe.each(['durable', 'keyed'])('in a %s actor', (kind) => {
  describe.each(Object.entries(SHAPES))('%s', (_, shape) => {
    it('keeps its key across restarts, which use up no attempts', async () => {
      const { attempts, charge } = recording(hang);
      await using app = releases(kind, QUIET);
      await app.start(shape(charge));
      await app.send(ACTOR, 'wake');
      for (let restarts = 0; restarts < 11; restarts++) {
        await app.start(shape(charge));
        await app.tree.advance(1000);
      }

      expect(attempts).toHaveLength(12);
      expect(keysIn(attempts).size).toBe(1);
      expect(attempts.slice(0, 2).map(({ attempt }) => attempt)).toEqual([1, 2]);
    });

    it.each([
      ['rejections', async () => fail()],
      ['throws', fail],
    ])('suspends the actor after ten %s', async (_, result) => {
      const { attempts, charge } = recording(result);
      await using app = releases(kind, QUIET);
      await app.start(shape(charge));
      await app.send(ACTOR, 'wake');
      await app.tree.advance(2 * HOUR);

      expect(attempts.map(({ attempt }) => attempt)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
      expect(keysIn(attempts).size).toBe(1);
      const { suspended } = app.tree.reports.findLast(({ type }) => type === 'set_aside');
      expect(JSON.stringify(suspended)).toContain(CALL_FAILED);
    });
  });

  it('a rejection goes straight to onError, and the next promise has another key', async () => {
    const { attempts, logic } = billing(fail, { onError: true });
    await using tree = await startBilling(kind, { logic });
    for (const type of ['pay', 'cancel', 'pay']) await tree.tell(type);

    expect(await tree.state()).toBe('failed');
    expect([attempts.length, keysIn(attempts).size]).toEqual([2, 2]);
  });

  it('a promise gets ten new attempts with its key when the actor is resumed', async () => {
    const { attempts, logic } = billing(({ attempt }) => attempt === 20 || fail());
    await using tree = await startBilling(kind, { logic }, QUIET);
    await tree.tell('pay');
    await tree.advance(HOUR);
    expect(attempts).toHaveLength(10);

    const resumed =
      kind === 'keyed' ? tree.cluster.retry('shop/order/1') : tree.restartChild('shop/order', '1');
    await tree.advance(HOUR);
    await resumed;
    expect([await tree.state(), keysIn(attempts).size]).toEqual(['paid', 1]);
  });
});

describe('the key of a promise', () => {
  const keyIn = (journal) => journal.recordOf('root/a').snapshot.children.charge.snapshot.call?.key;

  it('is stored before the promise starts, with the commit of its step', async () => {
    const journal = new MemoryJournal();
    const seen = [];
    const charge = fromPromise(({ self }) => (seen.push(callOf(self).key, keyIn(journal)), hang()));
    let commits = 0;
    journal.onCommit = (moment) => void (moment === 'after' && commits++);
    await using _ = await program(journal, [durable(invoking(charge, { id: 'charge' }))]);

    expect(seen).toEqual([expect.any(String), seen[0]]);
    expect(commits).toBe(1);
  });

  it('is added to a record of 0.6.0 before the promise runs again', async () => {
    const first = new MemoryJournal();
    const hanging = invoking(fromPromise(hang), { id: 'charge' });
    await using _ = await program(first, [durable(hanging)]);
    const journal = afterCrash(first);
    const record = journal.recordOf('root/a');
    delete record.snapshot.children.charge.snapshot.call;
    journal.commit([{ path: 'root/a', record: JSON.stringify(record), ids: [] }]);

    const seen = [];
    const charge = fromPromise(({ self }) => (seen.push(callOf(self).key, keyIn(journal)), hang()));
    await using __ = await program(journal, [durable(invoking(charge, { id: 'charge' }))]);
    expect(seen).toEqual([expect.any(String), seen[0]]);
  });

  it('outlasts the thread of a durable actor', async () => {
    const module = new URL('../../support/threads/keyed-promise.machine.ts', import.meta.url);
    const spec = placed({ logic: threadLogic({ module }), resume: 'snapshot' });
    await using world = await World.of([spec], {}, { journal: ':memory:', logger: false });
    const calls = () => world.tree.snapshotOf('r/a')?.context?.calls ?? [];
    await until(() => calls().length === 1);
    await world.tree.kill('r/a');
    await until(() => calls().length === 2);
    expect(calls()[1]).toEqual({ key: calls()[0].key, attempt: 2 });
  });

  it('stays when releases add the promise to `calls` and remove it again', async () => {
    const { attempts, charge } = recording(hang);
    const child = {};
    await using app = releases('keyed', { ...QUIET, child });
    for (const calls of [undefined, { charge: {} }, undefined]) {
      Object.assign(child, { calls });
      await app.start(invoking(charge));
      await app.send(ACTOR, 'wake');
      await app.tree.advance(10_000);
    }
    expect([attempts.length, keysIn(attempts).size]).toEqual([3, 1]);
  });
});

describe('a call without attempts', () => {
  it('suspends its actor although a promise without a timeout still runs', async () => {
    const actors = { charge: fromPromise(async () => fail()), watch: fromPromise(hang) };
    await using app = releases('keyed', {
      ...QUIET,
      child: { calls: { charge: { attempts: 1 } } },
    });
    await app.start(machineOf({ invoke: [{ src: 'charge' }, { src: 'watch' }] }, actors));
    await app.send(ACTOR, 'wake');
    await app.tree.advance(1000);
    expect(app.tree.reports).toContainEqual(expect.objectContaining({ type: 'set_aside' }));
  });
});
