import { describe, expect, it } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { keyed, openJournal } from '../../../runtime/actors.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { copyOfData } from '../../../supervisor/xstate/own-context.ts';

const pushing = assign(({ context, event }) => (context.notes.push(event.text ?? event.input), {}));
const notebook = (more) =>
  createMachine({ context: { notes: [] }, on: { note: { actions: pushing } }, ...more });

async function notesOf(tree, select = ({ context }) => context.notes) {
  for (const key of ['ann', 'bob'])
    await tree.sendDurably(`staff/${key}`, { type: 'note', text: key }, { until: 'applied' });
  await tree.settle();
  return [select(await tree.read('staff/ann')), select(await tree.read('staff/bob'))];
}

describe.each([true, false])(
  'a literal context that is changed in place, with plans: %s',
  (plans) => {
    const start = (child, options) =>
      startTestTree(keyed({ id: 'staff', ...child }), { plans, ...options });

    it.each([
      ['by `assign`', { on: { note: { actions: pushing } } }],
      ['at the start', { entry: pushing, on: {} }],
    ])('%s stays with its key', async (_, config) => {
      const logic = notebook(config);
      await using tree = await start({ logic, input: ({ path }) => path.slice('staff/'.length) });
      expect(await notesOf(tree)).toEqual([['ann'], ['bob']]);
      expect(logic.config.context).toEqual({ notes: [] });
    });

    it('stays with the key of a child machine', async () => {
      const logic = createMachine(
        {
          invoke: { id: 'book', src: 'book' },
          on: { note: { actions: sendTo('book', ({ event }) => event) } },
        },
        { actors: { book: notebook() } },
      );
      await using tree = await start({ logic });
      expect(
        await notesOf(tree, ({ children }) => children.book.getSnapshot().context.notes),
      ).toEqual([['ann'], ['bob']]);
    });

    it('stays with its key if a release has added the field', async () => {
      const journal = openJournal({ path: ':memory:', clock: systemClock });
      {
        await using old = await start(
          { logic: createMachine({ context: { age: 1 } }) },
          { journal },
        );
        await notesOf(old);
      }
      await using tree = await start({ logic: notebook() }, { journal });
      expect(await notesOf(tree)).toEqual([['ann'], ['bob']]);
    });

    it('stays with an actor that is not keyed', async () => {
      const logic = notebook();
      const children = ['ann', 'bob'].map((id) => ({ id, logic, resume: 'snapshot' }));
      await using tree = await startTestTree({ id: 'staff', children }, { plans });
      expect(await notesOf(tree)).toEqual([['ann'], ['bob']]);
      expect(tree.snapshotOf('staff/ann').machine).toBe(logic);
    });
  },
);

describe('copyOfData', () => {
  it('copies collections and dates, and keeps shared parts shared within the copy', () => {
    const tags = [];
    const data = { tags, byId: new Map([[1, { tags }]]), seen: new Set([tags]), at: new Date(5) };
    const copy = copyOfData(data);
    expect(copy).toEqual(data);
    for (const key of Object.keys(data)) expect(copy[key]).not.toBe(data[key]);
    expect(copy.byId.get(1).tags).toBe(copy.tags);
    expect(copy.seen.has(copy.tags)).toBe(true);
  });

  it('keeps instances, getters and freezing', () => {
    const url = new URL('http://localhost');
    const data = {
      url,
      limits: Object.freeze([1]),
      count: 1,
      get double() {
        return 2 * this.count;
      },
    };
    const copy = Object.assign(copyOfData(data), { count: 2 });
    expect([copy.url === url, Object.isFrozen(copy.limits), copy.double]).toEqual([true, true, 4]);
  });
});
