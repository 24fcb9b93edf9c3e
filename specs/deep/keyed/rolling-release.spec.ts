/** Processes of two releases share a real server, without `mesh`. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { keyed, postgresJournal, startTree } from '../../../runtime/index.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';

const ORDERS = Array.from({ length: 40 }, (_, key) => `order/${key}`);
const PATIENT = { timeoutMs: 600_000 };
const OLD = {};
const NEW = { refund: 'refunded' };

describe('an event type that only the new release has', needs('postgres'), () => {
  let server;
  let schemas = 0;
  const trees = [];
  beforeAll(async () => void (server = await startPostgres()));
  afterAll(() => server[Symbol.asyncDispose]());
  afterEach(async () => {
    await Promise.all(trees.splice(0).map((tree) => tree.stop()));
    schemas++;
  });

  async function start(name, on, options) {
    const states = { open: { on: { pay: 'paid' } }, paid: { on }, refunded: {} };
    const logic = createMachine({ id: 'order', initial: 'open', states });
    const journal = postgresJournal({ url: server.url, schema: `s${schemas}`, name, ...options });
    trees.push(await startTree(keyed({ id: 'order', logic }), { journal, logger: false }));
    return trees.at(-1);
  }

  const applyAll = (tree, type) =>
    Promise.all(
      ORDERS.map((path) => tree.sendDurably(path, { type }, { ...PATIENT, until: 'applied' })),
    );

  it.each([
    ['the first new process', () => start('a', NEW)],
    ['a later new process', () => start('a', NEW).then(() => start('b', NEW))],
    [
      'a process that only sends',
      () => start('a', NEW).then(() => start('b', NEW, { owns: false })),
    ],
  ])('waits for the old process to leave, if %s sends it', async (_, startNew) => {
    const old = await start('old', OLD);
    await applyAll(old, 'pay');
    const tree = await startNew();

    const refunds = applyAll(tree, 'refund');
    const statesOf = () => Promise.all(ORDERS.map(async (path) => (await tree.read(path)).value));
    await until(async () => (await statesOf()).includes('refunded'));
    // The old process has now handled everything that was stored for it.
    await applyAll(old, 'pay');
    expect(await statesOf()).toContain('paid');

    await old.stop();
    await refunds;
    expect(new Set(await statesOf())).toEqual(new Set(['refunded']));
  });
});
