import { describe, expect, it } from 'vitest';
import { assign, sendTo, spawnChild } from 'xstate';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { ACTOR, log, machineOf, releases, wrapped } from '../../../support/durable/family.ts';

const given = { job: 'cat', size: 1080, profile: { codec: 'av1' }, parts: [1, 2] };
const options = {
  id: 'kid',
  input: ({ event: { job, size, profile, parts } }) => ({ job, size, profile, parts }),
};

function withWarnings(kind) {
  const warnings = [];
  // The machines ignore the events that create and wake them.
  const logger = ({ level, message }) =>
    level === 'warn' && !message.includes('ignored the stored event') && warnings.push(message);
  return Object.assign(releases(kind, { logger }), { warnings });
}

it('initializes a new field of a machine that reads its key', async () => {
  await using app = releases('keyed');
  await app.start(machineOf({}));
  await app.send(ACTOR, 'create');

  await app.start(machineOf({ context: ({ self }) => ({ log: [], key: self.id, retries: 0 }) }));
  expect((await app.tree.read(ACTOR)).context).toEqual({ log: [], key: '1', retries: 0 });
});

describe.each([
  ['a spawned', { entry: spawnChild('kid', options) }],
  ['an invoked', { invoke: { src: 'kid', ...options } }],
])('a new context field of %s machine', (_, busy) => {
  const parentOf = (context, entry) =>
    machineOf(
      { initial: 'idle', states: { idle: { on: { go: 'busy' } }, busy } },
      { kid: machineOf({ context, entry }, { meter: machineOf({}) }) },
    );

  async function contextAfter(
    context,
    old = ({ input }) => ({ codec: input.profile.codec }),
    entry = [],
  ) {
    await using app = releases('keyed');
    await app.start(parentOf(old, entry));
    app.tree.send(ACTOR, { type: 'go', ...given });
    await app.tree.advance(0);

    await app.start(parentOf(context));
    return (await app.tree.read(`${ACTOR}//kid`)).context;
  }

  it('gets its value if only other fields need the input', async () => {
    const context = await contextAfter(({ input }) => ({
      codec: input.profile.codec,
      warnings: [],
      id: crypto.randomUUID(),
      priority: input.priority ?? 5,
      note: input.note,
    }));
    expect(context).toEqual({ codec: 'av1', warnings: [], id: expect.any(String), priority: 5 });
  });

  it.each([
    ({ input }) => (input.size ? { limit: input.size } : { isUnlimited: true }),
    ({ input }) => (input.job === 'cat' ? { job: 'cat', lives: 9 } : { area: input.size ** 2 }),
    ({ input }) => ({ ...(input.profile ?? { isLossless: true }) }),
    ({ input }) => ({ [input.job]: 0 }),
  ])('comes without the fields that another input would give: %#', async (old) => {
    const context = await contextAfter((args) => ({ ...old(args), added: 1 }), old);
    expect(context).toEqual({ ...old({ input: given }), added: 1 });
  });

  it.each([
    ({ input, spawn }) => (input.size ? {} : { meter: spawn('meter') }),
    ({ input, spawn }) => ({ meter: input.size ? undefined : spawn('meter') }),
    ({ input }) => (input.size ? {} : { codec: input.profile.codec }),
  ])('does not need a child or value that only another input would give: %#', async (old) => {
    expect(await contextAfter((args) => ({ ...old(args), added: 1 }), old)).toEqual({ added: 1 });
  });

  it('is told apart from the fields that the machine has cleared', async () => {
    const old = ({ input, spawn }) => ({ file: `${input.job}.mp4`, meter: spawn('meter') });
    const clear = assign({ file: undefined, meter: undefined });
    const context = await contextAfter((args) => ({ ...old(args), added: 1 }), old, clear);
    expect(context).toEqual({ added: 1 });
  });

  it.each([
    ({ input }) => ({ file: `${input.job}.${input.format ?? 'mp4'}`, size: input.size ?? 720 }),
    ({ input }) => ({ isHd: input.size > 720, parts: new Set(input.parts.map(String)) }),
    ({ input }) => {
      if (typeof input.size !== 'number') throw new TypeError('size');
      return { retries: 0 };
    },
  ])('is computed from the original input: %#', async (context) => {
    expect(await contextAfter(context, {})).toEqual(context({ input: given }));
  });
});

