import { describe, expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { edgePaths, modelTests, testMachine } from '../../../../runtime/library/testing/index.ts';
import { testModels } from '../../../../runtime/library/testing/test-machine.ts';

const change = (by) => assign({ stock: ({ context }) => context.stock + by });
const machine = createMachine({
  id: 'shelf',
  context: { stock: 1 },
  initial: 'full',
  states: {
    full: { on: { sell: { target: 'empty', actions: change(-1) } } },
    empty: {
      on: {
        sell: { target: 'oversold', actions: change(-1) },
        fill: { target: 'full', actions: change(1) },
      },
    },
    oversold: { on: { close: 'closed' } },
    closed: {},
  },
});

async function failuresOf({ cases }) {
  const failures = {};
  for (const { name, run } of cases) await run().catch(({ message }) => (failures[name] = message));
  return failures;
}

describe.each([
  ['is false after a step', ({ context }) => context.stock >= 0, 1],
  ['throws after a step', ({ context }) => ['none', 'one'][context.stock].length > 0, 1],
  ['holds', ({ context }) => context.stock < 2, 0],
])('an asynchronous invariant that %s', (_, holds, count) => {
  const [plain, late] = [
    { always: { holds } },
    { always: { holds: async (state) => holds(state) } },
  ];

  it('fails the same cases as a synchronous one, with the same paths', async () => {
    const expected = await failuresOf(modelTests(machine, plain));
    expect(Object.keys(expected)).toHaveLength(count);
    expect(await failuresOf(modelTests(machine, late))).toEqual(expected);
  });

  it.each([true, false])('fails the same steps of the command, with guess: %s', async (guess) => {
    const expected = testModels(machine, { ...plain, guess }).tested.failures;
    const failures = await testModels(machine, { ...late, guess }).lateFailures();
    const withoutDiagram = ({ mermaid: _mermaid, ...rest }) => rest;
    expect(expected).toHaveLength(count);
    expect(failures.map(withoutDiagram)).toEqual(expected.map(withoutDiagram));
  });
});

describe('an asynchronous invariant that is false at the start', () => {
  const always = { holds: async () => false };

  it('is refused by the functions that cannot await it', () => {
    const refusal = /"holds" in `always` must not be asynchronous/;
    expect(() => testMachine(machine, { always })).toThrow(refusal);
    expect(() => edgePaths(machine, { samples: [], always })).toThrow(refusal);
  });

  it('fails the first case alone', async () => {
    expect(Object.keys(await failuresOf(modelTests(machine, { always })))).toEqual(['starts']);
  });

  it.each([true, false])('fails the command, with guess: %s', async (guess) => {
    await expect(testModels(machine, { always, guess }).lateFailures()).rejects.toMatchObject({
      code: 'MESH_ERR_CHART_MODEL',
      message: expect.stringContaining('"holds" is false'),
    });
  });
});
