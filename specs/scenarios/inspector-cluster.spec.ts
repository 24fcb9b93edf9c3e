/** The page of a tree that only sends shows what another one does with its keyed actors. */
import { describe, expect, it } from 'vitest';
import { postgresJournal, startTree } from '../../runtime/index.ts';
import { openPage } from '../support/browser.ts';
import { add, ordersOf, shopOf } from '../support/keyed/shop.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';

describe("the inspector's view of a cluster", needs('chromium', 'postgres'), () => {
  it('shows queued messages, processes and dead letters, and finds an actor by key', async () => {
    await using postgres = await startPostgres();
    await using trees = new AsyncDisposableStack();
    const join = async (name, owns) => {
      const journal = postgresJournal({ url: postgres.url, name, owns, leaseMs: 60_000 });
      const tree = await startTree(shopOf(), { journal, inspect: !owns, logger: () => {} });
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
    await part('Keyed actors').getByRole('link', { name: 'shop/order/9', exact: true }).click();
    await page.locator('.state.lit[data-state=open]').waitFor();
    expect(await page.locator('.facts').innerText()).toMatch(/process\s+worker[^]*tea/);
    web.send('shop/order/9', { type: 'wait' });
    await page.locator('.state.lit[data-state=waiting]').waitFor();
    await page.getByLabel('Timers').getByText('next timer').waitFor();
    expect(opened.errors).toEqual([]);
  });
});
