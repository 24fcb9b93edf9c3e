/** What is written down of a tree, and that it can be looked at later. */
import { assign, setup } from 'xstate';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { codeOf } from '../../../../../machines/kernel/coded-error.ts';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { readRecording } from '../../../../../runtime/library/inspector/recording/read-recording.ts';
import { Replay } from '../../../../../runtime/library/inspector/recording/replay.ts';
import { recordingOf } from '../../../../support/inspector/inspector-world.ts';

const doorMachine = setup({
  types: {} as { context: { opened: number; password: string } },
  guards: { isOiled: ({ context }) => context.opened > 1 },
  actions: { count: assign({ opened: ({ context }) => context.opened + 1 }) },
}).createMachine({
  id: 'door',
  context: { opened: 0, password: 'under the mat' },
  initial: 'closed',
  states: {
    closed: {
      on: {
        open: { target: 'open', actions: 'count' },
        lock: { guard: 'isOiled', target: 'open' },
      },
    },
    open: { on: { close: 'closed' } },
  },
});

/** The recording of a tree whose door gets these events. */
async function doorOpens(types = ['open', 'close', 'lock', 'open'], options = {}) {
  const children = ['door', 'gate'].map((id) => ({ id, logic: doorMachine }));
  await using tree = await startTestTree({ id: 'house', type: 'supervisor', children });
  return await recordingOf(tree, types, options);
}

describe('recordTree', () => {
  it('writes the initial state, the events and the end reason, without secrets', async () => {
    const text = await doorOpens();
    expect(text).not.toContain('under the mat');
    const lines = text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Record<string, unknown>);
    expect(lines[0]).toMatchObject({ format: 'mesh-recording', version: 1, title: 'house' });
    const kinds = lines.map(({ type }) => type);
    expect(kinds.slice(0, 6)).toEqual([undefined, 'chart', 'actor', 'actor', 'actor', 'rows']);
    expect(kinds.filter((kind) => kind === 'log')).toHaveLength(4);
    expect(kinds.slice(-2)).toEqual(['rows', 'end']);
    const steps = lines.filter(({ type }) => type === 'step');
    expect(
      steps.map(({ event, taken, refusedBy, context }) => [event, taken, refusedBy, context]),
    ).toEqual([
      ['open', ['closed|open|0'], undefined, { opened: 1, password: '(secret)' }],
      ['close', ['open|close|0'], undefined, undefined],
      ['lock', [], 'isOiled', undefined],
      ['open', ['closed|open|0'], undefined, { opened: 2, password: '(secret)' }],
    ]);
    expect(lines.at(-1)).toMatchObject({ type: 'end', why: 'asked' });
  });

  it('ends cleanly at bytesMax', async () => {
    const text = await doorOpens(Array(50).fill('open'), { bytesMax: 4_000 });
    expect(text.length).toBeLessThan(4_400);
    expect((await readRecording(text)).info.end).toBe('full');
  });
});

