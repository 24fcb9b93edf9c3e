/** Runs each source of a failure against each kind of stored actor, alone and below parent machines. */
import { describe, expect, it } from 'vitest';
import { assign, fromPromise, sendTo } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { ACTOR, bug, log, machineOf, releases, wrapped } from '../../support/durable/family.ts';

const MINUTE_MS = 60_000;
const KINDS = ['durable', 'batched', 'keyed'];
const PARENTS = [[], ['invoke'], ['spawn', 'invoke']];

const unstorable = assign({ extra: () => Number.NaN });
const throwing = () => {
  throw new Error('bug');
};
/** The pause lets a batched actor commit `t.go`, which a crash could otherwise lose. */
const calling = (actions) => ({
  initial: 'pausing',
  states: {
    pausing: { after: { 5_000: 'calling' } },
    calling: { invoke: { src: 'call', onDone: { target: '#machine.over', actions } } },
  },
});
const several = expect.toSatisfy((count) => count > 1);

/**
 * `working` returns the state that `t.go` enters, given the faulty action or its fix. `runs` is how often the call
 * or the action has run before the fix. `log` is what the actor has logged in the end, after `t.before`.
 */
const SOURCES = {
  'an outside event throws': {
    fault: bug,
    working: (action) => ({ entry: action }),
    runs: 0,
    log: [],
  },
  'the state after an outside event cannot be stored': {
    fault: unstorable,
    working: (action) => ({ entry: action }),
    runs: 0,
    log: [],
  },
  'an event to itself throws': {
    fault: bug,
    working: (action) => ({
      entry: sendTo(({ self }) => self, { type: 'inner' }),
      on: { inner: { actions: action } },
    }),
    runs: 0,
    log: ['fixed'],
  },
  'onDone throws': { fault: bug, working: calling, runs: 1, log: ['fixed'], isResultKept: true },
  'the state after a call cannot be stored': {
    fault: unstorable,
    working: calling,
    runs: several,
    log: ['fixed'],
  },
  'the handler of a timer throws': {
    fault: bug,
    working: (action) => ({ after: { 5_000: { target: 'over', actions: action } } }),
    runs: 0,
    log: ['fixed'],
  },
  'a rejection is not handled': {
    call: throwing,
    working: calling,
    runs: several,
    log: ['fixed'],
  },
};

describe.each(KINDS.flatMap((kind) => PARENTS.map((levels) => [kind, levels])))(
  'a %s actor below %j',
  (kind, levels) => {
    it.each(Object.entries(SOURCES))(
      'reports that %s, and continues after a fix',
      async (_, row) => {
        let runs = 0;
        const logicOf = (action, result = () => 'receipt') => {
          const states = {
            idle: { on: { 't.go': 'working' } },
            working: row.working(action),
            over: {},
          };
          const on = { 't.before': { actions: log() }, 't.after': { actions: log() } };
          const call = fromPromise(async () => (runs++, result()));
          return wrapped(machineOf({ initial: 'idle', states, on }, { call }), levels);
        };
        await using app = releases(kind, { logger: () => {} });

        await app.start(logicOf(row.fault, row.call));
        for (const type of ['t.before', 't.go']) {
          await app.send(ACTOR, type);
          await app.tree.advance(MINUTE_MS);
        }
        expect(JSON.stringify(app.tree.reports)).toMatch(/bug|NaN/);
        expect(runs).toEqual(row.runs);

        await app.start(logicOf(log('fixed')));
        await app.tree.advance(10 * MINUTE_MS);
        await app.send(ACTOR, 't.after');
        await app.tree.advance(MINUTE_MS);
        const path = levels.length > 0 ? `${ACTOR}/${'/kid'.repeat(levels.length)}` : ACTOR;
        expect(await app.logAt(path)).toEqual(['t.before', ...row.log, 't.after']);
        if (row.isResultKept) expect(runs).toBe(1);
      },
    );
  },
);

describe('a result whose onDone throws', () => {
  const logicOf = (result, actions, initial = 'idle') => {
    const states = {
      idle: { on: { go: 'calling' } },
      calling: { invoke: { src: 'call', onDone: { target: 'over', actions } } },
      over: {},
    };
    const context = () => ({ log: [], sums: { total: 0 } });
    const on = { note: { actions: log() } };
    return machineOf({ context, initial, states, on }, { call: fromPromise(async () => result()) });
  };
  const badOnce = (initial?) => {
    const results = [null];
    const read = assign({ amount: ({ event }) => event.output.amount });
    return logicOf(() => (results.length > 0 ? results.pop() : { amount: 1 }), read, initial);
  };
  const start = (spec, journal = new MemoryJournal()) =>
    startTestTree({ id: 'app', children: [{ id: 'a', ...spec }] }, { journal, logger: () => {} });

  it.each(['durable', 'keyed'])('suspends a %s actor if it cannot be stored', async (kind) => {
    const spoil = assign(({ context }) => ((context.sums.total = Number.NaN), throwing()));
    await using app = releases(kind, { logger: () => {} });
    await app.start(logicOf(() => 'receipt', spoil));
    await app.send(ACTOR, 'go');
    await app.tree.advance(MINUTE_MS);

    expect(app.tree.reports).toContainEqual(expect.objectContaining({ type: 'set_aside' }));
    expect(JSON.stringify(app.tree.reports)).not.toMatch(/call stack/);
  });

  it('does not count towards a reset by failuresMax', async () => {
    await using tree = await start({
      logic: badOnce(),
      resume: { from: 'snapshot', failuresMax: 3 },
    });
    for (const type of ['note', 'go']) await tree.sendDurably('app/a', { type });
    await tree.advance(MINUTE_MS);

    expect(tree.snapshotOf('app/a').context).toMatchObject({ log: ['note'], amount: 1 });
  });

  it('fails only one start of the tree', async () => {
    const spec = {
      logic: badOnce('calling'),
      resume: 'snapshot',
      ready: ({ value }) => value === 'over',
    };
    const journal = new MemoryJournal();
    await expect(start(spec, journal)).rejects.toThrow(/start/);

    await using tree = await start(spec, journal);
    expect(tree.snapshotOf('app/a').context.amount).toBe(1);
  });
});
