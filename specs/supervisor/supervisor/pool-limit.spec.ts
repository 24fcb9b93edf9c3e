/** The restart limit of a `simple_one_for_one` supervisor. */
import { describe, expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';

const logic = createMachine({
  id: 'socket',
  context: { frames: 0 },
  on: { frame: { actions: assign({ frames: ({ context }) => context.frames + 1 }) } },
});

async function poolOf(flags = {}, template = { logic }) {
  const children = [{ id: 'socket', ...template }];
  const pool = {
    id: 'pool',
    type: 'supervisor',
    strategy: 'simple_one_for_one',
    children,
    ...flags,
  };
  const lines = [];
  const logger = ({ message }) => lines.push(message);
  const tree = await startTestTree({ id: 'app', children: [pool] }, { logger });
  for (const id of ['a', 'b', 'c']) await tree.startChild('app/pool', { id });

  const running = () =>
    tree.whichChildren('app/pool').flatMap(({ id, status }) => (status === 'running' ? id : []));
  return Object.assign(tree, { lines, running });
}

describe('a pool without `intensity`', () => {
  it('restarts each child within its own limit', async () => {
    await using tree = await poolOf();
    for (const id of ['a', 'b', 'c']) await tree.crash(`app/pool/${id}`);
    await tree.advance(5001);
    await tree.crash('app/pool/a');
    expect(tree.running()).toEqual(['a', 'b', 'c']);
  });

  it('removes only the child that exceeds the limit, says so, and frees its id', async () => {
    await using tree = await poolOf();
    await tree.crash('app/pool/a');
    await tree.crash('app/pool/a');

    expect(tree.running()).toEqual(['b', 'c']);
    expect(tree.reports.at(-1)).toMatchObject({ type: 'restart_limit', path: 'app/pool/a' });
    expect(tree.lines.at(-1)).toContain('`intensity`');
    expect(await tree.startChild('app/pool', { id: 'a' })).toMatchObject({ ok: true });
  });

  it('removes a child that fails to start again', async () => {
    const input = ({ incarnation }) => incarnation === 1 || JSON.parse('{');
    await using tree = await poolOf({}, { logic, input });
    await tree.crash('app/pool/a');
    expect(tree.running()).toEqual(['b', 'c']);
  });

  it('applies its `periodMs` to each child', async () => {
    await using tree = await poolOf({ periodMs: 60_000 });
    await tree.crash('app/pool/a');
    await tree.advance(59_000);
    await tree.crash('app/pool/a');
    expect(tree.running()).toEqual(['b', 'c']);
  });

  it.each([
    ['is not remembered', { logic, resume: { from: 'snapshot', remember: false } }, ''],
    [
      'is below a supervisor',
      {
        type: 'supervisor',
        intensity: 0,
        strategy: 'one_for_all',
        children: [{ id: 'in', logic, resume: 'snapshot' }],
      },
      '/in',
    ],
  ])('keeps the state of a durable actor that %s', async (_, template, below) => {
    await using tree = await poolOf({}, template);
    const path = `app/pool/a${below}`;
    await tree.sendDurably(path, { type: 'frame' });
    await tree.crash(path);
    await tree.crash(path);
    expect(tree.running()).toEqual(['b', 'c']);

    await tree.restartChild('app/pool', 'a');
    expect(tree.snapshotOf(path).context).toEqual({ frames: 1 });
  });
});

describe('a pool with `intensity`', () => {
  it('gives up if its children together exceed the limit', async () => {
    await using tree = await poolOf({ intensity: 1 });
    await tree.crash('app/pool/a');
    await tree.crash('app/pool/b');
    expect(tree.running()).toEqual([]);
  });
});
