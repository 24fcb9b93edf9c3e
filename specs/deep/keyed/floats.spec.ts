/** No result depends on how PostgreSQL prints a float. This server prints only one digit. */
import { expect, it } from 'vitest';
import { createMachine, fromPromise } from 'xstate';
import { keyed, startTree } from '../../../runtime/actors.ts';
import { openPostgresStore } from '../../../runtime/library/storage/postgres/store.postgres.ts';
import { SLOTS } from '../../../supervisor/keyed/store.ts';
import { changesOf } from '../../compliance/cluster-store.suite.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';

const settings = { extra_float_digits: -15, DateStyle: 'German' };

it('the store returns each time and rank as it was written', needs('postgres'), async () => {
  await using server = await startPostgres({ settings });
  await using stack = new AsyncDisposableStack();
  const store = await openPostgresStore({ url: server.url, schema: 'mesh' });
  stack.defer(() => store.close());
  await store.addTables(['mesh_call']);
  const [slot] = await store.register(['a']);
  const node = await store.join({ name: 'one', leaseMs: 600_000, replaces: false });

  const [path, name, time] = ['a/1', '1:charge', 1_799_521_234_567 + 1 / 1024];
  const row = { path, slot, rev: 1, record: '{}', wakeAtMs: time, expiresAtMs: time };
  await store.commit(node, 1, {
    ...changesOf({ rows: [] }),
    actors: new Map([[path, row]]),
    states: new Map([[path, { path, state: 'open', sinceMs: time, expiresAtMs: null }]]),
    calls: new Map([[path, { path, slot, name, dueAtMs: time }]]),
    dead: [{ path, event: '{}', reason: 'none' }],
  });

  const all = { slots: new Uint8Array(2 * SLOTS).fill(1), except: [], also: [] };
  expect({
    due: await store.due(all, 0),
    calls: await store.waitingCalls(all, name, 1),
    queue: await store.callQueue(name, 1),
    load: await store.load([{ path, rev: 0 }]),
    find: await store.find(path, 1),
    entries: await store.entryTimes([path]),
    list: await store.list('a', { untilMs: time, after: '', limit: 1 }),
    dead: await store.deadLetters({ paths: [path, path], after: 0, limit: 1 }),
  }).toMatchObject({
    due: { nextMs: time },
    calls: [{ dueAtMs: time }],
    queue: { dueAtMs: Math.floor(time) },
    load: [{ wakeAtMs: time, expiresAtMs: time }],
    find: [{ wakeAtMs: time }],
    entries: [{ sinceMs: time }],
    list: [{ sinceMs: time, wakeAtMs: time }],
    dead: [{ sinceMs: time }],
  });
});

it('a burst of limited calls is worked off', needs('postgres'), async () => {
  await using server = await startPostgres({ settings });
  const charged = new Set();
  const charge = fromPromise(async ({ input }) => void charged.add(input));
  const logic = createMachine(
    {
      initial: 'charging',
      states: {
        charging: { invoke: { src: 'charge', input: ({ self }) => self.id, onDone: 'paid' } },
        paid: {},
      },
    },
    { actors: { charge } },
  );
  const spec = keyed({ id: 'order', logic, calls: { charge: { concurrency: 5 } } });
  const tree = await startTree(spec, { journal: server.url });
  await using _ = { [Symbol.asyncDispose]: () => tree.stop() };

  const paths = Array.from({ length: 400 }, (_, key) => `order/${key}`);
  await Promise.all(paths.map((path) => tree.sendDurably(path, { type: 'pay' })));
  await until(() => charged.size === paths.length);
  expect(await tree.cluster.list('order', { calls: true })).toEqual([]);
});
