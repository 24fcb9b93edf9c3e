import { describe, expect, it } from 'vitest';
import { createMachine, fromCallback } from 'xstate';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { chartOf } from '../../../../../runtime/library/charts/chart.ts';
import { AppSource } from '../../../../../runtime/library/inspector/apps/app-source.ts';
import { Trees } from '../../../../../runtime/library/inspector/recorder/trees.ts';
import { rewound } from '../../../../../runtime/library/inspector/ui/rewind.ts';
import { actorRow } from './actor-row.ts';

const machine = (path, state, more = {}) => actorRow(path, { machine: 'door', state, ...more });

/** The rows after the log's third row, as text. */
function rowsAtThird(rows, lines, ended = []) {
  const log = lines.map(([kind, path, state], at) => ({
    seq: at + 1,
    atMs: at,
    kind,
    path,
    state,
  }));
  const past = rewound({ actors: new Map(rows.map((row) => [row.path, row])), ended, log }, 3);
  return [...past.actors.values(), ...past.ended].map(
    ({ path, status, state, events, restarts }) =>
      `${path} ${status} ${state} ${events} ${restarts}`,
  );
}

const FIRST = [
  ['event', 'busy', 'a.x,b.y'],
  ['event', 'restarted', 'open'],
  ['event', 'gone', 'open'],
];

describe('rewound', () => {
  it('undoes later events, starts, restarts and exits', () => {
    const rows = [
      machine('idle', 'closed'),
      machine('busy', 'locked', { events: 2 }),
      machine('restarted', 'closed', { events: 1, restarts: 1 }),
      machine('new', 'closed'),
      machine('unseen', 'open', { events: 1 }),
    ];
    const gone = { endedFrom: 'gone', status: 'stopped', events: 1, endedSeq: 8 };
    const later = [
      ['event', 'busy', 'locked'],
      ['stop', 'restarted'],
      ['restart', 'restarted'],
      ['start', 'new'],
      ['stop', 'gone'],
      ['event', 'unseen', 'open'],
    ];
    expect(rowsAtThird(rows, [...FIRST, ...later], [machine('gone#1', 'open', gone)])).toEqual([
      'idle running closed 0 0',
      'busy running a.x, b.y 1 0',
      'restarted running open 1 0',
      'unseen running (unknown) 0 0',
      'gone running open 1 0',
    ]);
  });

  it('knows no state across a gap in the log', () => {
    const rows = [machine('busy', 'locked', { events: 2 })];
    expect(rowsAtThird(rows, [...FIRST, ['lost', '']])).toEqual(['busy running (unknown) 0 0']);
  });
});

const cart = createMachine(
  {
    initial: 'empty',
    invoke: [{ id: 'up', src: 'upload' }, { src: 'socket' }],
    states: { empty: { on: { add: 'filled' } }, filled: { on: { drop: { actions: 'drop' } } } },
  },
  {
    actors: {
      upload: createMachine({ initial: 'waiting', states: { waiting: {} } }),
      socket: fromCallback(() => {}),
    },
    actions: {
      drop: () => {
        throw new Error('Dropped.');
      },
    },
  },
);

/** The rows just before the event `add`, as text. */
function beforeAdd({ actors, ended, log }) {
  const { seq } = log.find(({ text }) => text === 'add');
  const past = rewound(
    { actors: new Map(actors.map((row) => [row.path, row])), ended, log },
    seq - 1,
  );
  return [...past.actors.values(), ...past.ended]
    .filter(({ path }) => path.startsWith('shop'))
    .map(({ id, label, parent, status, state }) => `${parent} ${label ?? id} ${status} ${state}`)
    .toSorted();
}

const CART = [
  'shop cart running empty',
  'shop/cart socket running active',
  'shop/cart up running waiting',
];

describe('rewound, with a real log', () => {
  it.each(['temporary', 'permanent'])(
    'has the first states of a %s machine that crashed later, and of its children',
    async (restart) => {
      await using tree = await startTestTree({ id: 'shop', type: 'supervisor', children: [] });
      const recorder = new Recorder(tree);
      await tree.startChild('shop', { id: 'cart', logic: cart, restart });
      for (const type of ['add', 'drop']) tree.send('shop/cart', { type });
      await tree.settle();
      expect(beforeAdd(recorder.all())).toEqual(['null shop running running', ...CART]);
    },
  );

  it('has an app that disconnected later, and its actors', () => {
    const [trees, app] = [new Trees(), new AppSource('shop', () => {})];
    const recorder = new Recorder(trees);
    trees.add(app);
    app.take({ type: 'chart', key: 'cart', chart: chartOf(cart) });
    const step = (path, value) =>
      app.take({ type: 'step', path, status: 'active', value, tags: [], taken: [] });
    app.take({ type: 'start', path: 'cart', chart: 'cart' });
    app.take({ type: 'start', path: 'cart/up', chart: 'cart' });
    app.take({ type: 'start', path: 'cart/0.cart', src: 'socket' });
    step('cart/up', 'waiting');
    step('cart', 'empty');
    app.take({ type: 'event', path: 'cart', event: 'add' });
    step('cart', 'filled');
    recorder.audit('shop', 'disconnected');
    trees.remove('shop');
    expect(beforeAdd(recorder.all())).toEqual(['null shop running connected', ...CART]);
  });
});
