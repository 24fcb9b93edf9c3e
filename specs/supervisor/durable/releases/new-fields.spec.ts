import { describe, expect, it } from 'vitest';
import { spawnChild } from 'xstate';
import { ACTOR, machineOf, releases } from '../../../support/durable/family.ts';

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
  const parentOf = (context) =>
    machineOf(
      { initial: 'idle', states: { idle: { on: { go: 'busy' } }, busy } },
      { kid: machineOf({ context }) },
    );

  async function contextAfter(context) {
    await using app = releases('keyed');
    await app.start(parentOf(({ input }) => ({ codec: input.profile.codec })));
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
    ({ input }) => ({ added: `${input.job}.mp4` }),
    ({ input }) => ({ added: input.size > 720 }),
    ({ input }) => ({ added: input.profile.codec }),
    ({ input }) => ({ added: new Set(input.parts.map(String)) }),
  ])('is not made up from a missing input: %#', async (context) => {
    await expect(contextAfter(context)).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED',
      message: expect.stringContaining('added'),
    });
  });
});
