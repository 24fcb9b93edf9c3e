/** The page of a tree that only sends shows what another one does with its keyed actors. */
import { describe, expect, it } from 'vitest';
import { postgresJournal, startTree } from '../../runtime/index.ts';
import { nestedShop } from '../compat/nested.mjs';
import { HOUR, billing, fail } from '../support/billing.ts';
import { openPage } from '../support/browser.ts';
import { add, ordersOf, shopOf } from '../support/keyed/shop.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';

describe("the inspector's view of a cluster", needs('chromium', 'postgres'), () => {
  it('shows the attempt and the last error of a call, also while its actor sleeps', async () => {
    const answer = Promise.withResolvers();
    const { logic } = billing(() => answer.promise.then(fail), { depth: 1 });
    const calls = { charge: { timeoutMs: HOUR, backoff: { minMs: HOUR } } };
    const spec = shopOf({ logic, child: { calls }, others: [{ id: 'till', logic, calls }] });
    await using trees = new AsyncDisposableStack();
    const tree = await startTree(spec, { journal: ':memory:', inspect: true, logger: () => {} });
    trees.defer(() => tree.stop());
    await using opened = await openPage(tree.inspector.url);
    const { page } = opened;
    const shows = (text) => page.getByRole('list', { name: 'Calls' }).getByText(text).waitFor();

    for (const path of ['shop/till', 'shop/order/1']) tree.send(path, { type: 'pay' });
    await page.getByRole('treeitem', { name: /till/ }).click();
    await shows('charge attempt 1 is running');
    answer.resolve();
    await shows(/charge attempt 2 in .*Last error: 503/);

    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByRole('link', { name: 'shop/order/1', exact: true }).click();
    await page.getByText('last commit').waitFor();
    await shows(/charge attempt 2 in .*Last error: 503/);
  });

  it('names an actor that keeps crashing, with its error', async () => {
    await using trees = new AsyncDisposableStack();
    const tree = await startTree(nestedShop, {
      journal: ':memory:',
      inspect: true,
      logger: () => {},
    });
    trees.defer(() => tree.stop());
    await using opened = await openPage(tree.inspector.url);
    await opened.page.getByRole('link', { name: 'Cluster' }).click();

    tree.send('shop/order/2', { type: 'print' });
    const failing = opened.page.getByRole('region', { name: 'Failing actors' });
    await failing.getByRole('row', { name: /shop\/order\/2.*out of paper/ }).waitFor();
    await tree.cluster.pause('shop/order/2');
    await failing.waitFor({ state: 'detached' });
    expect(opened.errors).toEqual([]);
  });

  it('shows queued messages, processes and dead letters, and finds an actor by key', async () => {
    await using postgres = await startPostgres();
    await using trees = new AsyncDisposableStack();
    const join = async (name, owns) => {
      const journal = postgresJournal({ url: postgres.url, name, owns, leaseMs: 60_000 });
      const tree = await startTree(shopOf({ keyed: { log: { keepMs: Infinity } } }), {
        journal,
        inspect: !owns,
        logger: () => {},
      });
      return trees.adopt(tree, () => tree.stop());
    };
    const web = await join('web', false);
    await using opened = await openPage(web.inspector.url);
    const { page } = opened;
    const part = (name) => page.getByRole('region', { name, exact: true });
    await page.getByRole('link', { name: 'Cluster' }).click();

    web.send('shop/order/7', { type: 'crash', by: 'ann', token: 'canary' });
    await part('Oldest queued messages').getByText('by: "ann", token: (secret)').waitFor();
    await part('Processes').getByText('slots without an owner').waitFor();

    await join('worker', true);
    await Promise.all(
      ordersOf(60).map((path) => web.sendDurably(path, add('tea'), { timeoutMs: 600_000 })),
    );
    await part('Processes')
      .getByRole('row', { name: /^worker .* left [1-9]/ })
      .waitFor();
    await part('Dead letters').getByText('out of paper').waitFor();
    await page.getByText('Showing the first 50.').waitFor();
    expect(await page.content()).not.toContain('canary');
    expect(await faultsOf(page)).toEqual([]);

    // It is the last one by its path.
    await page.getByLabel('Find by key').fill('9');
    await part('Keyed actors')
      .getByRole('link', { name: 'Manage shop/order/9', exact: true })
      .click();
    await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click();
    expect(await page.getByLabel('Find by key').inputValue()).toBe('9');
    await part('Keyed actors').getByRole('link', { name: 'shop/order/9', exact: true }).click();
    await page.locator('.state.lit[data-state=open]').waitFor();
    expect(await page.locator('.facts').innerText()).toMatch(/process\s+worker[^]*tea/);
    web.send('shop/order/9', { type: 'wait' });
    await page.locator('.state.lit[data-state=waiting]').waitFor();
    await page.getByLabel('Timers').getByText('next timer').waitFor();

    await page.evaluate(() => (location.hash = '#/cluster/shop/order/9'));
    const replay = page.getByRole('dialog').getByRole('region', { name: 'Event log' });
    await replay.locator('.state.lit[data-state=waiting]').waitFor();
    await replay.getByRole('slider').fill('1');
    await replay.locator('.state.lit[data-state=open]').waitFor();
    await replay.getByText('item: "tea"').waitFor();
    expect(await faultsOf(page)).toEqual([]);
    expect(opened.errors).toEqual([]);
  });
});
