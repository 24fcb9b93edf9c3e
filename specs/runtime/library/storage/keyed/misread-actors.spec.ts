/** With the default options, a release that would misread its actors is refused, and a harmless one starts. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine, fromPromise, setup } from 'xstate';
import { z } from 'zod';
import { keyed, startTree } from '../../../../../runtime/actors.ts';
import { databaseOf } from '../../../../../runtime/library/storage/journal/journal.sqlite.ts';
import { hang } from '../../../../support/billing.ts';
import { journalInMemory } from '../../../../support/keyed/shop.ts';
import { until } from '../../../../support/until.ts';

const ANN = 'bank/ann';
const APPLIED = { until: 'applied', timeoutMs: 600_000 };
let journal;
beforeEach(() => void (journal = journalInMemory()));
afterEach(() => {
  journal.close();
  vi.unstubAllEnvs();
});

/** The event `set` assigns its `fields`. */
const account = (context, { schema, actors, ...config } = {}) =>
  setup({ actors, schemas: { context: schema } }).createMachine({
    id: 'account',
    context,
    on: { set: { actions: assign(({ event }) => event.fields) } },
    ...config,
  });
const from = (constant) => () => structuredClone(constant);
const parentOf = (card, config) =>
  account(
    {},
    {
      actors: { card },
      invoke: { src: 'card', input: { token: new EventTarget(), n: 1 } },
      ...config,
    },
  );
const items = (item) => ({ schema: z.object({ items: z.array(z.object(item)) }) });
const closing = (guard) => ({
  initial: 'open',
  states: { open: { always: { guard, target: 'closed' } }, closed: {} },
});

