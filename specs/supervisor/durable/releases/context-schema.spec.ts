/** A Standard Schema in `schemas.context` validates stored contexts, and supplies their defaults. */
import { describe, expect, it } from 'vitest';
import { assign, createActor, fromPromise, setup } from 'xstate';
import { z } from 'zod';
import { Check } from '../../../../runtime/library/testing/releases/check-release.ts';
import {
  checkRelease,
  savedRelease,
  startTestTree,
} from '../../../../runtime/library/testing/index.ts';
import { RECORD_FORMAT } from '../../../../supervisor/durable/record.ts';
import { conformed } from '../../../../supervisor/durable/releases/context-schema.ts';
import { ACTOR, log, machineOf, releases, wrapped } from '../../../support/durable/family.ts';
import { never } from '../../../support/supervised.ts';

const item = z.object({ price: z.number() });
const cartOf = (itemSchema, config = {}) =>
  setup({ schemas: { context: z.object({ items: z.array(itemSchema) }) } }).createMachine({
    id: 'cart',
    context: { items: [] },
    on: {
      't.add': { actions: assign({ items: ({ context }) => [...context.items, { price: 40 }] }) },
    },
    ...config,
  });
const withDefault = item.extend({ discount: z.number().default(0) });
const withRequired = item.extend({ discount: z.number() });

describe('conformed', () => {
  const check = (context: z.ZodType, stored: object) =>
    conformed(setup({ schemas: { context } }).createMachine({}), stored);
  const FILLED = { price: 1, discount: 0 };

  it.each([
    ['a list', z.array(withDefault), [{ price: 1 }], [FILLED]],
    ['a dictionary', z.record(z.string(), withDefault), { a: { price: 1 } }, { a: FILLED }],
    [
      'a Map',
      z.map(z.string(), withDefault),
      new Map([['a', { price: 1 }]]),
      new Map([['a', FILLED]]),
    ],
    ['a Set', z.set(withDefault), new Set([{ price: 1 }]), new Set([FILLED])],
    ['an object with an unknown field', withDefault, { price: 1, old: 2 }, { ...FILLED, old: 2 }],
  ])('fills in the defaults in %s', (_, field, stored, filled) => {
    expect(check(z.object({ field }), { field: stored })).toEqual({
      type: 'valid',
      context: { field: filled },
    });
  });

  it.each([
    ['a transform', z.string().trim(), ' text '],
    [
      'a filter',
      z.array(withDefault).transform((items) => items.slice(1)),
      [{ price: 1 }, { price: 2, discount: 5 }],
    ],
  ])('does not apply %s', (_, field, stored) => {
    const context = { field: stored };
    expect(check(z.object({ field }), context).context).toBe(context);
  });

  it('keeps a stored `undefined` that has a default, and says so', () => {
    const context = { items: [{ price: 1, discount: undefined }] };
    expect(check(z.object({ items: z.array(withDefault) }), context)).toEqual({
      type: 'valid',
      context,
      problem: expect.stringContaining('`undefined` in discount'),
    });
  });

  it.each([
    ['renames keys', z.record(z.string().toLowerCase(), z.number()), { Ann: 40 }],
    [
      'sorts items',
      z.array(withDefault).transform((items) => items.toSorted((a, b) => a.price - b.price)),
      [{ price: 2 }, { price: 1, discount: 5 }],
    ],
  ])('takes no data from a transform that %s', (_, field, stored) => {
    expect(check(z.object({ field }), { field: stored }).type).toBe('unchecked');
  });

  it('fills in a generated default beside a transform', () => {
    const schema = z.object({ name: z.string().trim(), id: z.number().default(Math.random) });
    const { context } = check(schema, { name: ' a ', old: 1 });
    expect(context).toEqual({ name: ' a ', old: 1, id: expect.any(Number) });
  });

  it.each([
    ['a list', z.array(withRequired), [{ price: 1 }]],
    ['a dictionary', z.record(z.string(), withRequired), { 'ann@example.org': { price: 1 } }],
    ['a Map', z.map(z.string(), withRequired), new Map([['ann@example.org', { price: 1 }]])],
  ])('names the field, but not the key, in %s', (_, carts, stored) => {
    const { problem } = check(z.object({ carts }), { carts: stored });
    expect(problem).toMatch(/^the context field carts\.\*\.discount does not match/);
    expect(problem).not.toContain('ann');
  });

  it.each([
    ['string', 'hun"ter'],
    ['number', 4111],
    ['object', { 'ann@example.org': 1 }],
  ])('names a field with a wrong %s, but not its value', (type, value) => {
    const pin = z.boolean({ error: ({ input }) => `got ${JSON.stringify(input)}` });
    expect(check(z.object({ user: z.object({ pin }) }), { user: { pin: value } }).problem).toBe(
      `the context field user.pin does not match \`schemas.context\` (its type is ${type})`,
    );
  });

  it.each([
    ['is asynchronous', async () => true],
    ['throws', ({ items }) => items.length > 0],
  ])('fails if a check %s', (_, refinement) => {
    expect(check(z.object({}).refine(refinement), {}).type).toBe('invalid');
  });
});