describe('readRecording', () => {
  it('reads a truncated recording up to its last complete line', async () => {
    const text = await doorOpens();
    const torn = text.slice(0, text.lastIndexOf('"rows"') + 3);
    const { info } = await readRecording(torn);
    expect(info).toMatchObject({ end: 'torn', firstSeq: 1, lastSeq: 4 });
  });

  it('accepts unknown fields', async () => {
    const text = (await doorOpens()).replace('"version":1', '"version":1,"colour":"red"');
    expect((await readRecording(text)).info.end).toBe('asked');
  });

  it.each([
    ['an empty file', () => ''],
    ['plain text', () => 'no recording\n'],
    ['a log', () => '{"seq":1}\n{"seq":2}\n'],
    [
      'a recording that is damaged in the middle',
      (text: string) => text.replace('"type":"chart"', '"type":"chair"'),
    ],
    [
      'a recording with a path that is too long',
      (text: string) => text.replaceAll('house/door', 'x'.repeat(2_000)),
    ],
  ])('refuses %s', async (_, change) => {
    const text = change(await doorOpens());
    await expect(readRecording(text)).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_RECORDING' });
  });

  it('rejects excessively nested JSON', async () => {
    const text = await doorOpens();
    const deep = `${'{"a":'.repeat(50_000)}1${'}'.repeat(50_000)}`;
    const actor = `{"type":"actor","path":"x","incarnation":1,"active":[],"tags":[],"context":${deep}}`;
    const changed = text.replace('{"type":"actor"', `${actor}\n{"type":"actor"`);
    await expect(readRecording(changed)).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_RECORDING',
    });
  });

  it('rejects a line that exceeds the memory limit', async () => {
    const text = await doorOpens();
    const context = `[${'{},'.repeat(2_000_000)}0]`;
    const actor = `{"type":"actor","path":"x","incarnation":1,"active":[],"tags":[],"context":${context}}`;
    await expect(readRecording(`${text}${actor}\n${actor}\n`)).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_RECORDING',
      message: expect.stringMatching(/line \d+.* 6\d{6} /) as string,
    });
  });

  it('replaces an oversized context with a placeholder', async () => {
    const text = (await doorOpens()).replaceAll('{"opened":0,', `{"a":[${'{},'.repeat(20_000)}0],`);
    const replay = new Replay(await readRecording(text));
    expect(replay.detailsAt(replay.moment(), 'house/gate')?.context).toBe('(too long)');
  });

  it('either reads a corrupted recording or rejects it with an error code', async () => {
    const text = await doorOpens();
    const change = fc.tuple(fc.nat(text.length - 1), fc.string({ maxLength: 3 }), fc.nat(3));
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 3 }), async (changes) => {
        let changed = text;
        for (const [at, put, cut] of changes)
          changed = changed.slice(0, at) + put + changed.slice(at + cut);
        try {
          expect((await readRecording(changed)).info.title).toBeTypeOf('string');
        } catch (error) {
          expect(codeOf(error)).toMatch(/^MESH_ERR_INSPECT_RECORDING(_NEWER)?$/);
        }
      }),
    );
  });

  it('rejects a newer format version with MESH_ERR_INSPECT_RECORDING_NEWER', async () => {
    const text = (await doorOpens()).replace('"version":1', '"version":2');
    await expect(readRecording(text)).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_RECORDING_NEWER',
    });
  });
});

describe('Replay', () => {
  it('shows the rows, details and earlier steps of each moment', async () => {
    const replay = new Replay(await readRecording(await doorOpens()));
    const moment = replay.moment();
    const seen = (): unknown[] => {
      const details = replay.detailsAt(moment, 'house/door');
      const row = moment.row('house/door');
      return [moment.seq, row?.state, row?.events, details?.active, details?.context];
    };
    const secret = { password: '(secret)' };
    expect(seen()).toEqual([4, 'open', 4, ['open'], { opened: 2, ...secret }]);
    expect(moment.goTo(2)).toMatchObject({ actors: [{ path: 'house/door' }], gone: [] });
    expect(seen()).toEqual([2, 'closed', 2, ['closed'], { opened: 1, ...secret }]);
    expect(moment.goTo(3).actors.map(({ path }) => path)).toEqual(['house/door']);
    expect(seen()).toEqual([3, 'closed', 3, ['closed'], { opened: 1, ...secret }]);
    moment.goTo(0);
    expect(seen()).toEqual([1, 'open', 1, ['open'], { opened: 1, ...secret }]);
    moment.goTo(null);
    expect(replay.detailsAt(moment, 'house/door')?.steps).toHaveLength(4);
    expect(replay.detailsAt(moment, 'house/gate')).toMatchObject({ active: ['closed'], steps: [] });
    expect(replay.detailsAt(moment, 'house/nobody')).toBeUndefined();
  });

  it('replies to inspector requests like a live tree', async () => {
    const replay = new Replay(await readRecording(await doorOpens()));
    expect(await replay.reply({ what: 'machines' })).toEqual([
      { key: 'door', name: 'door', actors: 2, standing: { open: 1, closed: 1 } },
    ]);
    expect(await replay.reply({ what: 'machine', key: 'door' })).toMatchObject({
      chart: { name: 'door' },
    });
    expect(await replay.reply({ what: 'machine', key: 'window' })).toBeUndefined();
    expect(await replay.reply({ what: 'view', view: 'mesh' })).toMatchObject({ available: false });
    expect(await replay.reply({ what: 'rollback', app: 'a', generation: null })).toBeUndefined();
  });
});
