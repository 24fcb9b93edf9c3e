/** Runs each source of a failure against each kind of stored actor, alone and below parent machines. */
import { describe, expect, it } from 'vitest';
import { assign, fromPromise, sendTo } from 'xstate';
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
