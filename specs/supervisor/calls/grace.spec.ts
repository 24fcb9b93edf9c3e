/** What a stop does to the running promises of a stored actor. */
import { describe, expect, it } from 'vitest';
import { assign, fromPromise } from 'xstate';
import { callOf } from '../../../runtime/actors.ts';
import { ACTOR, machineOf, releases, wrapped } from '../../support/durable/family.ts';
import { settle } from '../../support/virtual-clock.ts';

/** Charges, and then mails. The test settles each promise. */
function orderOf(config = {}) {
  const runs = [];
  const actions = [];
  const work = (name) =>
    fromPromise(({ self, signal }) => {
      runs.push({ name, signal, ...callOf(self), ...Promise.withResolvers() });
      return runs.at(-1).promise;
    });
  const states = {
    open: { on: { 't.pay': 'charging' } },
    charging: {
      invoke: { src: 'charge', onDone: { target: 'mailing', actions: () => actions.push('paid') } },
    },
    mailing: { invoke: { src: 'mail', onDone: 'sent' } },
    sent: {},
    closed: { type: 'final' },
  };
  const actors = { charge: work('charge'), mail: work('mail') };
  const logic = machineOf({ initial: 'open', states, ...config }, actors);
  return { logic, runs, actions, names: () => runs.map(({ name }) => name) };
}

async function paying(kind, logic, child = {}) {
  const app = releases(kind, { child, logger: () => {} });
  await app.start(logic);
  await app.send(ACTOR, 't.pay');
  return app;
}

const stopsOf = ({ reports }) =>
  reports.filter(({ path, type }) => path === ACTOR && type.startsWith('shutdown'));

describe.each(['durable', 'keyed'])('the stop of a %s actor', (kind) => {
  it.each([
    ['a promise', {}, [], {}],
    ['the promise of a child machine', {}, ['spawn', 'invoke'], {}],
    ['a call', {}, [], { calls: { charge: {}, mail: {} } }],
    ['a promise, before mesh.stop', { on: { 'mesh.stop': '.closed' } }, [], {}],
  ])('stores the result of %s, and postpones the next', async (_, config, levels, child) => {
    const order = orderOf(config);
    const logic = wrapped(order.logic, levels);
    await using app = await paying(kind, logic, child);

    const stopped = app.tree.stop();
    await settle();
    expect(order.runs[0].signal.aborted).toBe(false);
    order.runs[0].resolve();
    await stopped;
    expect(order.names()).toEqual(['charge']);

    await app.start(logic);
    await app.tree.advance(1000);
    expect(order.runs[1]).toMatchObject({ name: 'mail', attempt: 1 });
    expect([order.runs.length, order.actions]).toEqual([2, ['paid']]);
  });

  it('aborts a promise that outlasts the grace period, without an error', async () => {
    const order = orderOf();
    await using app = await paying(kind, order.logic);
    await app.tree.stop();

    expect(order.runs[0].signal.aborted).toBe(true);
    expect(stopsOf(app.tree)).toMatchObject([{ type: 'shutdown' }]);
  });

  it.each([
    [2999, {}, false],
    [3000, {}, true],
    [9999, { shutdown: 10_000 }, false],
    [10_000, { shutdown: 10_000 }, true],
    [0, { shutdown: 'brutal_kill' }, true],
  ])('after %d ms with %j has aborted the promise: %s', async (ms, child, isAborted) => {
    const order = orderOf();
    await using app = await paying(kind, order.logic, child);
    void app.tree.stop();
    await app.tree.advance(ms);
    expect(order.runs[0].signal.aborted).toBe(isAborted);
  });

  it('is immediate if no promise runs', async () => {
    await using app = releases(kind);
    await app.start(orderOf().logic);
    await app.send(ACTOR, 't.other');
    void app.tree.stop();
    await settle();
    expect(stopsOf(app.tree)).toHaveLength(1);
  });
});

describe('a promise that outlasts the grace period, and finishes after mesh.stop', () => {
  it('runs again, but its actions do not, and it and the next promise keep their keys', async () => {
    const order = orderOf({ on: { 'mesh.stop': { actions: assign({ isStopping: true }) } } });
    await using app = await paying('durable', order.logic);
    void app.tree.stop();
    await app.tree.advance(3000);
    order.runs[0].resolve();
    await settle();

    await app.start(order.logic);
    order.runs[2].resolve();
    await settle();

    const keys = order.runs.map(({ key }) => key);
    expect(order.names()).toEqual(['charge', 'mail', 'charge', 'mail']);
    expect(keys.slice(2)).toEqual(keys.slice(0, 2));
    expect(order.actions).toEqual(['paid']);
  });
});
