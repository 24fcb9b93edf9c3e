import { describe, expect, it, onTestFinished } from 'vitest';
import { assign, createMachine, fromPromise, setup } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { openJournal } from '../../../runtime/index.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { databaseOf } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { storedRecords } from '../../../runtime/library/storage/keyed/stored-records.ts';
import { isConsistentSnapshot, notebook } from '../../support/keyed/notebook.ts';
import { journalInMemory, problemsOf, shopOf } from '../../support/keyed/shop.ts';
import { scratch } from '../../support/scratch.ts';

const PARTS = { from: 'snapshot', parts: true };
const KINDS = [
  { kind: 'keyed', path: 'shop/order/1', table: 'mesh_part' },
  { kind: 'durable', path: 'shop/one', table: 'part' },
];

const specOf = (logic, resume = PARTS, child = {}) =>
  shopOf({ logic, child: { resume, ...child }, others: [{ id: 'one', logic, resume, ...child }] });
const rowsOf = (journal, sql) => databaseOf(journal).statement(sql).all();

const messages = () =>
  Array.from({ length: 500 }, (_, id) => ({
    id,
    text: `${id} intact`.padEnd(200),
    at: new Date(0),
    likes: new Set(),
  }));
/** Each event names a function that returns the changed fields of the context. */
const chatOf = (changes = {}) =>
  setup({ actors: { answer: fromPromise(() => new Promise(() => {})) } }).createMachine({
    id: 'chat',
    context: () => ({ list: messages(), draft: '' }),
    initial: 'idle',
    on: {
      token: { actions: assign({ draft: ({ context }) => `${context.draft} word` }) },
      change: { actions: assign(({ context, event }) => changes[event.name](context)) },
    },
    states: {
      idle: { on: { say: 'answering', close: 'closed' } },
      answering: { invoke: { id: 'answer', src: 'answer', input: ({ context }) => context.list } },
      closed: { type: 'final' },
    },
  });