describe.each([
  ['keyed', (child) => keyed({ id: 'bank', ...child })],
  ['durable', (child) => ({ id: 'bank', children: [{ id: 'ann', ...child }] })],
])('a release of a %s actor', (_, specOf) => {
  const start = (logic, resume) =>
    startTree(specOf({ logic, resume: { from: 'snapshot', ...resume } }), {
      journal,
      logger: false,
    });

  async function open(logic, resume) {
    const tree = await start(logic, resume);
    return Object.assign(tree, { [Symbol.asyncDispose]: () => tree.stop() });
  }

  async function store(logic, fields = { balance: 501 }, resume = {}) {
    await using tree = await open(logic, resume);
    await tree.sendDurably(ANN, { type: 'set', fields }, APPLIED);
  }

  async function contextUnder(logic, resume) {
    await using tree = await open(logic, resume);
    return (await tree.read(ANN)).context;
  }

  const expectRefusal = (starting, text) =>
    expect(starting).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_RELEASE_REFUSED',
      message: expect.stringContaining(text),
    });

  it.each([
    ['renames a field', { cents: 0, limits: { day: 5 } }, 'balance is gone and cents is new'],
    ['moves a field', { limits: { day: 5, balance: 0 } }, 'balance is gone'],
    ['adds a nested field', { balance: 0, limits: { day: 5, week: 9 } }, 'limits.week'],
    ['changes a type', { balance: '0', limits: { day: 5 } }, 'number, not string'],
  ])('is refused if it %s, also in a constant', async (_, context, text) => {
    await store(account(from({ balance: 0, limits: { day: 5 } })));
    await expectRefusal(start(account(context)), text);
    await expectRefusal(start(account(from(context))), text);
  });

  it.each([
    ['a required field', { tax: z.number() }, 'items.*.tax'],
    [
      'a check that throws',
      {
        tax: z
          .any()
          .default(0)
          .refine((tax) => tax.rate.isKnown),
      },
      'threw',
    ],
  ])('is refused if it only adds a schema with %s', async (_, item, text) => {
    await store(account({ items: [] }), { items: [{ price: 1 }] });
    await expectRefusal(start(account({ items: [] }, items(item))), text);
  });

  it("is refused if it raises only a child machine's version", async () => {
    const card = (version) => createMachine({ id: 'card', version });
    await store(parentOf(card('1')));
    await expectRefusal(start(parentOf(card('2'))), 'only that of account counts');
    expect(await contextUnder(parentOf(card('2'), { version: '2' }))).toEqual({ balance: 501 });
  });

  it('is refused only if a new field of a child needs an input that is not stored', async () => {
    const card = (context) => parentOf(createMachine({ id: 'card', context }));
    await store(card(({ input }) => ({ n: input.n })));
    const needsToken = ({ input }) => ({ n: input.n, kind: input.token.constructor.name });
    await expectRefusal(start(card(needsToken)), 'machine card');
    await contextUnder(card(({ input }) => ({ n: input.n, tries: 0 })));
  });

  it('starts with a `migrate`, which must stay while an actor needs it', async () => {
    await store(account({ balance: 0 }));
    const next = account({ euros: 0 }, { version: '2' });
    const migrate = (old) => ({
      ...old,
      context: { ...old.context, euros: old.context.balance / 100 },
    });
    expect(await contextUnder(next, { migrate })).toMatchObject({ euros: 5.01 });
    if (specOf({}).keyed) await expectRefusal(start(next), '`migrate` is gone');
  });

  it('starts once with MESH_ACCEPT, and then without it', async () => {
    await store(account({ balance: 0 }));
    vi.stubEnv('MESH_ACCEPT', 'misfits');
    await contextUnder(account({ cents: 0 }));
    vi.stubEnv('MESH_ACCEPT', undefined);
    expect(await contextUnder(account({ cents: 0 }))).toEqual({ balance: 501, cents: 0 });
  });

  it.each([
    ['adds a field beside one that only `assign` sets', {}, { note: '' }],
    ['removes a field', { balance: 0, note: '' }, { note: '' }],
    ['has the date as a key', { days: { '2026-05-01': 0 } }, { days: { '2026-05-02': 0 } }],
  ])('starts if it %s', async (_, old, next) => {
    await store(account(from(old)));
    expect(await contextUnder(account(from(next)))).toMatchObject({
      ...next,
      ...old,
      balance: 501,
    });
  });

  it('gives a new field of a constant to an actor that is stored in parts', async () => {
    const lines = Array.from({ length: 500 }, (_, at) => ({ text: `${at}`.repeat(100) }));
    await store(account(from({ lines: [] })), { lines }, { parts: true });
    const next = account(from({ lines: [], note: 'none' }));
    expect(await contextUnder(next, { parts: true })).toEqual({ lines, note: 'none' });
  });

  it("starts if a running promise's input lacks a field only because the context has changed", async () => {
    const invoke = { src: 'pay', input: ({ context }) => ({ coupon: context.coupon }) };
    const paying = (context) => account(context, { actors: { pay: fromPromise(hang) }, invoke });
    await store(paying({}), { coupon: 'A' }, {});
    expect(await contextUnder(paying({ note: '' }))).toEqual({ coupon: 'A', note: '' });
  });

  it('takes an `always` whose guard has changed, without a higher version', async () => {
    await store(
      account(
        {},
        closing(({ context }) => context.balance > 1000),
      ),
    );
    await using tree = await open(
      account(
        {},
        closing(({ context }) => context.balance > 500),
      ),
    );
    await until(async () => (await tree.read(ANN)).value === 'closed');
  });

  it('starts an unchanged machine whose own step has broken its schema, also after an upgrade', async () => {
    const logic = () =>
      account({ items: [] }, items({ price: z.number(), id: z.number().default(Math.random) }));
    await store(logic(), { items: [{}] });
    expect(await contextUnder(logic())).toEqual({ items: [{}] });

    // 0.6.0 stored no traits, and kept the shapes of its first release.
    const shapes = '"shapes":{"account":{"gone":"number"}},"other":';
    const db = databaseOf(journal);
    db.exec(`UPDATE mesh_outline SET outline = replace(outline, '"traits":', '${shapes}')`);
    if (specOf({}).keyed)
      db.exec(`UPDATE mesh_release SET release = replace(release, '"traits":', '${shapes}')`);
    expect(await contextUnder(logic())).toEqual({ items: [{}] });
  });
});
