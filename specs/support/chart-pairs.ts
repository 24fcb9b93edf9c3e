/**
 * Random machines that differ in exactly one fact that decides behaviour. The facts are those of XState's
 * config types. Each has several variants, of which any two are a pair.
 */
import {
  and,
  assign,
  cancel,
  createMachine,
  emit,
  enqueueActions,
  forwardTo,
  fromCallback,
  fromPromise,
  not,
  or,
  raise,
  sendParent,
  sendTo,
  setup,
  spawnChild,
  stateIn,
  stopChild,
} from 'xstate';
import type { Dice } from './random-charts.ts';
import { seeded } from './seeded.ts';

const above = (limit) => (args) => args.context.n > limit;
const action = (entry, actions?) => setup({ actions }).createMachine({ entry });
const guard = (test) => createMachine({ on: { go: { guard: test } } });

/** What a chart cannot show, with a pair for each. This list may only shrink. */
export const NOT_SHOWN = {
  'the implementation of a named action, guard or actor, because provide() can replace it': [
    action('save', { save: () => 1 }),
    action('save', { save: () => 2 }),
  ],
  'what the variables of a function refer to, because JavaScript does not reveal that': [
    guard(above(1)),
    guard(above(2)),
  ],
  'long code, large values and instances of classes, because they would bury the states': [
    action(() => console.log('a sentence that makes this action too long', 1)),
    action(() => console.log('a sentence that makes this action too long', 2)),
  ],
  'how an action, input or output computes a field, for the same reason': [
    action(assign({ n: ({ context }) => context.n + 1 })),
    action(assign({ n: ({ context }) => context.n - 1 })),
  ],
  'the initial context, because it is data, which the page shows for each actor': [
    createMachine({ context: { n: 1 } }),
    createMachine({ context: { n: 2 } }),
  ],
  'secrets, because charts are shared': [
    action({ type: 'save', params: { token: 'a' } }),
    action({ type: 'save', params: { token: 'b' } }),
  ],
};

const LONG = 'aNameThatIsLongerThanAnyLineOfAChartInThePageCanBe';
/** Names that are alike once they are escaped, shortened, or joined with the text around them. */
const NAMES = [
  'a b',
  'a  b',
  'a\nb',
  'a\tb',
  'a b ',
  'a_b',
  'a-b',
  'a;b',
  'a#59;b',
  'a<b',
  'a&lt;b',
].concat(['a\u0001b', 'a\u0002b', `${LONG}1`, `${LONG}2`]);
const PARAMS = [
  0,
  1,
  '1',
  { n: 1 },
  { n: 2 },
  { m: 1 },
  { n: [1] },
  { n: { m: /a/ } },
  { n: { m: /b/ } },
].concat([
  { token: 't', n: 'a' },
  { token: 't', n: 'b' },
  ({ context }) => context.a,
  ({ event }) => event.a,
]);
const [go, stop] = [{ type: 'go' }, { type: 'stop' }];
const OPTIONS = [
  { delay: 100 },
  { delay: 1_500 },
  { delay: 'slow' },
  { id: 'x' },
  { id: 'y' },
].concat([{ delay: ({ context }) => context.a }, { delay: ({ context }) => context.b }]);
function notify() {}
function warn() {}

const GUARDS = {
  'named guard': [undefined, 'a', 'b', notify, warn, 'else'],
  'name of a guard': NAMES,
  'params of a guard': [undefined, ...PARAMS, (x) => ({ n: x.a }), (x) => ({ n: x.b })].map(
    (params) => ({ type: 'a', params }),
  ),
  'inline guard': [
    ({ context }) => context.n > 1,
    ({ context }) => context.n > 2,
    ({ context, event }) => event.isFirst && context.output === 1,
    ({ event }) => event.isFirst && event.output === 1,
  ],
  stateIn: ['x', 'y', { x: 'a' }, { x: 'b' }, { x: { a: 'a', b: 'b' } }, '#n1', '#n2'].map(stateIn),
  'combined guard': [
    and(['a', 'b']),
    or(['a', 'b']),
    and(['b', 'a']),
    not('a'),
    not(not('a')),
  ].concat([not(stateIn('a')), not(stateIn('b')), not({ type: 'a', params: 1 })]),
};

