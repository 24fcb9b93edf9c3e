/** Several trees of one process on one page. */
import { describe, expect, it, vi } from 'vitest';
import { modelTests } from '../../../runtime/library/testing/index.ts';
import { startInspector, startMesh, startTree } from '../../../runtime/index.ts';
import { FOLLOW_KEY_HEADER } from '../../../runtime/library/inspector/ui/session-protocols.ts';
import { doorMachine, is, plainPage, viewer } from '../../support/inspector/inspector-world.ts';
import { bearer, redeem, sessionOf } from '../../support/inspector/session.ts';
import { scratch } from '../../support/scratch.ts';
import { eventually } from '../../support/until.ts';

const spec = {
  id: 'house',
  type: 'supervisor',
  children: [{ id: 'door', logic: doorMachine }],
} as const;

const start = async (stack: AsyncDisposableStack, options = {}, id = 'house') =>
  stack.adopt(await startTree({ ...spec, id }, options), (tree) => tree.stop());

async function getter(url: string) {
  const headers = bearer(await sessionOf(url));
  return async (path: string) => (await fetch(new URL(path, url), { headers })).json();
}

describe('the inspected trees of a process', () => {
  it('share one inspector if their rights are equal, each with its own link, until the last one stops', async () => {
    await using ui = await plainPage();
    const pageDir = ui.folder;
    await using stack = new AsyncDisposableStack();
    const one = await start(stack, { inspect: { pageDir, allowSend: true } });
    const two = await start(stack, { inspect: { pageDir, allowSend: true }, logger() {} });
    const get = await getter(one.inspector.url);
    using page = await viewer(one.inspector.port, await sessionOf(two.inspector.url));
    page.send({ type: 'resume', cursor: 0 });
    expect(await page.first(is('all'))).toMatchObject({
      canSend: true,
      sendsTo: ['house', 'house~2'],
    });
    page.send({ type: 'send', path: 'house~2/door', event: { type: 'open' } });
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
    await page.first(
      is('delta', ({ ended }) => ended?.some(({ endedFrom }) => endedFrom === 'house/door')),
    );
    expect((await get('/api/tree')).map(({ path }) => path)).toEqual(['house~2', 'house~2/door']);
    expect((await redeem(unused)).status).toBe(401);
    await two.stop();
    await page.closed;
  });

  it.each([
    ['before', ['demo', 'shop', 'blog']],
    ['after', ['shop', 'demo', 'blog']],
  ])('are hidden by allowSend from a read-only link that was made %s them', async (_, ids) => {
    await using stack = new AsyncDisposableStack();
    const pageDir = stack.use(await plainPage()).folder;
    const rights = { demo: {}, shop: { allowSend: true }, blog: { allowSend: false } };
    const trees = {};
    for (const id of ids)
      trees[id] = await start(stack, { inspect: { pageDir, ...rights[id] } }, id);
    const { demo, shop } = trees;

    const session = await sessionOf(demo.inspector.url);
    using page = await viewer(demo.inspector.port, session);
    page.send({ type: 'resume', cursor: 0 });
    const { canSend, actors } = await page.first(is('all'));
    expect(canSend).toBe(false);
    expect(actors.map(({ path }) => path)).toEqual(['demo', 'demo/door', 'blog', 'blog/door']);

    page.send({ type: 'send', path: 'shop/door', event: { type: 'open' } });
    page.send({ type: 'ping' });
    await page.first(is('pong'));
    expect(shop.snapshotOf('shop/door').value).toBe('closed');
    const response = await fetch(new URL('/api/tree', shop.inspector.url), {
      headers: bearer(session),
    });
    expect(response.status).toBe(401);
  });

  it('get the dashboard when a mesh joins the page that a plain tree opened', async () => {
    await using ui = await plainPage();
    using home = scratch();
    await using stack = new AsyncDisposableStack();
    const inspect = { pageDir: ui.folder };
    const tree = await start(stack, { inspect });
    const get = await getter(tree.inspector.url);
    expect(await get('/api/workloads')).toMatchObject({ available: false });

    await using mesh = await startMesh({ home: home.path, port: 0, inspect });
    expect(mesh.inspector.port).toBe(tree.inspector.port);
    await eventually(async () => {
      expect(await get('/api/workloads')).toMatchObject({ available: true, apps: [] });
    });
  });

  it('follow a restart only to a page with the same rights', async () => {
    using temporary = scratch();
    await using stack = new AsyncDisposableStack();
    const pageDir = stack.use(await plainPage()).folder;
    vi.stubEnv('TMPDIR', temporary.path);
    stack.defer(() => void vi.unstubAllEnvs());
    const followKeyOfRun = async (allowSend: boolean) => {
      await using run = new AsyncDisposableStack();
      const inspector = await startInspector(await start(run), {
        pageDir,
        follow: true,
        allowSend,
      });
      run.defer(() => inspector.close());
      const url = inspector.invite();
      const headers = bearer(await sessionOf(url));
      const response = await fetch(new URL('/api/session', url), { headers });
      return response.headers.get(FOLLOW_KEY_HEADER);
    };

    // A page of the previous spec may still be closing, and holds its number until then.
    let readOnlyKey;
    await eventually(async () => {
      readOnlyKey = await followKeyOfRun(false);
      expect(await followKeyOfRun(false)).toBe(readOnlyKey);
    });
    expect(await followKeyOfRun(true)).not.toBe(readOnlyKey);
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
