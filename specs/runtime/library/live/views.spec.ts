import { afterEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine } from 'xstate';
import { checkView } from '../../../../runtime/library/live/view-check.ts';
import { Views } from '../../../../runtime/library/live/views.ts';
import { listMachine, startRooms } from '../../../support/keyed/rooms.ts';
import { until } from '../../../support/until.ts';

const add = (n, more) => ({ type: 'add', n, ...more });
const warnings = ({ logs }, text) => logs.filter((line) => line.includes(text));

afterEach(() => void vi.restoreAllMocks());

describe('Views', () => {
  const stateOf = () => ({
    value: { open: 'wide' },
    context: {
      rows: [Object.freeze({ n: 2, secret: 'a' }), { n: 1 }],
      seats: new Map([[1, { by: 'ann' }]]),
      tags: new Set(['a']),
      at: new Date(0),
      error: Object.assign(new RangeError('Too far.'), { url: 'private' }),
      abort: new DOMException('Stopped.', 'AbortError'),
      odd: JSON.parse('{"__proto__": 1, "constructor": 2}'),
      ballast: Array.from({ length: 3000 }, () => Number.NaN),
    },
  });
  const EDITS = {
    sorts: ({ rows }) => rows.sort((a, b) => a.n - b.n),
    'deletes a field': (context) => delete context.rows,
    'replaces a field': (context) => (context.at = null),
    'adds a field': (context) => (context.me = 1),
    // Like code that is not in strict mode, this ignores a failure.
    'redacts a frozen item': ({ rows }) => Reflect.deleteProperty(rows[0], 'secret'),
    'truncates an array': ({ rows }) => (rows.length = 0),
    'changes an item of a map': ({ seats }) => (seats.get(1).by = null),
    'clears a set': ({ tags }) => tags.clear(),
    'moves a date': ({ at }) => at.setTime(1),
    'rewords an error': ({ error }) => (error.message = ''),
    "changes the state's value": (_, { value }) => (value.open = 'ajar'),
  };

  function viewsOf(state, users, view) {
    // With a frozen clock, the size of the state alone decides which clients share a check.
    vi.spyOn(performance, 'now').mockReturnValue(0);
    const onEdit = vi.fn();
    const clients = users.map((user) => ({ user }));
    const seenAt = new Views({ view }, onEdit).forClients(state, clients, () => true);
    return { views: clients.map((_, at) => seenAt(at).view), onEdit };
  }

  it.each(Object.keys(EDITS))('shows only to its own user that a view %s', (name) => {
    const view = (context, user, state) => {
      if (user === 'editor') EDITS[name](context, state);
      return { value: state.value, context };
    };
    const [state, edited] = [stateOf(), stateOf()];
    edited.context.rows[0] = { ...edited.context.rows[0] };
    EDITS[name](edited.context, edited);
    const users = Array.from({ length: 12 }, (_, at) => (at === 5 ? 'editor' : 'reader'));

    const { views, onEdit } = viewsOf(state, users, view);
    expect(views.slice(5, 7)).toEqual([edited, stateOf()]);
    expect(views[4]).toEqual(stateOf());
    expect(state).toEqual(stateOf());
    expect(onEdit).toHaveBeenCalledOnce();
  });

  it('notices a reordering that the next client of a crowd undoes', () => {
    const users = Array.from({ length: 12 }, () => 'ann');
    // oxlint-disable-next-line unicorn/no-array-reverse -- The change in place is what is tested.
    const { views } = viewsOf(stateOf(), users, ({ rows }) => rows.reverse()[0].n);
    expect(views).toEqual(users.map(() => 1));
  });

  it('notices the edit of a view that then throws', () => {
    const view = ({ rows }, user) => (user === 'eve' ? rows.pop().no.field : rows.length);
    const [views, state] = [new Views({ view }, () => {}), stateOf()];
    expect(() => views.forUser(state, 'eve')).toThrow(TypeError);
    expect(views.forUser(state, 'ann').view).toBe(2);
  });

  it('calls a healthy view once, and keeps the identity of unchanged parts', () => {
    const [view, onEdit, state] = [vi.fn((context) => context), vi.fn(), stateOf()];
    state.context.self = state.context;
    const views = new Views({ view }, onEdit);
    const ann = views.forUser(state, 'ann').view;
    const bob = views.forUser({ context: { ...state.context, at: null } }, 'bob').view;

    expect(bob.rows).toBe(ann.rows);
    expect(structuredClone(ann).rows).toEqual(state.context.rows);
    expect(view).toHaveBeenCalledTimes(2);
    expect(onEdit).not.toHaveBeenCalled();
  });
});

describe('a callback of expose that changes its argument', () => {
  it.each([false, true])('affects only its own user, with parts: %s', async (parts) => {
    function view({ list }, user) {
      if (user === 'bob' && list.length > 2) list.sort((a, b) => a.n - b.n);
      return { list };
    }
    await using rooms = await startRooms({ view, spec: { resume: { from: 'snapshot', parts } } });
    const [ann, bob] = [rooms.follow('/1?user=ann'), rooms.follow('/1?user=bob')];
    for (const n of [3, 2, 1, 0]) await ann.send(add(n, { text: 'x'.repeat(5000) }));

    await until(() => bob.numbers()?.length === 4);
    expect([ann.numbers(), bob.numbers()]).toEqual([
      [3, 2, 1, 0],
      [0, 1, 2, 3],
    ]);
    expect(warnings(rooms, 'in place')).toHaveLength(1);
  });

  it('does not change a snapshot, for an event or in the release check', async () => {
    const allow = ({ list }) => list.push('edit') > 0;
    await using rooms = await startRooms({ allow });
    for (const n of [1, 2]) await rooms.post(1, add(n));
    await checkView(rooms.tree, 'room', { allow, view: allow });
    await rooms.post(1, add('invalid'));
    const before = await rooms.tree.read('room/1');
    await rooms.post(1, add(3));

    expect(before.context.list).toMatchObject([add(1), add(2)]);
    expect(listMachine.config.context.list).toEqual([]);
  });
});

describe('the initial snapshot of a keyed actor', () => {
  const entry = assign(({ context }) => (context.list.push('entry'), {}));

  it.each([
    ['an initial action', (context) => createMachine({ context, entry })],
    ['a function', (context) => createMachine({ context: () => context })],
  ])('shares nothing with a constant context, even with %s', async (_, machineWith) => {
    const context = { list: [] };
    await using rooms = await startRooms({ logic: machineWith(context) });
    await rooms.tree.read('room/1');
    rooms.tree.actor('room/1').getSnapshot().context.list.push('reader');
    expect(context).toEqual({ list: [] });
  });
});
