import { createActor, createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { checkRelease, savedRelease } from '../../../../../runtime/library/testing/index.ts';

const game = (context) =>
  createMachine({ id: 'game', context, initial: 'open', states: { open: {} } });
const old = savedRelease(game({ score: 0 }));
const heldAt = (field: string) => [{ type: 'held', what: expect.stringContaining(field) }];

describe('assertStorable', () => {
  it('refuses a new field that is not plain data', async () => {
    const { findings } = await checkRelease(old, game({ score: 0, dice: { roll: Math.random } }));
    expect(findings).toMatchObject(heldAt('dice.roll'));
  });

  it('refuses such a value from migrate', async () => {
    const migrate = (saved) => ({ ...saved, context: { score: new URLSearchParams() } });
    const { findings } = await checkRelease(old, game({ score: 0 }), { migrate });
    expect(findings).toMatchObject(heldAt('score'));
  });

  it('accepts refs, and values that only lack their input', async () => {
    const next = game(({ self, input }) => ({
      score: 0,
      refs: new Set([self, input.lobby]),
      limit: input.limit * 2,
      names: [input.name],
    }));
    const input = { lobby: createActor(game({})) };
    expect((await checkRelease(old, next, { input })).findings).toEqual([]);
  });
});
