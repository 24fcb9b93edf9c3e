/** A keyed actor that can do a little of everything, and its tree. */
import { assign, fromPromise, sendTo, setup } from 'xstate';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { reply } from '../../../supervisor/index.ts';

export const orderOf = ({
  version,
  work = async () => {},
  effect = () => {},
  waitMs = 3_600_000,
} = {}) =>
  setup({ actors: { work: fromPromise(({ input }) => work(input)) } }).createMachine({
    id: 'order',
    version,
    context: { items: [] },
    initial: 'open',
    on: {
      add: {
        actions: [
          assign({ items: ({ context, event }) => [...context.items, event.item] }),
          ({ event }) => effect(event.item),
        ],
      },
      get: { actions: reply(({ context }) => ({ type: 'items', ...context, version })) },
      tell: {
        actions: sendTo(
          ({ system, event }) => system.get(event.to),
          ({ event }) => ({ type: 'add', item: event.item ?? 'x'.repeat(event.chars) }),
        ),
      },
      crash: {
        actions: assign(() => {
          throw new Error('out of paper');
        }),
      },
      spoil: { actions: assign({ spoiled: () => () => {} }) },
      close: '.closed',
    },
    states: {
      open: { on: { wait: 'waiting', work: 'working' } },
      waiting: { after: { [waitMs]: 'reminded' } },
      reminded: {},
      working: { invoke: { src: 'work', input: ({ self }) => self.id, onDone: 'worked' } },
      worked: {},
      closed: { type: 'final' },
    },
    output: ({ context }) => context.items,
  });

export const shopOf = ({ logic = orderOf(), child = {}, others = [], ...supervisor } = {}) => ({
  id: 'shop',
  type: 'supervisor',
  children: [
    {
      id: 'order',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [{ id: 'order', logic, resume: 'snapshot', ...child }],
      ...supervisor,
    },
    ...others,
  ],
});

/** A release of version 2 whose `migrate` throws, so that it holds every actor of an earlier one. */
export function faultyShopOf(options = {}) {
  const migrate = () => {
    throw new Error('a bug in migrate');
  };
  return shopOf({ ...options, child: { resume: { from: 'snapshot', version: '2', migrate } } });
}

export function journalInMemory() {
  const journal = openJournal({ path: ':memory:', clock: systemClock });
  return Object.assign(journal, { [Symbol.dispose]: () => journal.close() });
}

export const add = (item) => ({ type: 'add', item });

export const itemsOf = async (tree, path) =>
  (await tree.ask(path, { type: 'get' }, { timeoutMs: 600_000 })).items;

export const ordersOf = (count) => Array.from({ length: count }, (_, at) => `shop/order/${at}`);

export const problemsOf = (reports) =>
  reports.filter(({ type }) => type === 'cluster_error').map(({ cause }) => cause.code);

/** A value with one large collection of each kind. `specs/compat/keyed-parts` has it, so never change it. */
export function largeItem() {
  const entries = Array.from({ length: 40 }, (_, at) => [`key ${at}`, `${at} é😀`.padEnd(1000)]);
  const [list, text] = [entries.map(([key, value]) => ({ key, value })), entries.join()];
  return { list, text, byKey: Object.fromEntries(entries), map: new Map(entries) };
}