describe.each(KINDS)('resume.parts of a $kind actor', ({ kind, path, table }) => {
  const partsIn = (journal) =>
    rowsOf(journal, `SELECT rowid, id FROM ${table} WHERE path = '${path}'`).map(
      ({ rowid, id }) => `${rowid} ${id}`,
    );
  const headIn = (journal) =>
    rowsOf(
      journal,
      `SELECT record FROM ${kind === 'keyed' ? 'mesh_actor' : 'journal'} WHERE path = '${path}' ORDER BY rowid`,
    ).at(-1).record;
  /** Starts a tree, sends the events, and returns the last snapshot. */
  async function run(journal, spec, ...events) {
    await using tree = await startTestTree(spec, { journal });
    for (const event of events) {
      await tree.sendDurably(path, typeof event === 'string' ? { type: event } : event);
      await tree.settle();
    }
    return await tree.read(path);
  }

  it('restores every kind of value after random edits, and leaves no unused part', async () => {
    using journal = journalInMemory();
    for (let round = 0; round < 6; round++) {
      const edits = Array.from({ length: 12 }, (_, at) => ({
        type: 'edit',
        seed: 12 * round + at,
      }));
      const snapshot = await run(journal, specOf(notebook), 'read', ...edits);
      expect(snapshot.context.edits).toHaveLength(12 * round + 12);
      expect(isConsistentSnapshot(snapshot)).toBe(true);

      const head = headIn(journal);
      expect(partsIn(journal).length).toBeGreaterThan(2);
      expect(partsIn(journal).filter((part) => !head.includes(part.slice(-16)))).toEqual([]);
    }
  });

  it('writes only the changed parts, also after a restart and while a promise has the list as input', async () => {
    using journal = journalInMemory();
    const edit = ({ list }) => ({ list: list.with(99, { ...list[99], id: -1 }) });
    const append = ({ list }) => ({ list: [...list, { text: 'new' }] });
    const spec = specOf(chatOf({ edit, append }));
    await run(journal, spec, 'token');

    const written = [];
    for (const event of [
      'token',
      { type: 'change', name: 'edit' },
      { type: 'change', name: 'append' },
      'say',
    ]) {
      const before = new Set(partsIn(journal));
      await run(journal, spec, event);
      written.push(new Set(partsIn(journal)).difference(before).size);
    }
    expect(written).toEqual([0, 1, 1, 0]);
    expect(headIn(journal).length).toBeLessThan(2000);
    await using tree = await startTestTree(spec, { journal });
    const { children, context } = await tree.read(path);
    expect(children.answer.getSnapshot().input).toEqual(context.list);
  });

  it('writes one part for an insertion into a long string', async () => {
    using journal = journalInMemory();
    const draft = Array.from({ length: 20_000 }, (_, at) => at * at).join(' ');
    const spec = specOf(chatOf({ fill: () => ({ draft }), type: () => ({ draft: `x${draft}` }) }));
    await run(journal, spec, { type: 'change', name: 'fill' });
    const before = new Set(partsIn(journal));
    await run(journal, spec, { type: 'change', name: 'type' });
    expect(new Set(partsIn(journal)).difference(before).size).toBe(1);
    expect((await run(journal, spec)).context.draft).toBe(`x${draft}`);
  });

  it('names the option if an item is changed in place, and notices a changed date, set or array', async () => {
    using journal = journalInMemory();
    const spec = specOf(
      chatOf({
        assign: ({ list }) => void (list[0].id = 7),
        mutate: ({ list }) =>
          void (list[0].at.setTime(5), list[99].likes.add(1), list.push('last')),
      }),
    );
    await run(journal, spec, 'token', { type: 'change', name: 'mutate' });

    await using tree = await startTestTree(spec, { journal });
    await tree.sendDurably(path, { type: 'token' });
    await tree.settle();
    tree.send(path, { type: 'change', name: 'assign' });
    await tree.advance(60_000);
    expect(JSON.stringify(tree.reports)).toContain('resume.parts');
    const { list } = (await tree.read(path)).context;
    expect(list[99].likes).toEqual(new Set([1]));
    expect([list[0].id, list[0].at, list.at(-1)]).toEqual([0, new Date(5), 'last']);
  });

  it('stores a change in place in a CommonJS program, where freezing would hide it', async () => {
    process.mainModule = {};
    onTestFinished(() => void delete process.mainModule);
    using journal = journalInMemory();
    const mutate = ({ list }) => void ((list[0].id = 7), (list[99].done = 1), delete list[200].at);
    const spec = specOf(chatOf({ mutate }));
    await run(journal, spec, 'token', { type: 'change', name: 'mutate' });
    const { list } = (await run(journal, spec)).context;
    expect([list[0].id, list[99].done, list[200].at]).toEqual([7, 1, undefined]);
  });

  it('reports the location of a value that cannot be stored', async () => {
    const spoil = ({ list }) => ({ list: list.with(300, { run: () => {} }) });
    await using tree = await startTestTree(specOf(chatOf({ spoil })));
    tree.send(path, { type: 'change', name: 'spoil' });
    await tree.advance(60_000);
    expect(JSON.stringify(tree.reports)).toContain('context.list[300].run');
  });

  it('gives `migrate` the whole context, and returns to format 1 without the option', async () => {
    using journal = journalInMemory();
    await run(journal, specOf(chatOf()), 'token');
    const migrate = ({ context, ...rest }) => ({
      ...rest,
      context: { ...context, list: context.list.map(({ id }) => ({ id, text: ''.padEnd(99) })) },
    });
    const spec = specOf(chatOf(), { from: 'snapshot', version: '2', migrate });
    expect((await run(journal, spec)).context.list[499].id).toBe(499);

    await run(journal, spec, 'token');
    expect([JSON.parse(headIn(journal)).format, partsIn(journal)]).toEqual([1, []]);
  });

  it.each([`UPDATE @ SET text = replace(text, 'intact', 'broken')`, 'DELETE FROM @'])(
    'keeps the state and suspends the actor after %s',
    async (damage) => {
      using journal = journalInMemory();
      await run(journal, specOf(chatOf()), 'token');
      databaseOf(journal).exec(`${damage.replace('@', table)} WHERE rowid % 9 = 3`);
      const before = [headIn(journal), partsIn(journal)];

      await using tree = await startTestTree(specOf(chatOf()), { journal });
      tree.send(path, { type: 'token' });
      await tree.settle();
      const reports = tree.reports.filter((report) => report.path === path);
      expect(JSON.stringify(reports)).toContain('MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED');
      expect(JSON.stringify(reports)).toContain('snapshot.context.list[');
      expect([headIn(journal), partsIn(journal)]).toEqual(before);
    },
  );

  it('gives whole records to `storedRecords`', async () => {
    using folder = scratch();
    const journal = openJournal({ path: folder.file('shop.sqlite'), clock: systemClock });
    await run(journal, specOf(chatOf()), 'token');
    journal.close();
    const { record } = [...storedRecords(folder.file('shop.sqlite'))].find(
      (one) => one.path === path,
    );
    expect(JSON.parse(record)).toMatchObject({
      format: 1,
      snapshot: { context: { list: { length: 500 } } },
    });
  });

  it.each([
    [1, false],
    [0, true],
  ])('warns %i times about a large context if the option is %s', async (count, parts) => {
    const logged = [];
    const logger = ({ message }) => logged.push(message);
    await using tree = await startTestTree(specOf(chatOf(), { from: 'snapshot', parts }), {
      logger,
    });
    for (let at = 0; at < 25; at++) {
      await tree.sendDurably(path, { type: at === 24 ? 'close' : 'token' });
      await tree.advance(3_600_000);
    }
    const warnings = kind === 'keyed' ? problemsOf(tree.reports) : logged;
    expect(warnings).toHaveLength(count);
    expect(JSON.stringify([logged, tree.reports]).includes('parts: true')).toBe(!parts);
  });
});

