import { describe, expect, it } from 'vitest';
import { compare, XSTATE_PROVED } from '../../../supervisor/plans/self-test.ts';
import { XSTATE_VERSION } from '../../../supervisor/xstate/five.ts';
import { runScript } from '../../support/script.ts';

/** Counts in a tree, with an XState whose version and source were changed while it was loaded. */
const countWith = (from: string, to: string) =>
  runScript(`
    import { registerHooks } from 'node:module';
    registerHooks({ load(url, context, next) {
      const loaded = next(url, context);
      if (!url.includes('/node_modules/xstate/') || !loaded.source) return loaded;
      const newer = String(loaded.source).replace('"version": "5.', '"version": "5.9');
      return { ...loaded, source: newer.replaceAll(${JSON.stringify(from)}, ${JSON.stringify(to)}) };
    } });
    const { startTree } = await import('mycelium-mesh');
    const { assign, createMachine } = await import('xstate');
    const logic = createMachine({ context: { n: 0 }, on: { add: { actions: assign({ n: 1 }) } } });
    const tree = await startTree({ id: 'app', type: 'supervisor', children: [{ id: 'a', logic }] });
    const ref = tree.actor('app/a');
    for (let sent = 0; sent < 40; sent++) ref.send({ type: 'add' });
    await new Promise(setImmediate);
    console.log(ref.getSnapshot().context.n, ref.logic === logic ? 'plain' : 'planned');
  `);

it('the self-test for plans passes with the pinned XState version', () => {
  expect(XSTATE_VERSION).toBe(XSTATE_PROVED);
  expect(compare()).toBeUndefined();
});

describe('a different XState build', { tags: ['slow'] }, () => {
  it('uses plans if only its version differs', async () => {
    expect(await countWith('', '')).toMatchObject({
      stdout: '1 planned\n',
      stderr: '',
    });
  });

  it.each([
    ['state.timeout', 'this.order = -1;', 'this.order = -1; this.timeout = 0;'],
    ['a sample machine differently', 'const assignArgs = {', 'const assignArgs = { meta: 0,'],
  ])('runs without plans and gives the reason: %s', async (why, from, to) => {
    const { stdout, stderr } = await countWith(from, to);
    expect(stdout).toBe('1 plain\n');
    expect(stderr).toMatch(new RegExp(`Precomputed steps are off, because XState 5.*${why}`));
  });

  it('is refused if it lacks internals that the adapter calls', async () => {
    const { stderr } = await countWith('_bookId', '_nextId');
    expect(stderr).toMatch(/it has no _bookId.*MESH_ERR_SUPERVISOR_XSTATE_UNSUPPORTED/s);
  });
});
