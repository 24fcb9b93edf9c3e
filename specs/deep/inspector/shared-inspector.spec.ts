/** Several trees of one process on one page. */
import { describe, expect, it, vi } from 'vitest';
import { modelTests } from '../../../runtime/charts/testing/index.ts';
import { startInspector, startTree } from '../../../runtime/index.ts';
import { doorMachine, is, plainPage, viewer } from '../../support/inspector/inspector-world.ts';
import { bearer, redeem, sessionOf } from '../../support/inspector/session.ts';
import { scratch } from '../../support/scratch.ts';

const spec = {
  id: 'house',
  type: 'supervisor',
  children: [{ id: 'door', logic: doorMachine }],
} as const;

const start = async (stack: AsyncDisposableStack, options = {}) =>
  stack.adopt(await startTree(spec, options), (tree) => tree.stop());

async function getter(url: string) {
  const headers = bearer(await sessionOf(url));
  return async (path: string) => (await fetch(new URL(path, url), { headers })).json();
}

describe('the inspected trees of a process', () => {
  it('share one inspector, each with its own link and allowSend, until the last one stops', async () => {
    await using ui = await plainPage();
    const pageDir = ui.folder;
    await using stack = new AsyncDisposableStack();
    const one = await start(stack, { inspect: { pageDir } });
    const two = await start(stack, { inspect: { pageDir, allowSend: true }, logger() {} });
    const get = await getter(one.inspector.url);
    using page = await viewer(one.inspector.port, await sessionOf(two.inspector.url));
    page.send({ type: 'resume', cursor: 0 });
    expect(await page.first(is('all'))).toMatchObject({ canSend: true, sendsTo: ['house~2'] });
    for (const path of ['house/door', 'house~2/door'])
      page.send({ type: 'send', path, event: { type: 'open' } });
    await page.first(is('delta', ({ actors }) => actors.some(({ state }) => state === 'open')));
    expect(await get('/api/tree')).toMatchObject([
      { path: 'house' },
      { path: 'house/door', state: 'closed' },
      { path: 'house~2', parent: null },
      { path: 'house~2/door', state: 'open' },
    ]);
    expect(await get('/api/machines')).toMatchObject([{ key: 'door', actors: 2 }]);

    const unused = one.inspector.invite();
    await one.stop();
    await page.first(is('delta', ({ ended }) => ended?.[0]?.endedFrom === 'house/door'));
    expect((await get('/api/tree')).map(({ path }) => path)).toEqual(['house~2', 'house~2/door']);
    expect((await redeem(unused)).status).toBe(401);
    await two.stop();
    await page.closed;
  });

  it('show the coverage in MESH_HOME, also if they were given as a list', async () => {
    using home = scratch();
    await using stack = new AsyncDisposableStack();
    vi.stubEnv('MESH_HOME', home.file(''));
    stack.defer(() => void vi.unstubAllEnvs());
    const coverage = { file: home.file('coverage/door.json') };
    const sut = () => ({ apply() {}, check() {} });
    for (const { run } of modelTests(doorMachine, { events: [{ type: 'open' }], coverage, sut })
      .cases)
      await run();
    const trees = [await start(stack), await start(stack)];
    const inspector = await startInspector(trees, { pageDir: stack.use(await plainPage()).folder });
    stack.defer(() => inspector.close());
    const get = await getter(inspector.invite());
    expect(await get('/api/tree')).toHaveLength(4);
    expect(await get('/api/machines/door/coverage')).toMatchObject({ covered: 1, total: 2 });
  });
});