describe('resume.parts beside other features', () => {
  it('splits the input of a managed call, and keeps `fields` and the log up to date', async () => {
    using journal = journalInMemory();
    const keyed = {
      fields: { words: ({ context }) => context.draft.length / 5 },
      log: { keepMs: 60_000 },
    };
    const child = { resume: PARTS, calls: { answer: {} } };
    await using tree = await startTestTree(shopOf({ logic: chatOf(), keyed, child }), { journal });
    for (const type of ['say', 'token', 'token']) await tree.sendDurably('shop/order/1', { type });
    await tree.settle();

    expect(rowsOf(journal, 'SELECT record FROM mesh_actor')[0].record.length).toBeLessThan(2000);
    expect(await tree.cluster.list('shop/order', { where: { words: 2 } })).toHaveLength(1);
    expect(await tree.cluster.events('shop/order/1')).toHaveLength(4);
    const { snapshot } = await tree.cluster.get('shop/order/1');
    expect(snapshot.children.answer.snapshot.input).toHaveLength(500);
  });

  it('refuses a repair that still has the marker of a lost part', async () => {
    using journal = journalInMemory();
    const spec = shopOf({ logic: chatOf(), keyed: { sleepAfterMs: 0 }, child: { resume: PARTS } });
    await using tree = await startTestTree(spec, { journal });
    await tree.sendDurably('shop/order/1', { type: 'token' });
    await tree.advance(1000);
    databaseOf(journal).exec('DELETE FROM mesh_part WHERE rowid = 1');

    const { rev, snapshot } = await tree.cluster.get('shop/order/1');
    await expect(tree.cluster.repair('shop/order/1', { rev, snapshot })).rejects.toThrow('list[0]');
    snapshot.context.list.shift();
    await tree.cluster.repair('shop/order/1', { rev, snapshot });
    expect((await tree.read('shop/order/1')).context.list.at(-1).id).toBe(499);
  });

  it('keeps the parts of a durable actor through a compaction and a quarantine', async () => {
    using journal = journalInMemory();
    await (await startTestTree(specOf(chatOf()), { journal })).stop();
    const { record } = journal.load('shop/one');
    for (let at = 0; at < 20; at++)
      journal.commit([{ path: 'other', record: ' '.repeat(2 ** 20), ids: [] }]);
    const stored = rowsOf(journal, `SELECT seq, record FROM journal WHERE path = 'shop/one'`);
    expect(stored).toMatchObject([{ record: expect.stringContaining('"format":2') }]);
    expect(stored[0].seq).toBeGreaterThan(16);

    journal.quarantine('shop/one', 'X', 0);
    expect(rowsOf(journal, 'SELECT id FROM part')).toEqual([]);
    journal.restore('shop/one', 0);
    expect(journal.load('shop/one')).toMatchObject({ record, isSound: true });
  });

  it('is refused in a thread', async () => {
    const spec = { id: 'one', logic: chatOf(), placement: 'thread', resume: PARTS };
    await expect(startTestTree(shopOf({ others: [spec] }))).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      message: expect.stringContaining('resume.parts'),
    });
  });
});

describe('a large context without resume.parts', () => {
  it.each([
    ['a date', () => new Date(1)],
    ['a missing field', () => ({ a: undefined })],
    ['a key that looks like a mark', () => ({ $type: 'Date', value: 1 })],
    ['a key that looks like a placeholder', () => ({ mesh$$type: 'actor' })],
  ])('keeps %s that is added to a plain list', async (_, create) => {
    const logic = createMachine({
      context: { list: Array.from({ length: 2000 }, (_, id) => ({ id })) },
      on: { add: { actions: assign({ list: ({ context }) => [...context.list, create()] }) } },
    });
    await using tree = await startTestTree(shopOf({ logic }));
    await tree.sendDurably('shop/order/1', { type: 'add' });
    await tree.settle();
    expect((await tree.read('shop/order/1')).context.list.at(-1)).toStrictEqual(create());
  });
});