const ACTIONS = {
  'order of actions': [[], ['a'], ['b'], ['a', 'b'], ['b', 'a'], ['a', 'a'], ['a, b']],
  'name of an action': NAMES,
  'params of an action': [undefined, ...PARAMS].map((params) => ({ type: 'a', params })),
  'inline action': [notify, warn, () => notify(), () => warn()].concat([
    enqueueActions(({ enqueue }) => enqueue('a')),
    enqueueActions(({ enqueue }) => enqueue('b')),
  ]),
  assign: [
    { a: 1 },
    { a: 2 },
    { b: 1 },
    { a: ({ event }) => event.a },
    () => ({ c: 1 }),
    () => ({ c: 2 }),
  ].map(assign),
  raise: [raise(go), raise(stop), raise({ ...go, n: 1 }), emit(go), emit(stop)].concat(
    OPTIONS.map((options) => raise(go, options)),
  ),
  sendTo: [
    sendTo('x', go),
    sendTo('y', go),
    sendTo('x', stop),
    sendParent(go),
    sendParent(go, { delay: 1 }),
  ]
    .concat([
      forwardTo('x'),
      forwardTo('y'),
      sendTo('x', { type: 'event' }),
      sendTo(({ context }) => context.a, go),
    ])
    .concat(OPTIONS.map((options) => sendTo('x', go, options))),
  'cancel and stopChild': ['x', 'y', ({ event }) => event.id].flatMap((id) => [
    cancel(id),
    stopChild(id),
  ]),
  spawnChild: [spawnChild('x'), spawnChild('y'), spawnChild(createMachine({ id: 'z' }))].concat(
    [
      { id: 'a' },
      { id: 'b' },
      { systemId: 'a' },
      { input: 1 },
      { input: 2 },
      { syncSnapshot: true },
    ].map((options) => spawnChild('x', options)),
  ),
};

const leaves = () => ({ initial: 'a', states: { a: {}, b: {} } });
const withHistory = (history) => ({
  initial: 'a',
  states: { a: leaves(), b: leaves(), past: history },
});
const regions = (names) => ({
  type: 'parallel',
  states: Object.fromEntries(names.map((name) => [name, leaves()])),
});
const back = { target: '#n1' };

/** Fields of a state that has no other children. */
const STRUCTURES = {
  'type of a state': [
    {},
    { type: 'final' },
    { type: 'history' },
    { type: 'parallel' },
    leaves(),
  ].concat([
    { type: 'parallel', states: leaves().states },
    { initial: 'a', states: { a: {}, b: { type: 'final' } } },
  ]),
  'order of regions': [regions(['a', 'b']), regions(['b', 'a'])],
  'initial state': ['a', 'b'].map((initial) => ({ ...leaves(), initial })),
  'name of a state': NAMES.map((name) => ({ initial: name, states: { [name]: {} } })),
  history: [{}, { type: 'history' }, { history: 'deep' }]
    .concat(['b', 'a.b', 'b.b', '#n1'].map((target) => ({ type: 'history', target })))
    .map(withHistory),
  'targets of a history': [['a.b'], ['b.b'], ['a.b', 'b.b']].map((target) => ({
    type: 'parallel',
    states: { ...regions(['a', 'b']).states, past: { type: 'history', target } },
  })),
  'several targets': [['.a.b'], ['.b.b'], ['.a.b', '.b.b'], ['.a.a', '.b.b']].map((target) => ({
    ...regions(['a', 'b']),
    on: { go: { target } },
  })),
  'output of a final state': [undefined, ...PARAMS].map((output) => ({ type: 'final', output })),
  route: [{}, { id: 'x', route: {} }, { id: 'y', route: {} }, { id: 'x', route: { guard: 'a' } }],
};

/** Fields of any state, including the root. */
const FIELDS = {
  trigger: [{}, { always: back }, { onDone: back }, { after: { 1_000: back } }].concat(
    ['go', 'go.*', '*', 'always', 'after 1 s', 'go [a]'].map((name) => ({ on: { [name]: back } })),
    { on: { go: { ...back, guard: 'a' } } },
  ),
  'name of an event': NAMES.map((name) => ({ on: { [name]: back } })),
  'forbidden transition': [
    {},
    { on: { go: undefined } },
    { on: { '*': undefined } },
    { on: { go: { actions: 'a' } } },
  ],
  'order of transitions': [
    ['a', 'b'],
    ['b', 'a'],
    ['a', undefined],
    [undefined, 'a'],
  ].map((names) => ({
    on: { go: names.map((name) => ({ guard: name, target: name === 'a' ? '#n1' : '#n2' })) },
  })),
  delay: [1_000, 1_500, 1_501, 60_000, 'slow', 'quick', 'computed'].map((ms) => ({
    after: { [ms]: back },
  })),
  tags: [[], ['a'], ['b'], ['a', 'b'], ['a, b']].map((tags) => ({ tags })),
  'place of an action': [{ entry: 'a' }, { exit: 'a' }, { on: { go: { actions: 'a' } } }],
  'invoked actor': [
    [],
    { src: 'x' },
    { src: 'y' },
    [{ src: 'x' }, { src: 'y' }],
    [{ src: 'y' }, { src: 'x' }],
  ]
    .concat(
      [
        createMachine({ id: 'p' }),
        createMachine({ id: 'q' }),
        fromPromise(() => notify()),
        fromCallback(warn),
      ].map((src) => ({ src })),
    )
    .concat(
      [{ id: 'a' }, { id: 'b' }, { systemId: 'a' }, { input: { n: 1 } }, { input: { n: 2 } }].map(
        (more) => ({ src: 'x', ...more }),
      ),
    )
    .map((invoke) => ({ invoke })),
  'handler of an invocation': ['onDone', 'onError', 'onSnapshot'].flatMap((handler) => [
    { invoke: [{ src: 'x', [handler]: back }, { src: 'x' }] },
    { invoke: [{ src: 'x' }, { src: 'x', [handler]: back }] },
  ]),
};

