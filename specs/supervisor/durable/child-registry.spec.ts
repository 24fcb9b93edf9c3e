import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { ENDED_RETENTION_MS } from '../../../supervisor/durable/child-registry.ts';
import {
  afterCrash,
  contextOf,
  durable,
  outcomeOf,
  poolOf,
  program,
  tallyThat,
} from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { child } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const tally = durable(tallyThat(() => {}));
const pool = poolOf(tally);
const ADD = { type: 'add', by: 1 };
const DUPLICATE = { isDuplicate: true };

/** A pool with x and y; x has counted to one, by an event with the id `first`. */
async function opened(spec = pool) {
  const journal = new MemoryJournal();
  const world = await program(journal, [spec]);
  for (const id of ['x', 'y']) await world.tree.startChild('root/pool', { id });
  await world.tree.sendDurably('root/pool/x', ADD, { id: 'first' });
  return { journal, world, tree: world.tree, again: () => program(afterCrash(journal), [spec]) };
}

describe('a durable child added with startChild', () => {
  it('is restored once startChild has resolved, but not once terminateChild has', async () => {
    const { tree, again } = await opened();
    await tree.startChild('root/pool', { id: 'z' });
    expect((await again()).children('root/pool')).toEqual(['x:1', 'y:1', 'z:1']);
    await tree.terminateChild('root/pool', 'y');
    const next = await again();
    expect([next.children('root/pool'), contextOf(next, 'pool/x')]).toEqual([
      ['x:1', 'z:1'],
      { count: 1 },
    ]);
  });

  it('waits for startChild if an earlier release saved only its record', async () => {
    const { journal, again } = await opened();
    for (const path of journal.paths('root//')) journal.forget(path);
    const next = await again();
    expect(next.children('root/pool')).toEqual([]);
    await next.tree.startChild('root/pool', { id: 'x' });
    expect(contextOf(next, 'pool/x')).toEqual({ count: 1 });
  });

  it('is restored only if maxChildren leaves room for it', async () => {
    const { journal, tree } = await opened();
    await tree.startChild('root/pool', { id: 'z' });
    const next = await program(afterCrash(journal), [{ ...pool, maxChildren: 1 }]);
    const seen = [next.children('root/pool')];
    await next.notify('pool/x', 'finish');
    await next.clock.advance(1);
    seen.push(next.children('root/pool'));
    await next.tree.changeFlags('root/pool', { maxChildren: 2 });
    await next.clock.advance(1);
    expect([...seen, next.children('root/pool')]).toEqual([['x:1'], ['y:1'], ['y:1', 'z:1']]);
  });

  it('is suspended by incompatible logic, and resumes when startChild gives it compatible logic', async () => {
    const journal = new MemoryJournal();
    const { tree } = await program(journal, []);
    await tree.startChild('root', tally);
    await tree.sendDurably('root/a', ADD);
    const next = await program(afterCrash(journal), []);
    const unfit = durable(createMachine({ id: 'tally', initial: 'new', states: { new: {} } }));
    expect(await next.tree.startChild('root', unfit)).toMatchObject({
      reason: 'start_error',
      cause: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_HELD' },
    });
    expect(next.children()).toEqual(['a:stopped']);
    await next.tree.startChild('root', tally);
    expect(contextOf(next)).toEqual({ count: 1 });
  });

  it('is claimed by the first startChild with its id, even if it has since finished', async () => {
    const next = await (await opened({ ...pool, maxChildren: 2 })).again();
    await next.notify('pool/y', 'finish');
    const answers = await Promise.all(
      ['x', 'x', 'y'].map((id) => next.tree.startChild('root/pool', { id })),
    );
    expect(answers).toMatchObject([{ ok: true }, { reason: 'already_started' }, { ok: true }]);
    expect([next.children('root/pool'), contextOf(next, 'pool/x')]).toEqual([
      ['x:1'],
      { count: 1 },
    ]);
  });

  it('shares one commit with children that start, are restored or finish at the same time', async () => {
    const { journal, tree } = await opened();
    const ids = Array.from({ length: 50 }, (_, at) => `n${at}`);
    const before = journal.commits;
    await Promise.all(ids.map((id) => tree.startChild('root/pool', { id })));
    const disk = afterCrash(journal);
    const next = await program(disk, [pool]);
    for (const id of ids) next.tree.send(`root/pool/${id}`, { type: 'finish' });
    await settle();
    expect([journal.commits - before, disk.commits, disk.paths().length]).toEqual([1, 2, 4]);
  });

  it('uses its original input to initialize a context field that its machine has gained', async () => {
    const [old, newer] = [{}, ({ input }) => input].map((context) =>
      poolOf(durable(createMachine({ id: 'm', context }))),
    );
    const { journal, tree } = await opened(old);
    await tree.startChild('root/pool', { id: 'z', input: { at: new Date(5) } });
    expect(contextOf(await program(afterCrash(journal), [newer]), 'pool/z')).toEqual({
      at: new Date(5),
    });
  });

  it('is restored after a non-durable sibling exhausts the supervisor’s restart intensity', async () => {
    const world = await program(new MemoryJournal(), [
      { id: 's', type: 'supervisor', intensity: 0 },
    ]);
    for (const spec of [tally, child('plain')]) await world.tree.startChild('root/s', spec);
    await world.tree.sendDurably('root/s/a', ADD);
    await world.crash('s/plain');
    expect([world.children(), world.children('root/s'), contextOf(world, 's/a')]).toEqual([
      ['s:2'],
      ['a:1'],
      { count: 1 },
    ]);
  });

  it.each([[[tally]], [[]]])(
    'is restored unchanged from its template under any supervisor (%#)',
    async (templates) => {
      const journal = new MemoryJournal();
      const { tree } = await program(journal, [], {}, { templates });
      for (const id of ['x', 'y'])
        await tree.startChild('root', { ...tally, id, restart: 'permanent' });
      await tree.terminateChild('root', 'y');
      const next = await program(afterCrash(journal), [], {}, { templates: [tally] });
      expect(next.tree.whichChildren('root')).toMatchObject([
        { id: 'x', status: 'running', restart: 'permanent' },
        { id: 'y', status: 'stopped' },
      ]);
    },
  );

  it('starts from scratch after it was restored, finished and was deleted', async () => {
    const journal = new MemoryJournal();
    await (await program(journal, [])).tree.startChild('root', tally);
    const next = await program(afterCrash(journal), [], {}, { templates: [tally] });
    await next.notify('a', 'finish');
    await next.tree.deleteChild('root', 'a');
    await next.tree.startChild('root', tally);
    expect(next.children()).toEqual(['a:1']);
  });

  it('logs a message and waits for startChild if no template has its logic', async () => {
    const journal = new MemoryJournal();
    const { tree } = await program(journal, []);
    await tree.startChild('root', tally);
    await tree.sendDurably('root/a', ADD);
    const lines = [];
    const next = await program(afterCrash(journal), [], {
      logger: ({ message }) => lines.push(message),
    });
    expect(lines).toEqual([expect.stringMatching(/a \(1 in total\).*templates/)]);
    await next.tree.startChild('root', tally);
    expect(contextOf(next)).toEqual({ count: 1 });
  });

  it('is restored together with the dynamically added supervisors above it', async () => {
    const journal = new MemoryJournal();
    const { tree } = await program(journal, [poolOf(pool)]);
    for (const id of ['acme', 'gone']) {
      await tree.startChild('root/pool', { id });
      await tree.startChild(`root/pool/${id}`, { id: 'x' });
    }
    await tree.terminateChild('root/pool', 'gone');
    const next = await program(afterCrash(journal), [poolOf(pool)]);
    expect([next.children('root/pool'), next.children('root/pool/acme')]).toEqual([
      ['acme:1'],
      ['x:1'],
    ]);
  });

  it('is not restored with remember: false', async () => {
    const { again } = await opened(
      poolOf({ ...tally, resume: { from: 'snapshot', remember: false } }),
    );
    expect((await again()).children('root/pool')).toEqual([]);
  });

  it('does not count as started or finished while the disk is full', async () => {
    const { journal, world, tree, again } = await opened(
      poolOf({ ...tally, restart: 'temporary' }),
    );
    journal.fill();
    expect(await tree.startChild('root/pool', { id: 'z' })).toMatchObject({
      reason: 'start_error',
    });
    await world.notify('pool/x', 'finish');
    journal.onCommit = undefined;
    await world.clock.advance(1_000);
    expect([world.children('root/pool'), contextOf(world, 'pool/x')]).toEqual([
      ['x:2', 'y:1'],
      { count: 1 },
    ]);
    expect((await again()).children('root/pool')).toEqual(['x:1', 'y:1']);
  });
});

