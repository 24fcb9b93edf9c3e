import { describe, expect, it, vi } from 'vitest';
import { assign, fromPromise, setup, spawnChild } from 'xstate';
import { z } from 'zod';
import { modelTests } from '../../../../runtime/library/testing/index.ts';
import { machineOf } from '../../../support/durable/family.ts';

async function modelWarningsOf(machine, options = { durable: true }) {
  using emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  for (const { run } of modelTests(machine, options).cases) await run();
  return emitWarning.mock.calls.map(([message]) => message);
}

it('warns of a stored secret in modelTests', async () => {
  const actions = spawnChild('promise', { input: { password: 'x' } });
  const promise = fromPromise(() => new Promise(() => {}));
  const machine = machineOf({ on: { go: { actions } } }, { promise });
  expect(await modelWarningsOf(machine)).toContainEqual(expect.stringMatching(/field "password"/));
});

describe('a context schema in modelTests', () => {
  const counter = (step) =>
    setup({ schemas: { context: z.object({ count: z.number().min(0) }) } }).createMachine({
      id: 'counter',
      context: { count: 0 },
      initial: 'open',
      states: {
        open: { on: { change: { target: 'closed', actions: assign({ count: step }) } } },
        closed: {},
      },
    });

  it('fails a case if an action of the machine breaks it', async () => {
    await expect(modelWarningsOf(counter(-1), {})).rejects.toThrow(
      /In counter, the context field count[^]*1\. change → closed ✗/,
    );
  });

  it.each([
    ['all actions keep it', 1],
    ['only guessed data breaks it', ({ event }) => -Math.abs(event.count) - 1],
  ])('fails none if %s', async (_, step) => {
    expect(await modelWarningsOf(counter(step), {})).toEqual([]);
  });
});