describe('a stored machine with an asynchronous schema', () => {
  const start = (context) => {
    const logic = setup({ schemas: { context } }).createMachine({ context: { items: [] } });
    return startTestTree({ id: 'app', children: [{ id: 'a', logic, resume: 'snapshot' }] });
  };
  const standard = (validate) => ({ '~standard': { version: 1, vendor: 'yup', validate } });

  it.each([
    ['for every value', standard(async (value) => ({ value }))],
    ['in an item', z.object({ items: z.array(item.refine(async () => true)) })],
    ['in a wrapped check', z.object({}).superRefine(async () => {})],
  ])('is refused at the start if it is so %s', async (_, schema) => {
    await expect(start(schema)).rejects.toMatchObject({ code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID' });
  });

  it('is told from one whose check throws for some values', async () => {
    await using tree = await start(z.any().refine(({ items }) => items[0].price > 0));
    expect(tree.snapshotOf('app/a').status).toBe('active');
  });
});

describe.each(
  ['durable', 'keyed'].flatMap((kind) => [
    [kind, 0],
    [kind, 1],
  ]),
)('a %s actor below %i parents', (kind, depth) => {
  const path = depth === 0 ? ACTOR : `${ACTOR}//kid`;

  /** The actor has stored one item under the first release. */
  async function upgradedTo(logic) {
    const warnings = [];
    const app = releases(kind, { logger: ({ message }) => void warnings.push(message) });
    await app.start(wrapped(cartOf(item), Array(depth).fill('invoke')));
    await app.send(ACTOR, 't.add');
    await app.start(wrapped(logic, Array(depth).fill('invoke')));
    return Object.assign(app, { warnings });
  }

  it('gets a new default, although nothing else has changed', async () => {
    await using app = await upgradedTo(cartOf(withDefault));
    expect((await app.tree.read(path)).context.items).toEqual([{ price: 40, discount: 0 }]);
    expect(app.warnings).toEqual([]);
  });

  it.each([
    [
      'the schema of a changed machine fails',
      cartOf(withRequired, { initial: 'open', states: { open: {} } }),
    ],
    ['only the schema has changed, and fails', cartOf(withRequired)],
  ])('is suspended if %s', async (_, logic) => {
    await using app = await upgradedTo(logic);
    await app.send(ACTOR, 'wake');
    const [report] = app.tree.reports.filter(({ type }) => type === 'set_aside');
    expect(JSON.stringify(report)).toContain('items.*.discount');
  });
});

describe('the release check', () => {
  /** Checks the record that `before` writes after the events. */
  async function checked(before, after, ...types: string[]) {
    await using app = releases('durable');
    await app.start(before);
    await app.send(ACTOR, ...types);
    const check = new Check(savedRelease(before), after, {});
    check.record(ACTOR, app.journal.load(ACTOR).record);
    return check.result().findings.map(({ what }) => what);
  }
  const withContext = (context, on = {}) => machineOf({ context, on });
  const regions = (...names) =>
    machineOf({
      type: 'parallel',
      states: Object.fromEntries(names.map((name) => [name, { entry: log() }])),
    });

  const calling = (src) =>
    setup({ actors: { charge: never } }).createMachine({
      id: 'machine',
      invoke: { id: 'call', src },
    });

  it('names an inline actor as `meta.renamed` expects it', async () => {
    const findings = await checked(calling(never), calling('charge'), 't.add');
    expect(findings).toEqual([expect.stringContaining('call (xstate.invoke.0.machine) is gone')]);
  });

  it.each([
    ['deep', 'shallow'],
    ['shallow', 'deep'],
  ])('refuses if a %s history that an actor has stored becomes %s', async (before, after) => {
    const form = { initial: 'name', states: { name: { always: 'address' }, address: {} } };
    const pausing = (history) =>
      machineOf({
        initial: 'open',
        states: {
          open: {
            initial: 'form',
            states: { form, back: { type: 'history', history } },
            on: { 't.add': 'paused' },
          },
          paused: { on: { resume: 'open.back' } },
        },
      });
    expect(await checked(pausing(before), pausing(before), 't.add')).toEqual([]);
    expect(await checked(pausing(before), pausing(after), 't.add')).toEqual([
      expect.stringContaining(`history machine.open.back is ${after}`),
    ]);
  });

  it('ignores the history of a finished actor', async () => {
    const withHistory = (name) =>
      machineOf({
        initial: 'open',
        states: {
          open: {
            initial: 'form',
            states: { form: {}, [name]: { type: 'history' } },
            on: { 't.add': 'closed' },
          },
          closed: { type: 'final' },
        },
      });
    const actor = createActor(withHistory('back')).start();
    actor.send({ type: 't.add' });
    const record = JSON.stringify({
      format: RECORD_FORMAT,
      machine: 'machine',
      savedAtMs: 0,
      release: 'old',
      snapshot: actor.getPersistedSnapshot(),
    });
    expect(new Check({}, withHistory('return'), {}).record(ACTOR, record)).toEqual([]);
  });

  it('refuses a higher version whose schema fails', async () => {
    const findings = await checked(cartOf(item), cartOf(withRequired, { version: '2' }), 't.add');
    expect(findings).toEqual([expect.stringContaining('items.*.discount')]);
  });

  it.each([
    ['a change of only the schema', cartOf(item), cartOf(withRequired), /items\.\*\.discount/],
    [
      'a new nested field',
      withContext({ a: { b: 1 } }),
      withContext({ a: { b: 1, c: 2 } }),
      /lack the new context field a\.c/,
    ],
    [
      'another type',
      withContext({ a: { b: 1 } }),
      withContext({ a: { b: '' } }),
      /a\.b has the type number, not string/,
    ],
    [
      'a nested field beside one that needs the input',
      withContext(({ input }) => ({ a: { id: input?.id.trim() } })),
      withContext(({ input }) => ({ a: { id: input?.id?.trim(), c: 2 } })),
      /lack the new context field a\.c/,
    ],
    [
      '`entry` actions that do not run',
      regions('a'),
      regions('a', 'b'),
      /machine\.b, whose `entry`/,
    ],
  ])('finds %s', async (_, before, after, pattern) => {
    expect(await checked(before, after, 't.add')).toEqual([expect.stringMatching(pattern)]);
  });

  it('finds a field that is gone only if another one is new', async () => {
    const cart = (fields) => cartOf(item, { context: { items: [], ...fields } });
    const gone = expect.stringContaining('field note is gone');
    const before = cart({ note: '' });
    expect(await checked(before, cart({}))).toEqual([]);
    expect(await checked(before, cart({ remark: 'none' }))).toContainEqual(gone);
    expect(await checked(withContext({ note: '' }), withContext({}))).toEqual([]);
  });

  it('finds an optional field only if the schema has lost it', async () => {
    const withOptional = (name) =>
      setup({ schemas: { context: z.object({ [name]: z.number().optional() }) } }).createMachine({
        context: {},
        on: { 't.add': { actions: assign({ [name]: 7 }) } },
      });
    const findingsFor = async (name) =>
      await checked(withOptional('coupon'), withOptional(name), 't.add');

    expect(await findingsFor('coupon')).toEqual([]);
    expect(await findingsFor('voucher')).toEqual([expect.stringContaining('field coupon')]);
  });

  it('does not take a key from the input for a new field', async () => {
    const logic = withContext(({ input }) => ({ members: { [input?.owner]: 'admin' } }));
    const check = new Check(savedRelease(logic), logic, { input: { owner: 'ann' } });
    await using app = releases('durable');
    await app.start(logic);
    await app.send(ACTOR, 'create');
    check.record(ACTOR, app.journal.load(ACTOR).record);
    expect(check.result().findings).toEqual([]);
  });

  it('is silent about what the actor itself has changed', async () => {
    const change = { 't.do': { actions: assign({ todo: { b: true }, payment: 'cash' }) } };
    const context = { todo: { a: true, b: true }, payment: { card: '' } };
    const after = machineOf({ version: '2', context, on: change });
    expect(await checked(withContext(context, change), after, 't.do')).toEqual([]);
  });

  it('refuses generated records only if the old schema has accepted them', async () => {
    const model = {
      samples: [{ type: 't.add' }],
    };
    const next = cartOf(withRequired, { version: '2' });
    const unrealistic = cartOf(item, { context: ({ input }) => ({ items: input?.items }) });

    expect((await checkRelease(savedRelease(cartOf(item), { model }), next)).isOk).toBe(false);
    expect((await checkRelease(savedRelease(unrealistic), next)).isOk).toBe(true);

    const { findings } = await checkRelease(
      savedRelease(cartOf(item), { model }),
      cartOf(withRequired),
    );
    expect(findings).toMatchObject([{ type: 'held', stored: 0 }]);
  });
});

describe('a lower version that reads a keyed actor', () => {
  const versionOf = (version, context) => machineOf({ version, context });
  const migrating = { resume: { from: 'snapshot', migrate: (snapshot) => snapshot } };

  it.each([
    ['a `migrate`', { kicked: [] }, migrating],
    ['no such field', { banned: [] }, {}],
  ])('gets an error if the higher version has %s', async (_, context, options) => {
    const child = { ...options };
    await using app = releases('keyed', { child, logger: () => {} });
    await app.start(versionOf('2', context));
    await app.send(ACTOR, 'create');
    delete child.resume;
    await app.start(versionOf('1', { kicked: [] }));
    await expect(app.tree.read(ACTOR)).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_SNAPSHOT_NEWER',
    });
  });

  it('gets the snapshot if the higher version has only added a field', async () => {
    await using app = releases('keyed', { logger: () => {} });
    await app.start(versionOf('2', { kicked: ['eve'], topic: '' }));
    await app.send(ACTOR, 'create');
    await app.start(versionOf('1', { kicked: [] }));
    expect((await app.tree.read(ACTOR)).context.kicked).toEqual(['eve']);
  });
});