describe('a durable child that keeps failing', () => {
  it('is suspended alone, with its failure reason and state, until restartChild', async () => {
    const { world, tree } = await opened();
    for (const id of ['y', 'x', 'x']) await world.crash(`pool/${id}`);
    expect([world.children('root/pool'), world.told('set_aside', 'intensity')]).toEqual([
      ['x:stopped', 'y:2'],
      ['set_aside pool/x'],
    ]);
    expect(tree.whichChildren('root/pool')[0].suspended).toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_CHILD_SET_ASIDE',
      cause: { message: 'crashed in an effect' },
    });
    await expect(tree.sendDurably('root/pool/x', ADD)).rejects.toMatchObject({
      details: { reason: 'set_aside' },
    });
    await tree.restartChild('root/pool', 'x');
    await tree.sendDurably('root/pool/x', ADD);
    expect(contextOf(world, 'pool/x')).toEqual({ count: 2 });
  });

  it('is retried with a growing backoff if it is static, and never starts from scratch', async () => {
    let isBroken = false;
    const spec = { ...tally, ready: () => (isBroken ? JSON.parse('{') : true) };
    const world = await program(new MemoryJournal(), [spec], {}, { periodMs: 3_600_000 });
    await world.tree.sendDurably('root/a', ADD);
    isBroken = true;
    await world.crash('a');
    await world.clock.advance(200_000);
    const delays = world.reports.flatMap(({ type, cause }) =>
      type === 'set_aside' ? [cause.details.retryAfterMs] : [],
    );
    const suspended = { code: 'MESH_ERR_SUPERVISOR_CHILD_SET_ASIDE' };
    const full = [1, 2, 4, 8, 16, 32, 60, 60].map((seconds) => seconds * 1000);
    expect(full.filter((ms, at) => !(delays[at] <= ms && delays[at] >= 0.8 * ms))).toEqual([]);
    expect(world.tree.describe().children).toMatchObject([{ status: 'stopped', suspended }]);
    expect(world.tree.whichChildren('root')).toMatchObject([{ suspended }]);
    expect(world.reports.filter((report) => report.suspended)).toMatchObject(
      delays.map(() => ({ type: 'set_aside', suspended })),
    );
    isBroken = false;
    await world.clock.advance(60_000);
    expect([contextOf(world), world.tree.whichChildren('root')[0].suspended]).toEqual([
      { count: 1 },
      undefined,
    ]);
  });

  it('is not retried after terminateChild', async () => {
    const world = await program(new MemoryJournal(), [tally], {}, { intensity: 0 });
    await world.crash('a');
    await world.tree.terminateChild('root', 'a');
    await world.clock.advance(60_000);
    expect(world.children()).toEqual(['a:stopped']);
  });

  it('keeps its state even if its supervisor allows unlimited restarts', async () => {
    const { journal } = await opened();
    const picky = poolOf({
      ...tally,
      ready: ({ context }) => context.count === 0,
      startTimeoutMs: 10,
    });
    const next = await program(afterCrash(journal), [{ ...picky, intensity: Infinity }]);
    await next.clock.advance(100);
    expect(next.told('set_aside', 'quarantine')).toEqual(['set_aside pool/x']);
  });

  it('does not block startup, and keeps its state across any number of process restarts', async () => {
    let { journal } = await opened();
    const picky = poolOf({
      ...tally,
      ready: ({ context }) => context.count === 0,
      startTimeoutMs: 10,
    });
    for (let run = 0; run < 4; run++) {
      const next = await program((journal = afterCrash(journal)), [picky]);
      await next.clock.advance(100);
      expect(next.children('root/pool')).toEqual(['x:stopped', 'y:1']);
    }
    expect(contextOf(await program(afterCrash(journal), [pool]), 'pool/x')).toEqual({ count: 1 });
  });

  it.each([
    ['one_for_one', true, 'set_aside a'],
    ['one_for_one', false, 'intensity root'],
    ['one_for_all', true, 'intensity root'],
  ])(
    'as a static child of %s with remember: %s, causes the report "%s"',
    async (strategy, remember, told) => {
      const spec = { ...tally, resume: { from: 'snapshot', remember } };
      const world = await program(new MemoryJournal(), [spec], {}, { strategy, intensity: 0 });
      await world.crash('a');
      expect(world.told('set_aside', 'intensity')).toEqual([told]);
    },
  );
});

