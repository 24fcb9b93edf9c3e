import { beforeEach, expect, it } from 'vitest';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import {
  NO_OPTIONS,
  fieldsAndLogSuite,
  loggedOrders,
} from '../../../compliance/fields-and-log.suite.ts';
import { clusterWorld } from '../../../support/keyed/world.ts';
import { scratch } from '../../../support/scratch.ts';

const HOUR = 3_600_000;
let folder;
beforeEach(() => {
  folder = scratch();
  return () => folder[Symbol.dispose]();
});

fieldsAndLogSuite(() => folder.file('journal'));

it('the log hides secrets, and keeps only the type of an event that is large or breaks redact', async () => {
  const redact = (event) => {
    delete event.card;
    if (event.breaks) throw new Error('a bug');
    delete event.customer?.name;
    return event;
  };
  await using tree = await startTestTree(
    loggedOrders({ fields: {}, input: { apiKey: 'canary' }, log: { keepMs: HOUR, redact } }),
  );
  for (const fields of [
    { breaks: 'canary' },
    { text: 'canary'.repeat(700) },
    {
      card: 'canary'.repeat(700),
      customer: { name: 'canary', logins: [new Map([['password', 'canary']])] },
    },
    { type: 'login' },
  ])
    tree.send('order/1', { type: 'set', ...fields });
  await tree.settle();

  const log = await tree.cluster.events('order/1');
  expect(log.map(({ isCut = false }) => isCut)).toEqual([false, true, true, false, false, false]);
  expect(JSON.stringify(log)).not.toContain('canary');
  expect((await tree.read('order/1')).context.customer.name).toBe('canary');
});

it('the log has each step once despite lost statements, and its entries expire', async () => {
  await using world = clusterWorld({ faults: 0.1, delayMs: 20 });
  const specOf = () => loggedOrders({ log: { keepMs: 30_000 } });
  const { tree } = await world.start('a', specOf);
  const doomed = await world.start('b', specOf);
  for (let customer = 0; customer < 40; customer++) {
    tree.send(`order/${customer % 8}`, { type: 'set', customer });
    await world.run(50);
    if (customer === 20) doomed.kill();
  }
  world.faults = 0;
  await world.run(10_000);
  expect(world.rows('SELECT * FROM mesh_event')).toHaveLength(48);
  expect(
    world
      .rows('SELECT value FROM mesh_field ORDER BY path')
      .map(({ value }) => value)
      .join(),
  ).toBe('"32","33","34","35","36","37","38","39"');

  await world.run(60_000);
  expect(world.rows('SELECT * FROM mesh_event')).toEqual([]);
});

it('an asynchronous field is refused at the start', async () => {
  const start = async () => startTestTree(loggedOrders({ fields: { city: async () => 'ulm' } }));
  await expect(start()).rejects.toMatchObject({ details: { field: 'keyed.fields.city' } });
});

it('a field that throws does not stop the actor or the other fields', async () => {
  const fields = { city: ({ context }) => context.address.city, state: ({ value }) => value };
  await using tree = await startTestTree(loggedOrders({ fields }));
  tree.send('order/1', { type: 'pay', cents: 100 });
  await tree.settle();

  await tree.advance(HOUR);
  expect(await tree.cluster.list('order', { where: { state: 'closed' } })).toHaveLength(1);
  expect((await tree.cluster.events('order/1')).at(-1)).toMatchObject({ from: 'timer' });
});

it.each([
  [NO_OPTIONS, []],
  [{ ...NO_OPTIONS, log: { keepMs: 1 } }, ['mesh_event']],
])('a journal gets only the tables of its options: %o', async (options, tables) => {
  await using world = clusterWorld();
  await world.start('a', () => loggedOrders(options));
  const sql = `SELECT name FROM sqlite_schema WHERE name IN ('mesh_call', 'mesh_field', 'mesh_event')`;
  expect(world.rows(sql).map(({ name }) => name)).toEqual(tables);
});

it.each([
  { log: true },
  { log: {} },
  { log: { keepMs: 1, redakt: 1 } },
  { fields: ['a'] },
  { fields: { a: 'a' } },
])('the options %o are refused', async (options) => {
  await expect(startTestTree(loggedOrders(options))).rejects.toMatchObject({
    code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
  });
});
