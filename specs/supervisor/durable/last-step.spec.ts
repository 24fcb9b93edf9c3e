import { describe, expect, it } from 'vitest';
import { assign, fromPromise, sendTo } from 'xstate';
import { ACTOR, GATE, log, machineOf, releases } from '../../support/durable/family.ts';

const FINISHING = {
  'an event': (last) => ({ on: { close: last } }),
  'a timer': (last) => ({
    initial: 'waiting',
    states: { waiting: { on: { close: 'due' } }, due: { after: { 10: last } } },
  }),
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
  function closing({ added = 'last', output = 7, sent = 7 }) {
    const actions = [
      assign({ log: ({ context }) => [...context.log, added] }),
      sendTo(({ system }) => system.get(GATE), { type: 'other', sent }),
    ];
    const states = {
      open: FINISHING[by]({ target: '#machine.closed', actions }),
      closed: { type: 'final' },
    };
    const on = { note: { actions: log() } };
    return machineOf({ initial: 'open', states, on, output: () => output }, { failing });
  }

  it.each([
    ['output', { output: Number.NaN }],
    ['context', { added: Number.NaN }],
    ['message', { sent: Number.NaN }],
  ])('stays unfinished if its %s cannot be stored', async (_, fault) => {
    await using app = releases(kind);
    await app.start(closing(fault));
    await app.send(ACTOR, 'note', 'close');
    await app.tree.advance(10);

    expect(JSON.stringify(app.tree.reports)).toContain('MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE');
    expect(await app.tree.read(ACTOR)).toMatchObject({
      status: 'active',
      context: { log: ['note'] },
    });
  });
});