describe('a resent event', () => {
  const retry = ({ tree }, id = 'first') => tree.sendDurably('root/pool/x', ADD, { id });

  it.each([
    ['has finished', (world) => world.notify('pool/x', 'finish')],
    ['was terminated', (world) => world.tree.terminateChild('root/pool', 'x')],
    ['was suspended', (world) => world.crash('pool/x').then(() => world.crash('pool/x'))],
    ['is down with its supervisor', (world) => world.tree.terminateChild('root', 'pool')],
    ['has stopped with its tree', (world) => world.tree.stop()],
  ])('is reported as a duplicate if its actor %s, while a new event is refused', async (_, end) => {
    const { world, again } = await opened();
    await end(world);
    expect([await retry(world), await retry(await again())]).toEqual([DUPLICATE, DUPLICATE]);
    expect(await outcomeOf(retry(world, 'second'))).toBe('MESH_ERR_JOURNAL_EVENT_REFUSED');
  });

  it('is a duplicate even if the original finished the actor, or a new child has the same id', async () => {
    const { world, tree } = await opened();
    const twice = [1, 2].map(() =>
      tree.sendDurably('root/pool/x', { type: 'finish' }, { id: 'end' }),
    );
    expect(await Promise.all(twice)).toEqual([{ isDuplicate: false }, DUPLICATE]);
    await tree.startChild('root/pool', { id: 'x' });
    expect(await retry(world)).toEqual(DUPLICATE);
  });

  it('is reported as a duplicate even in a commit that fails', async () => {
    const { journal, world } = await opened();
    journal.fill();
    const outcomes = ['first', 'new', 'new'].map((id) => outcomeOf(retry(world, id)));
    expect(await Promise.all(outcomes)).toEqual([
      'resolved',
      ...Array(2).fill('MESH_ERR_JOURNAL_UNAVAILABLE'),
    ]);
  });

  it('is not refused while the original is still queued in a full mailbox', async () => {
    const backoff = { minMs: 60_000, maxMs: 60_000, factor: 1, jitter: 0, resetAfterMs: 1 };
    const { world } = await opened(poolOf({ ...tally, backoff, mailbox: { capacity: 1 } }));
    await world.crash('pool/x');
    void outcomeOf(retry(world, 'slow'));
    await world.clock.advance(5_100);
    expect(await outcomeOf(retry(world, 'slow'))).toBe('MESH_ERR_JOURNAL_EVENT_TIMED_OUT');
  });

  it('is recognized for seven days after its actor finishes, and then its id is deleted', async () => {
    const { journal, world, tree } = await opened();
    await world.notify('pool/x', 'finish');
    await world.clock.advance(ENDED_RETENTION_MS - 1);
    expect(await retry(world)).toEqual(DUPLICATE);
    await world.clock.advance(1);
    await tree.sendDurably('root/pool/y', { type: 'finish' }, { id: 'end' });
    await settle();
    expect(journal.paths()).toEqual(['root//ended/root/pool/y']);
  });
});
