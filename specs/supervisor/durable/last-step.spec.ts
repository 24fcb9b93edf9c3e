import { describe, expect, it } from 'vitest';
import { assign, fromPromise } from 'xstate';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';

const FINISHING = {
  'an event': (last) => ({ on: { close: last } }),
  'an error of a child': (last) => ({
    initial: 'waiting',
    states: {
      waiting: { on: { close: 'calling' } },
      calling: { invoke: { src: 'failing', onError: last } },
    },
  }),
};
const failing = fromPromise(() => Promise.reject(new Error('declined')));

describe.each(
  ['durable', 'keyed'].flatMap((kind) => Object.keys(FINISHING).map((by) => [kind, by])),
)('a %s actor that %s finishes', (kind, by) => {
  it.each([
    ['output', { added: 'last', output: Number.NaN }, { log: ['note', 'last'], output: undefined }],
    ['context', { added: Number.NaN, output: 7 }, { log: ['note'], output: 7 }],
    [
      'context and output',
      { added: Number.NaN, output: Number.NaN },
      { log: ['note'], output: undefined },
    ],
  ])('keeps the rest if its %s cannot be stored', async (_, { added, output }, kept) => {
    const actions = assign({ log: ({ context }) => [...context.log, added] });
    const states = {
      open: FINISHING[by]({ target: '#machine.closed', actions }),
      closed: { type: 'final' },
    };
    const on = { note: { actions: log() } };
    const logic = machineOf({ initial: 'open', states, on, output: () => output }, { failing });
    const warnings: string[] = [];
    await using app = releases(kind, {
      logger: ({ level, message }) => void (level === 'warn' && warnings.push(message)),
    });
    await app.start(logic);
    await app.send(ACTOR, 'note', 'close');

    await app.start(logic);
    const last = await app.tree.read(ACTOR);
    expect(last).toMatchObject({ status: 'done', value: 'closed' });
    expect({ log: last.context.log, output: last.output }).toEqual(kept);
    expect(warnings).toEqual([expect.stringMatching(/result is not stored in full.*NaN/)]);
  });
});
