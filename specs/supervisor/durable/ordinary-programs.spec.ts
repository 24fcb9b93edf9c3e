/** Programs that look harmless, and must give the same result in a burst, after a restore and beside a bad event. */
import { describe, expect, it } from 'vitest';
import { assign, fromPromise } from 'xstate';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';

async function started(kind, logic, options = {}) {
  const app = releases(kind, { logger: () => {}, ...options });
  await app.start(logic);
  await app.send(ACTOR, 'create');
  return app;
}

const contextOf = async (app) => (await app.tree.read(ACTOR)).context;

function cycle() {
  const item = {};
  return Object.assign(item, { item });
}

describe.each(['durable', 'keyed'])('a %s actor', (kind) => {
  it('repeats a step with the event as it was sent', async () => {
    const addFee = assign(({ context }) => ((context.cart.total += 5), {}));
    const pad = assign({ pages: () => Array(100).fill('x'.repeat(90_000)) });
    const on = {
      order: { actions: [assign({ cart: ({ event }) => event.cart }), addFee] },
      pad: { actions: pad },
    };
    await using app = await started(kind, machineOf({ on }));

    app.tree.send(ACTOR, { type: 'order', cart: { total: 100 } });
    await app.send(ACTOR, 'pad');
    expect(await contextOf(app)).toEqual({ log: [], cart: { total: 105 } });
  });

  it.each([
    ['a cycle', () => [cycle()]],
    ['an empty slot', () => Object.assign([], { length: 1 })],
  ])('rejects a step that leaves %s, even if the next one removes it', async (_, items) => {
    const on = {
      add: { actions: [assign({ items }), log()] },
      clear: { actions: assign({ items: () => [] }) },
    };
    await using app = await started(kind, machineOf({ on }));

    await app.send(ACTOR, 'add', 'clear');
    expect(await contextOf(app)).toEqual({ log: [], items: [] });
  });

  it.each([false, true])('stores undefined in collections, with parts: %s', async (parts) => {
    const values = () => ({
      list: Array.from({ length: 2000 }, (_, at) => (at % 2 ? undefined : `item ${at}`)),
      set: new Set([undefined]),
      map: new Map([['a', undefined]]),
    });
    const logic = machineOf({ on: { fill: { actions: assign(values) } } });
    const child = { resume: { from: 'snapshot', parts: parts && kind === 'keyed' } };
    await using app = await started(kind, logic, { child });

    await app.send(ACTOR, 'fill');
    await app.start(logic);
    expect(await contextOf(app)).toStrictEqual({ log: [], ...values() });
  });

  it('runs a promise once if its output is a list of undefined', async () => {
    let runs = 0;
    const ping = fromPromise(
      async () => (runs++, Promise.all([Promise.resolve(), Promise.resolve()])),
    );
    const logic = machineOf({ invoke: { src: 'ping' }, on: { a: { actions: log() } } }, { ping });
    await using app = await started(kind, logic);

    await app.start(logic);
    await app.send(ACTOR, 'a');
    expect([runs, await app.logAt(ACTOR)]).toEqual([1, ['a']]);
  });

  it.each([
    ['a set', (job) => new Set([job]), (holder) => [...holder][0]],
    ['a map', (job) => new Map([['a', job]]), (holder) => holder.get('a')],
    ['nested objects', (job) => ({ a: [{ b: [{ job }] }] }), (holder) => holder.a[0].b[0].job],
  ])("passes the context's own object to a promise in %s", async (_, wrap, unwrap) => {
    const work = fromPromise(async ({ input }) => unwrap(input.holder));
    const invoke = {
      src: 'work',
      input: ({ context }) => ({ holder: wrap(context.job) }),
      onDone: { actions: assign({ isSame: ({ context, event }) => event.output === context.job }) },
    };
    const states = {
      idle: { on: { go: { target: 'busy', actions: assign({ job: () => ({ to: 'ann' }) }) } } },
      busy: { invoke },
    };
    await using app = await started(kind, machineOf({ initial: 'idle', states }, { work }));

    await app.send(ACTOR, 'go');
    expect((await contextOf(app)).isSame).toBe(true);
  });

  it.each([
    ['fails an action that changes the context after an await', 'late', ['crash']],
    ['does not blame a waiting action for what a step changes in place', 'wait push', []],
  ])('%s', async (_, events, failures) => {
    const gate = Promise.withResolvers();
    const on = {
      late: { actions: ({ context }) => gate.promise.then(() => context.log.push('late')) },
      wait: { actions: () => gate.promise },
      push: { actions: assign(({ context }) => (context.log.push('step'), {})) },
    };
    await using app = await started(kind, machineOf({ on }));

    for (const type of events.split(' ')) await app.send(ACTOR, type);
    gate.resolve();
    await app.tree.advance(1000);
    const types = app.tree.reports.map(({ type }) => type);
    expect(types.filter((type) => /crash|error/.test(type))).toEqual(failures);
    expect(await app.logAt(ACTOR)).not.toContain('late');
  });

  it('lets its promise finish although an action throws', async () => {
    const bank = Promise.withResolvers();
    const signals = [];
    const pay = fromPromise(({ signal }) => (signals.push(signal), bank.promise));
    const states = { paying: { invoke: { src: 'pay', onDone: 'paid' } }, paid: {} };
    const on = { note: { actions: ({ event }) => event.text.trim() } };
    await using app = await started(kind, machineOf({ initial: 'paying', states, on }, { pay }));

    await app.send(ACTOR, 'note', 'note');
    expect(signals.map(({ aborted }) => aborted)).toEqual([false]);
    bank.resolve();
    await app.tree.advance(0);
    expect((await app.tree.read(ACTOR)).value).toBe('paid');
    expect(app.tree.reports.filter(({ type }) => type === 'stray_error')).toHaveLength(2);
  });
});
