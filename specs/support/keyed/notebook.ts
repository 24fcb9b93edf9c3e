/** An actor with large values of every kind. Its context lists its edits, so any snapshot can be verified. */
import { isDeepStrictEqual } from 'node:util';
import { assign, enqueueActions, fromCallback, setup } from 'xstate';
import { reply } from '../../../supervisor/index.ts';
import { seeded } from '../seeded.ts';

/** Each needs a mark or an escape, or looks like a reference to a part. */
const ODD = [
  () => new Date(7),
  () => new Temporal.Instant(7n),
  () => undefined,
  () => -0,
  () => 5n,
  () => new Map([[1, { a: 1 }]]),
  () => ({ $type: 'Date', value: 1 }),
  () => ({ mesh$$type: 'actor', mesh$$part0: '/fields x' }),
  () => ({ sessionId: 1, send: 1, ref: 1 }),
  () => '"\\/items x" mesh$$part/text x \u0001 😀 \ud800 $& $$',
];
const KEYS = ['7', '$type', '__proto__', 'a$$b', 'sessionId', 'send', 'ref'];

function edited(data, seed) {
  const random = seeded(seed);
  const below = (count) => Math.floor(random() * count);
  const pick = (choices) => choices[below(choices.length)];
  const text = (chars) => `${below(1e6)}é😀`.padEnd(chars, 'lorem "ipsum" ');
  const item = () => ({
    text: text(random() < 0.01 ? 40_000 : 300),
    odd: random() < 0.1 && pick(ODD)(),
  });
  const many = (create) => Array.from({ length: pick([1, 1, 40]) }, create);
  const key = () => (random() < 0.05 ? pick(KEYS) : `key ${below(100)}`);
  const { list, byKey, map, set, story } = data;
  const at = below(list.length);

  const edits = [
    () => ({ list: [...list, ...many(item)].slice(-150) }),
    () => ({ list: list.toSpliced(at, below(20), ...many(item)).slice(0, 150) }),
    () => ({ list: list.map((one, index) => (index === at ? { ...one, done: true } : one)) }),
    () => ({ list: pick([list.toReversed(), list.slice(1), []]) }),
    () => ({ byKey: { ...byKey, ...Object.fromEntries(many(() => [key(), item()])) } }),
    () => ({ byKey: Object.fromEntries(Object.entries(byKey).filter(() => random() < 0.9)) }),
    () => ({ map: new Map([...map, ...many(() => [pick([key(), below(9)]), item()])]) }),
    () => ({ set: new Set([...set, ...many(() => text(200))].slice(-80)) }),
    () => ({ story: (story + text(pick([5, 5000]))).slice(-30_000) }),
    () => ({ story: story.slice(0, 99 * at) + text(9) + story.slice(99 * at + 9) }),
    () => ({ copy: pick([list, story, { nested: [list] }, null]) }),
  ];
  return { ...data, ...pick(edits)() };
}

const EMPTY = { list: [], byKey: {}, map: new Map(), set: new Set(), story: '' };
const START = {
  ...EMPTY,
  list: Array.from({ length: 60 }, (_, at) => ({ text: `${at} intact`.padEnd(200) })),
};

/** Whether the data, including the order of its keys, is the result of the edits. */
function isConsistent({ data, edits }) {
  const expected = edits.reduce(edited, START);
  const orderOf = ({ byKey, map, set }) => [Object.keys(byKey), [...map.keys()], [...set]];
  return isDeepStrictEqual([data, orderOf(data)], [expected, orderOf(expected)]);
}

const edit = assign(({ context: { data, edits }, event: { seed } }) => ({
  data: edited(data, seed),
  edits: [...edits, seed],
}));
const context = () => ({ data: structuredClone(START), edits: [] });

const page = setup({}).createMachine({ id: 'page', context, on: { edit: { actions: edit } } });

/** Odd seeds also go to a child machine. While the notebook is `reading`, a callback has its list as input. */
export const notebook = setup({ actors: { page, read: fromCallback(() => {}) } }).createMachine({
  id: 'notebook',
  context,
  invoke: { id: 'page', src: 'page' },
  initial: 'idle',
  on: {
    edit: {
      actions: [
        edit,
        enqueueActions(({ event, enqueue }) => event.seed % 2 && enqueue.sendTo('page', event)),
      ],
    },
    check: {
      actions: reply(({ context }) => ({ type: 'checked', isConsistent: isConsistent(context) })),
    },
    crash: {
      actions: assign(() => {
        throw new Error('a bad event');
      }),
    },
  },
  states: {
    idle: { on: { read: 'reading' } },
    reading: {
      invoke: { id: 'read', src: 'read', input: ({ context }) => context.data.list },
      on: { read: 'idle' },
    },
  },
});

export const isConsistentSnapshot = ({ context, children }) =>
  isConsistent(context) && isConsistent(children.page.getSnapshot().context);
