/**
 * Runs each source of a failure against each kind of stored actor, alone and below parent machines. Only a keyed
 * actor can be found to kill its process, which `keyed/crash-isolation.spec.ts` covers.
 */
import { describe, expect, it } from 'vitest';
import { assign, fromPromise, sendTo } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { decide } from '../../../supervisor/durable/failure.ts';
import { databaseOf } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { ACTOR, bug, log, machineOf, releases, wrapped } from '../../support/durable/family.ts';

const MINUTE_MS = 60_000;
const KINDS = ['durable', 'batched', 'keyed'];
const PARENTS = [[], ['invoke'], ['spawn', 'invoke']];

const unstorable = assign({ extra: () => Number.NaN });
const toItself = sendTo(({ self }) => self, { type: 'inner' });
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
  'an event to itself throws after an outside event': {
    fault: bug,
    working: (action) => ({ entry: toItself, on: { inner: { actions: action } } }),
    runs: 0,
    log: [],
  },
  'an event to itself throws after a timer': {
    fault: bug,
    working: (action) => ({
      after: { 5_000: { actions: toItself } },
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
  'an action throws': {
    fault: throwing,
    working: (action) => ({ entry: [log('committed'), action] }),
    runs: 0,
    log: ['committed'],
    // A batched actor runs the action within the step.
    kinds: ['durable', 'keyed'],
  },
  'a rejection is not handled': {
    call: throwing,
    working: calling,
    runs: several,
    log: ['fixed'],
    // A keyed actor uses its ten attempts in this time. See `calls/stored-promise.spec.ts`.
    kinds: ['durable', 'batched'],
  },
};

describe.each(KINDS.flatMap((kind) => PARENTS.map((levels) => [kind, levels])))(
  'a %s actor below %j',
  (kind, levels) => {
    it.each(Object.entries(SOURCES).filter(([, { kinds = KINDS }]) => kinds.includes(kind)))(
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

describe.each(KINDS)('a %s actor', (kind) => {
  const SUSPENDED = expect.objectContaining({ type: 'set_aside', path: ACTOR });
  const logging = (config = {}, actors = {}) =>
    machineOf({ on: { 't.*': { actions: log() } }, ...config }, actors);

  /** The actor has stored `t.before` under the first machine, and then runs the second. */
  async function upgraded(before, after) {
    const app = releases(kind, { logger: () => {} });
    await app.start(before);
    await app.send(ACTOR, 't.before');
    await app.start(after);
    return app;
  }

  it('that is new and fails to start refuses its work, and starts after a fix', async () => {
    await using app = releases(kind, { logger: () => {} });
    const started = app.start(logging({ entry: bug }));
    if (kind === 'keyed') {
      await started;
      await app.send(ACTOR, 't.early');
      await app.tree.advance(2 * MINUTE_MS);
      expect(await app.tree.cluster.deadLetters(ACTOR)).toHaveLength(1);
    } else await expect(started).rejects.toThrow(/did not start/);

    await app.start(logging());
    await app.send(ACTOR, 't.after');
    expect(await app.logAt(ACTOR)).toEqual(['t.after']);
  });

  it('whose call has used all its attempts is suspended, and not retried', async () => {
    let runs = 0;
    const call = fromPromise(async () => (runs++, throwing()));
    const child = { calls: { call: { attempts: 2 } } };
    await using app = releases(kind, { logger: () => {}, child });
    await app.start(logging({ invoke: { src: 'call' } }, { call }));
    await app.send(ACTOR, 't.before');
    await app.tree.advance(10 * MINUTE_MS);

    expect(app.tree.reports).toContainEqual(SUSPENDED);
    expect(runs).toBe(2);
    expect(await app.logAt(ACTOR)).toEqual(['t.before']);
  });

  it('is never suspended while its store is down, and continues afterwards', async () => {
    await using app = await upgraded(logging(), logging());
    const send = (type) =>
      Promise.allSettled([app.tree.sendDurably(ACTOR, { type }, { id: type })]);
    await send('t.first');

    databaseOf(app.journal).exec('PRAGMA query_only = ON');
    for (let attempt = 0; attempt < 5; attempt++) {
      void send('t.during');
      await app.tree.advance(2000);
    }
    expect(JSON.stringify(app.tree.reports)).toMatch(/UNAVAILABLE/);

    databaseOf(app.journal).exec('PRAGMA query_only = OFF');
    await app.tree.advance(MINUTE_MS);
    await send('t.during');
    await app.tree.settle();
    expect(app.tree.reports).not.toContainEqual(SUSPENDED);
    expect(await app.logAt(ACTOR)).toEqual(['t.before', 't.first', 't.during']);
  });

  it('whose record does not fit is suspended, and continues after a fix', async () => {
    const inState = (initial) => logging({ initial, states: { [initial]: {} } });
    await using app = await upgraded(inState('old'), inState('new'));
    await app.send(ACTOR, 'wake');
    expect(app.tree.reports).toContainEqual(SUSPENDED);

    await app.start(inState('old'));
    await app.send(ACTOR, 't.after');
    expect(await app.logAt(ACTOR)).toEqual(['t.before', 't.after']);
  });
});

describe('decide', () => {
  const verdictOn = (source, isKeyed, more) => {
    const { action, isRetried } = decide({ source, isKeyed, options: {}, ...more });
    return isRetried ? 'retry' : action;
  };
  const ONCE = { streak: 1, repeats: 1 };
  const THRICE = { streak: 3, repeats: 3 };

  // prettier-ignore
  it.each([
    ['kept',       ONCE,                                     'restart',    'restart'],
    ['kept',       THRICE,                                   'retry',      'suspend'],
    ['repeated',   ONCE,                                     'restart',    'restart'],
    ['repeated',   THRICE,                                   'retry',      'restart'],
    ['repeated',   { ...THRICE, options: { failuresMax: 4 } }, 'restart',    'restart'],
    ['repeated',   { ...THRICE, options: { failuresMax: 3 } }, 'quarantine', 'quarantine'],
    ['action',     ONCE,                                     'restart',    'restart'],
    ['action',     THRICE,                                   'retry',      'restart'],
    ['unstorable', ONCE,                                     'restart',    'restart'],
    ['unstorable', THRICE,                                   'suspend',    'suspend'],
    ['start',      { repeats: 10 },                          'restart',    'restart'],
    ['start',      { repeats: 11 },                          'restart',    'close'],
    ['restore',    ONCE,                                     'retry',      'restart'],
    ['call',       { ...ONCE, options: { failuresMax: 1 } }, 'suspend',    'suspend'],
    ['misfit',     {},                                       'retry',      'retry'],
    ['misfit',     { options: { onMisfit: 'fresh' } },       'quarantine', 'quarantine'],
    ['store',      THRICE,                                   'wait',       'restart'],
    ['process',    THRICE,                                   'restart',    'restart'],
    ['process',    { repeats: 4 },                           'restart',    'suspend'],
  ])('answers %s with %j', (source, more, nonKeyed, keyed) => {
    expect([verdictOn(source, false, more), verdictOn(source, true, more)]).toEqual([nonKeyed, keyed]);
  });
});