describe("a child machine's input", () => {
  const parentOf = (input, context, count = 1) =>
    machineOf(
      {
        entry: Array.from({ length: count }, (_, id) => spawnChild('kid', { id: `${id}`, input })),
        on: { hello: { actions: log() } },
      },
      { kid: machineOf({ context, on: { greet: { actions: greet } } }) },
    );
  const greet = sendTo(({ context }) => context.parent, { type: 'hello' });
  const recordIn = (app) => app.journal.load(ACTOR).record;
  const contextIn = async (app) => (await app.tree.read(`${ACTOR}//0`)).context;

  it('keeps its dates and refs through restarts', async () => {
    const original = ({ self }) => ({ at: new Date(5), parent: self });
    await using app = releases('durable');
    await app.start(parentOf(original, {}));
    await app.start(parentOf(original, {}));
    await app.send(ACTOR, 'write');

    await app.start(parentOf(original, ({ input }) => input));
    await app.send(`${ACTOR}//0`, 'greet');
    expect((await contextIn(app)).at).toEqual(new Date(5));
    expect(await app.logAt(ACTOR)).toEqual(['hello']);
  });

  it('is stored without secrets, large values and live objects', async () => {
    const text = 'x'.repeat(1_000_000);
    const cycle = [];
    cycle.push(cycle, cycle);
    const secrets = { auth: { apiKey: 'hunter2' }, url: 'postgres://me:hunter2@db' };
    const original = { text, cycle, ...secrets, log() {}, socket: new EventTarget(), job: 'cat' };
    await using app = withWarnings('durable');
    await app.start(parentOf(original, ({ input }) => ({ text: input.text })));
    expect(recordIn(app).length).toBeLessThan(1_001_000);
    expect(recordIn(app).includes('hunter2')).toBe(false);

    await app.start(parentOf(original, ({ input }) => ({ label: input.job + input.text.length })));
    expect((await contextIn(app)).label).toBe('cat1000000');
    expect(app.warnings).toEqual([expect.stringContaining('label')]);
  });

  it('adds a bounded amount to a record with many children', async () => {
    await using app = releases('durable');
    await app.start(parentOf({ text: 'x'.repeat(900) }, {}, 150));
    expect(recordIn(app).length).toBeLessThan(100_000);
  });

  it('gains the fields that a release adds to an invocation', async () => {
    const invoking = (input, context) =>
      machineOf({ invoke: { id: '0', src: 'kid', input } }, { kid: machineOf({ context }) });
    await using app = withWarnings('durable');
    await app.start(invoking({ price: { cents: 5 } }, {}));

    await app.start(invoking({ price: { cents: 9, currency: 'EUR' } }, ({ input }) => input.price));
    expect(await contextIn(app)).toEqual({ cents: 5, currency: 'EUR' });
    expect(app.warnings).toEqual([]);
  });

  it.each([
    [({ input }) => ({ retries: 0, area: input.size ** 2 }), { retries: 0 }, ['area']],
    [({ input }) => ({ retries: 0, size: input.size }), { retries: 0 }, ['size']],
    [({ input }) => ({ codec: input.profile.codec }), {}, []],
  ])('may be missing from a record, which still resumes: %#', async (context, added, guessed) => {
    await using app = withWarnings('durable');
    await app.start(parentOf(given, {}));
    await app.stop();
    const record = JSON.parse(recordIn(app));
    delete record.snapshot.children[0].snapshot.origin;
    app.journal.commit([{ path: ACTOR, record: JSON.stringify(record), ids: [] }]);

    await app.start(parentOf(given, context));
    expect(await contextIn(app)).toEqual(added);
    expect(app.warnings).toEqual(guessed.map((name) => expect.stringContaining(`(${name})`)));
  });
});

describe.each([0, 1])('a machine with %i parents', (depth) => {
  async function contextAfter(old, current, warnings = []) {
    const logicOf = (context) =>
      wrapped(machineOf({ context }, { meter: machineOf({}) }), Array(depth).fill('spawn'));
    await using app = withWarnings('keyed');
    await app.start(logicOf(old));
    await app.send(ACTOR, 'create');

    await app.start(logicOf(current));
    await app.send(ACTOR, 'wake');
    expect(app.warnings).toEqual(warnings);
    return (await app.tree.read(ACTOR + '//kid'.repeat(depth))).context;
  }

  it('gets a new field that is computed from the default of an optional input', async () => {
    const context = await contextAfter({}, ({ input }) => ({ ms: (input?.seconds ?? 3) * 1_000 }));
    expect(context).toEqual({ ms: 3_000 });
  });

  it('gets a new field that only a constant shows', async () => {
    const contextWith = (defaults) => () => ({ ...defaults });
    const context = await contextAfter(
      contextWith({ amps: 16 }),
      contextWith({ amps: 8, faults: 0 }),
    );
    expect(context).toEqual({ amps: 16, faults: 0 });
  });

  it('does not take a generated name for a new field', async () => {
    const old = ({ spawn }) => ({ [crypto.randomUUID()]: spawn('meter') });
    const context = await contextAfter(old, (args) => ({ ...old(args), added: 1 }));
    expect(Object.keys(context)).toHaveLength(2);
  });

  it('is unchanged by a restart on another day', async () => {
    const contextOn = (day) => () => Object.fromEntries([[day, 0]]);
    const context = await contextAfter(contextOn('2026-05-01'), contextOn('2026-05-02'));
    expect(context).toEqual({ '2026-05-01': 0 });
  });

  it('resumes without the child that a new field would spawn, and warns', async () => {
    const current = ({ spawn }) => ({
      list: [spawn('meter')],
      pool: { first: spawn('meter'), size: 1 },
    });
    const warnings = [expect.stringContaining('list, pool')];
    expect(await contextAfter({}, current, warnings)).toEqual({ pool: { size: 1 } });
  });
});

it('calls a context function only with the real input at a start', async () => {
  const inputs = [];
  const contextFor = (input) => (inputs.push(input), {});
  const logic = machineOf({ context: ({ input }) => contextFor(input) });
  const child = { id: 'a', logic, input: { currency: 'EUR' }, resume: 'snapshot' };
  await using _ = await startTestTree({ id: 'app', children: [child] });
  expect(inputs).toEqual([{ currency: 'EUR' }]);
});
