/** Random machines whose children report to them, hold refs to them, and come and go within a step. */
import fc from 'fast-check';
import {
  assign,
  createMachine,
  enqueueActions,
  fromTransition,
  raise,
  sendParent,
  sendTo,
  spawnChild,
  stopChild,
  type AnyStateMachine,
} from 'xstate';
import { journal } from './twin-run.ts';

const note = (who: string, what: string) => () => void journal.push(`${who}: ${what}`);
const count = (field: string) => assign({ [field]: ({ context }) => (context[field] ?? 0) + 1 });

const leaf = createMachine({
  id: 'leaf',
  entry: note('leaf', 'entered'),
  initial: 'a',
  states: { a: { after: { 7: 'b' } }, b: {} },
});

/** Reports through `sendParent`, through a ref from its input, and through its snapshots. */
const helper = createMachine(
  {
    id: 'helper',
    context: ({ input, self }) => ({ parent: input.parent, self }),
    entry: [note('helper', 'entered'), sendParent(({ self }) => ({ type: 'hello', from: self }))],
    on: {
      poke: {
        actions: [count('pokes'), sendTo(({ context }) => context.parent, { type: 'poked' })],
      },
    },
    initial: 'young',
    states: {
      young: {
        invoke: { src: 'leaf', onSnapshot: { actions: count('leaves') } },
        after: { 20: 'old' },
      },
      old: { entry: note('helper', 'aged'), on: { quit: 'gone' } },
      gone: { type: 'final' },
    },
  },
  { actors: { leaf } },
);

const brief = createMachine({
  id: 'brief',
  entry: note('brief', 'entered'),
  initial: 'over',
  states: { over: { type: 'final' } },
});
const actors = { helper, brief, tally: fromTransition((total: number) => total + 1, 0) };
const input = ({ self }) => ({ parent: self });

const toFriend = (type: string, options?: object) =>
  enqueueActions(({ enqueue, context }) => {
    if (context.friend) enqueue.sendTo(context.friend, { type }, options);
  });

const ACTIONS = [
  note('parent', 'acted'),
  count('acts'),
  toFriend('poke'),
  toFriend('quit'),
  // A crowd is limited, so that a run stays short.
  assign({
    crowd: ({ context, spawn, self }) =>
      context.crowd.length > 2
        ? context.crowd
        : [...context.crowd, spawn('helper', { input: { parent: self } })],
  }),
  enqueueActions(({ enqueue, context }) => {
    for (const one of context.crowd) enqueue.sendTo(one, { type: 'poke' });
  }),
  [stopChild('named'), spawnChild('helper', { id: 'named', input, syncSnapshot: true })],
  stopChild('named'),
  assign({ body: ({ event }) => event.body ?? null }),
  raise(({ self, event }) => ({ type: 'late', from: self, body: event.body }), { delay: 11 }),
];

/** Plain data that looks like each mark of the stored form. */
export const LOOKALIKES = [
  { $type: 'Date', value: 1 },
  { mesh$$path: 'root/a' },
  { xstate$$type: 1, id: 'named' },
  { mesh$$type: 'actor', at: [], id: 'a' },
  { 'mesh$$:text': 'mesh$$path', context: { $type: 'undefined' } },
  { sessionId: 's', send: true, ref: 'main' },
];

const EVENTS = ['a', 'b', 'c'];
const actionList = fc.array(fc.nat(ACTIONS.length - 1), { maxLength: 2 });

export const families = fc.array(
  fc.record({
    entry: actionList,
    src: fc.constantFrom(undefined, 'helper', 'helper', 'brief', 'tally'),
    /** Whether `always` leaves the state at once, so that its child never starts. */
    isTransient: fc.boolean(),
    ways: fc.array(
      fc.record({ target: fc.option(fc.nat(3), { nil: undefined }), actions: actionList }),
      { minLength: 3, maxLength: 3 },
    ),
  }),
  { minLength: 2, maxLength: 4 },
);

export const familyWalks = fc.array(
  fc.oneof(
    {
      weight: 3,
      arbitrary: fc.record(
        { type: fc.constantFrom(...EVENTS), body: fc.constantFrom(...LOOKALIKES) },
        { noNullPrototype: true },
      ),
    },
    { weight: 1, arbitrary: fc.constantFrom(5, 13, 30) },
  ),
  { minLength: 3, maxLength: 8 },
);

type Sketch = typeof families extends fc.Arbitrary<infer Value> ? Value : never;

export function familyOf(sketch: Sketch): AnyStateMachine {
  const actionsOf = (places: readonly number[]) => places.flatMap((at) => ACTIONS[at]);
  const onSnapshot = {
    actions: [
      count('snapshots'),
      assign({
        young: ({ context, event }) =>
          context.young + Number(event.snapshot.matches?.('young') ?? 0),
      }),
    ],
  };
  const states = sketch.map(({ entry, src, isTransient, ways }, at) => ({
    entry: actionsOf(entry),
    ...(src && { invoke: { src, input, onSnapshot, onDone: { actions: count('results') } } }),
    ...(isTransient && at < sketch.length - 1 && { always: `s${at + 1}` }),
    on: Object.fromEntries(
      ways.map(({ target, actions }, index) => [
        EVENTS[index],
        {
          target: target === undefined ? undefined : `s${target % sketch.length}`,
          reenter: true,
          actions: actionsOf(actions),
        },
      ]),
    ),
  }));
  return createMachine(
    {
      id: 'family',
      context: { crowd: [], young: 0 },
      on: {
        hello: { actions: [count('hellos'), assign({ friend: ({ event }) => event.from })] },
        poked: { actions: count('pokes') },
        late: {
          actions: assign(({ event }) => ({
            lateBody: event.body ?? null,
            hasRef: Boolean(event.from.send),
          })),
        },
        'xstate.snapshot.named': onSnapshot,
      },
      initial: 's0',
      states: Object.fromEntries(states.map((state, at) => [`s${at}`, state])),
    },
    { actors },
  );
}