describe.each(['durable', 'keyed'])('a call of a %s actor that `migrate` ends', (kind) => {
  it.each([
    [{ status: 'done', output: 'P-17' }, 'done P-17'],
    [{ status: 'error', error: 'lost' }, 'error lost'],
  ])('takes its own transition for %j', async (result, entry) => {
    let runs = 0;
    const note = (name) =>
      assign({ log: ({ event }) => [`${name} ${event.output ?? event.error}`] });
    const invoke = {
      id: 'ship',
      src: 'ship',
      onDone: { actions: note('done') },
      onError: { actions: note('error') },
    };
    const logicOf = (version) =>
      machineOf({ version, invoke }, { ship: fromPromise(() => new Promise(() => runs++)) });
    const migrate = (snapshot) => (
      Object.assign(snapshot.children.ship.snapshot, result),
      snapshot
    );

    await using app = releases(kind, { child: { resume: { from: 'snapshot', migrate } } });
    await app.start(logicOf('1'));
    await app.send(ACTOR, 'create');
    await app.start(logicOf('2'));
    await app.tree.advance(1000);
    expect([await app.logAt(ACTOR), runs]).toEqual([[entry], 1]);
  });
});

describe('a call of a keyed actor that is repaired twice', () => {
  const FAILED = { status: 'error', error: 'lost' };
  const DONE = { status: 'done', output: 'P-17' };

  it.each([
    [FAILED, {}, 'lost'],
    [DONE, {}, 'P-17'],
    [FAILED, DONE, 'P-17'],
    [DONE, FAILED, 'lost'],
    [DONE, { output: 'P-18' }, 'P-18'],
  ])('ends once after %j and %j', async (first, second, entry) => {
    let runs = 0;
    const actions = assign({
      log: ({ context, event }) => [...context.log, event.output ?? event.error],
    });
    const invoke = { id: 'ship', src: 'ship', onDone: { actions }, onError: { actions } };
    const ship = fromPromise(() => new Promise(() => runs++));
    await using app = releases('keyed');
    await app.start(machineOf({ invoke }, { ship }));
    await app.send(ACTOR, 'create');

    const { cluster } = app.tree;
    await cluster.pause(ACTOR);
    for (const edit of [first, second]) {
      const actor = await cluster.get(ACTOR);
      Object.assign(actor.snapshot.children.ship.snapshot, edit);
      await cluster.repair(ACTOR, actor);
    }
    await cluster.resume(ACTOR);
    await app.tree.advance(1000);
    expect([await app.logAt(ACTOR), runs]).toEqual([[entry], 1]);
  });
});
