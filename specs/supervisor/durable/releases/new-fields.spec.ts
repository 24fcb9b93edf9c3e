import { describe, expect, it } from 'vitest';
import { assign, spawnChild } from 'xstate';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { ACTOR, machineOf, releases, wrapped } from '../../../support/durable/family.ts';

const given = { job: 'cat', size: 1080, profile: { codec: 'av1' }, parts: [1, 2] };
const options = {
  id: 'kid',
  input: ({ event: { job, size, profile, parts } }) => ({ job, size, profile, parts }),
};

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
    ({ input }) => ({ added: `${input.job}.mp4` }),
    ({ input }) => ({ added: input.size > 720 }),
    ({ input }) => ({ added: `${input.job}.${input.format ?? 'mp4'}` }),
    ({ input }) => ({ added: input.profile.codec }),
    ({ input }) => ({ added: new Set(input.parts.map(String)) }),
  ])('is not made up from a missing input: %#', async (context) => {
    await expect(contextAfter(context)).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED',
      message: expect.stringContaining('added'),
    });
  });
});

describe.each([0, 1])('a machine with %i parents', (depth) => {
  async function contextAfter(old, current) {
    const logicOf = (context) =>
      wrapped(machineOf({ context }, { meter: machineOf({}) }), Array(depth).fill('spawn'));
    await using app = releases('keyed');
    await app.start(logicOf(old));
    await app.send(ACTOR, 'create');

    await app.start(logicOf(current));
    return (await app.tree.read(ACTOR + '//kid'.repeat(depth))).context;
  }

  it('gets a new field that is computed from the default of an optional input', async () => {
    const context = await contextAfter({}, ({ input }) => ({ ms: (input?.seconds ?? 3) * 1_000 }));
    expect(context).toEqual({ ms: 3_000 });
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

  it('does not resume without the child that a new field would spawn', async () => {
    const resumed = contextAfter({}, ({ spawn }) => ({ added: [spawn('meter')] }));
    await expect(resumed).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED',
      message: expect.stringContaining('added'),
    });
  });
});

it("warns that a child machine's version does not run `migrate`", async () => {
  const messages = [];
  const logic = wrapped(machineOf({ id: 'meter', version: '2' }), ['invoke']);
  const resume = { from: 'snapshot', version: '1', migrate: (snapshot) => snapshot };
  await using _ = await startTestTree(
    { id: 'app', children: [{ id: 'a', logic, resume }] },
    { logger: ({ level, message }) => level === 'warn' && messages.push(message) },
  );
  expect(messages).toEqual([expect.stringContaining('meter')]);
});

it('calls a context function only with the real input at a start', async () => {
  const inputs = [];
  const contextFor = (input) => (inputs.push(input), {});
  const logic = machineOf({ context: ({ input }) => contextFor(input) });
  const child = { id: 'a', logic, input: { currency: 'EUR' }, resume: 'snapshot' };
  await using _ = await startTestTree({ id: 'app', children: [child] });
  expect(inputs).toEqual([{ currency: 'EUR' }]);
});