/** A small machine whose states have the same keys on every level. Returns them all, the root first. */
function randomStates(dice: Dice) {
  const all = [];
  const state = (depth: number) => {
    const config = { id: `n${all.length}` };
    all.push(config);
    if (depth > 0 && (depth > 2 || dice(depth + 1) > 0)) return config;
    const type = depth > 0 && dice(4) === 0 ? { type: 'parallel' } : { initial: 'a' };
    return Object.assign(config, type, { states: { a: state(depth + 1), b: state(depth + 1) } });
  };
  state(0);
  for (const one of all) if (dice(2) === 0) one.on = { next: `#n${dice(all.length)}` };
  return all;
}

/** For each fact, a machine for each of its variants. */
export function* chartFamilies(seed: number) {
  const diceOf = (fact: number): Dice => {
    const random = seeded(1_000 * seed + fact);
    return (sides) => Math.floor(random() * sides);
  };
  const delays = { slow: 5_000, quick: 10, computed: () => 1 };
  const merge = (state, { on, ...rest }) =>
    Object.assign(state, rest, { on: { ...state.on, ...on } });
  const anyOf = (list, dice) => list[dice(list.length)];
  const addTransition = (all, dice, fields) => {
    const one = { target: anyOf([undefined, ...all.map(({ id }) => `#${id}`)], dice), ...fields };
    const triggers = [
      { on: { go: one } },
      { always: one },
      { after: { 5: one } },
      { invoke: { src: 'x', onDone: one } },
    ];
    merge(anyOf(all, dice), anyOf(triggers, dice));
  };
  const addActions = (all, dice, own) => {
    const actions = [
      ...Array.from({ length: anyOf([0, 1, 12], dice) }, (_, at) => `prepare${at}`),
      own,
    ].flat();
    const place = anyOf(['entry', 'exit', 'initial', 'transition'], dice);
    if (place === 'transition') addTransition(all, dice, { actions });
    else if (place === 'initial') all[0].initial = { target: 'a', actions };
    else anyOf(all, dice)[place] = actions;
  };
  const addChild = (all, dice, child) =>
    (anyOf(
      all.filter(({ states }) => states),
      dice,
    ).states.c = child);
  const each = (table, apply) =>
    Object.entries(table).map(([fact, list]) => [fact, () => list, apply]);

  const facts = [
    ...each(GUARDS, (all, dice, test) => addTransition(all, dice, { guard: test })),
    ...each(ACTIONS, addActions),
    ...each(STRUCTURES, addChild),
    ...each(FIELDS, (all, dice, fields) => merge(anyOf(all, dice), fields)),
    [
      'output of the machine',
      () => [undefined, 1, { n: 1 }],
      (all, _, output) => (all[0].output = output),
    ],
    [
      'initial actions',
      () => [[], ['a'], ['b']],
      (all, dice, actions) =>
        addChild(all, dice, { ...leaves(), initial: { target: 'a', actions } }),
    ],
    [
      'target',
      (all) => [undefined, ...all.map(({ id }) => `#${id}`), '#past'],
      (all, dice, target) => {
        addChild(all, dice, { id: 'past', type: 'history' });
        // A target that many states share is listed inside them, without arrows.
        for (const one of dice(2) === 0 ? all : [])
          merge(one, { on: { a: '#n1', b: '#n2', c: `#${all.at(-1).id}` } });
        addTransition(all, dice, { target });
      },
    ],
    [
      'reenter',
      () => [false, true],
      (all, dice, reenter) => {
        const state = anyOf(all, dice);
        merge(state, {
          on: { go: { target: state.states && dice(2) ? '.b' : `#${state.id}`, reenter } },
        });
      },
    ],
  ];
  for (const [at, [fact, variantsOf, apply]] of facts.entries())
    yield {
      fact,
      machines: variantsOf(randomStates(diceOf(at))).map((variant) => {
        const dice = diceOf(at);
        const all = randomStates(dice);
        apply(all, dice, variant);
        return setup({ delays }).createMachine(all[0]);
      }),
    };
}
