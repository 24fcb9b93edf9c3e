import { describe, expect, it } from 'vitest';
import { assign, enqueueActions } from 'xstate';
import { startTree } from '../../../runtime/actors.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import {
  ACTOR,
  GATE,
  askGate,
  machineOf,
  releases,
  specOf,
  wrapped,
} from '../../support/durable/family.ts';

describe.each([
  ['durable', []],
  ['keyed', []],
  ['keyed', ['spawn']],
])('an action that changes the context of a %s actor in place, below %j', (kind, levels) => {
  const initial = () => ({
    rows: Array(2_000).fill(0),
    seen: new Map([['a', 1]]),
    at: new Date(0),
  });
  const logicOf = (on) => wrapped(machineOf({ context: initial, on }), levels);
  const contextIn = async ({ tree }) =>
    (await tree.read(ACTOR + '//kid'.repeat(levels.length))).context;

  it.each([
    ({ rows }) => rows[1_999]++,
    ({ seen }) => seen.set('b', 1).delete('a'),
    ({ at }) => at.setTime(5),
  ])('has its change stored, even after a run that changed nothing: %#', async (change) => {
    const actions = ({ context, event }) => event.type === 't.change' && change(context);
    const logic = logicOf({ 't.*': { actions } });
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 't.look');
    await app.send(ACTOR, 't.change');

    await app.start(logic);
    const expected = initial();
    change(expected);
    expect(await contextIn(app)).toEqual(expected);
  });

  it('stays watched after many runs, even as a new function each time', async () => {
    const actions = enqueueActions(({ enqueue }) => enqueue(({ context }) => context.rows[0]++));
    const logic = logicOf({ 't.add': { actions } });
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, ...Array(110).fill('t.add'));
    await app.send(ACTOR, 't.add');

    await app.start(logic);
    expect((await contextIn(app)).rows[0]).toBe(111);
  });

  it('has a change stored that first happens after hundreds of runs', async () => {
    const actions = ({ context, event }) => event.type === 't.rare' && context.rows.pop();
    const logic = logicOf({ 't.*': { actions } });
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, ...Array(200).fill('t.usual'));
    await app.send(ACTOR, 't.rare');

    await app.start(logic);
    expect((await contextIn(app)).rows).toHaveLength(1_999);
  });

  it('may keep a live object there until the next step', async () => {
    const open = ({ context }) => (context.socket = { close: () => 'closed' });
    const close = assign({ socket: ({ context }) => context.socket.close() });
    await using app = releases(kind);
    await app.start(logicOf({ 't.open': { actions: open }, 't.close': { actions: close } }));
    await app.send(ACTOR, 't.open');
    await app.send(ACTOR, 't.close');
    expect((await contextIn(app)).socket).toBe('closed');
  });
});

describe('a message for a keyed actor with a property that is undefined', () => {
  const logic = machineOf({});
  async function warningsOf(start, changes) {
    const warnings: string[] = [];
    const logger = ({ level, message }) => void (level === 'warn' && warnings.push(message));
    const tree = await start(specOf('keyed', { a: logic }), logger);
    for (const id of ['1', '2']) await tree.sendDurably(ACTOR, { type: 'edit', changes }, { id });
    await tree.stop();
    return warnings;
  }
  const inTest = (spec, logger) => startTestTree(spec, { logger });
  const inProduction = (spec, logger) => startTree(spec, { logger, journal: ':memory:' });

  it('causes one warning in a test tree', async () => {
    expect(await warningsOf(inTest, { coupon: undefined })).toEqual([
      expect.stringMatching(/app\/a\/1 omits the property "coupon".*`null`/),
    ]);
    expect(await warningsOf(inTest, { coupon: null })).toEqual([]);
  });

  it('causes no warning in another tree', async () => {
    expect(await warningsOf(inProduction, { coupon: undefined })).toEqual([]);
  });
});

it('does not take a ref in a message for an omitted property', async () => {
  const entries = [];
  await using app = releases('durable', { logger: (entry) => void entries.push(entry) });
  await app.start(machineOf({ on: { go: { actions: askGate } } }));
  await app.send(ACTOR, 'go');

  expect((await app.tree.read(GATE)).context.waiting).toHaveLength(1);
  expect(entries.filter(({ level }) => level === 'warn')).toEqual([]);
});
