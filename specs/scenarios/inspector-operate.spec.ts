/** An operator finds stuck orders in the inspector, reads why, deploys a fix and resumes them. */
import { describe, expect, it } from 'vitest';
import { startTree } from '../../runtime/index.ts';
import { openPage } from '../support/browser.ts';
import { journalInMemory, ordersOf } from '../support/keyed/shop.ts';
import { releaseOf } from '../support/keyed/stuck-orders.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { eventually, until } from '../support/until.ts';

const ORDERS = Number(process.env.STORY_ORDERS ?? 300);
const STUCK = 100;
const VOUCHER = '<img src=x onerror=alert(1)>';

describe('operating keyed actors in the inspector', needs('chromium'), () => {
  it('recovers stuck orders, and loses or repeats nothing', async () => {
    using journal = journalInMemory();
    await using trees = new AsyncDisposableStack();
    const charged = [];
    const deploy = async (isFixed) => {
      const options = { journal, inspect: { allowSend: true }, logger: () => {} };
      const tree = await startTree(releaseOf({ isFixed, charged }), options);
      return trees.adopt(tree, () => tree.stop());
    };
    const paths = ordersOf(ORDERS);
    const buggy = await deploy(false);
    const sendAll = (eventOf) =>
      Promise.all(
        paths.map((path, at) => buggy.sendDurably(path, eventOf(at), { timeoutMs: 600_000 })),
      );
    await sendAll((at) => ({ type: 'pay', voucher: at < STUCK ? VOUCHER : null }));
    await eventually(async () =>
      expect(await buggy.cluster.count('shop/order')).toEqual([
        { state: 'paid', actors: ORDERS - STUCK, suspended: 0, held: 0 },
        { state: 'charging', actors: STUCK, suspended: STUCK, held: STUCK },
      ]),
    );
    for (const text of ['first', 'second']) await sendAll(() => ({ type: 'note', text }));

    await using opened = await openPage(buggy.inspector.url);
    const { page } = opened;
    const part = (name) => page.getByRole('region', { name, exact: true });
    const dialog = (name) => page.getByRole('dialog', { name, exact: true });
    const click = (within, name) => within.getByRole('button', { name, exact: true }).click();
    const confirm = async (within, verb, question, applied) => {
      await click(within, `${verb}…`);
      await dialog(verb).getByText(question).waitFor();
      await click(dialog(verb), verb);
      await dialog(verb).getByText(`Applied: ${applied}.`).waitFor();
      await click(dialog(verb), 'Close');
    };
    await page.getByRole('link', { name: 'Machines' }).click();
    await part('Machines').getByText(`charging ${STUCK}`).waitFor();
    await page.getByRole('link', { name: 'Cluster' }).click();
    await click(part('Actors by state'), 'charging');
    const selected = part('Selected actors');
    await selected.getByText(VOUCHER).first().waitFor();
    expect(await faultsOf(page)).toEqual([]);
    await click(selected, 'Next page');
    await selected.getByRole('link', { name: 'Manage shop/order/99' }).click();
    const order = dialog('shop/order/99');
    await order.getByText('MESH_ERR_CLUSTER_RESULT_CRASHES').waitFor();
    await order.getByRole('row', { name: /pay charging/ }).waitFor();
    expect(await faultsOf(page)).toEqual([]);

    // One order cannot wait for the fix.
    await click(order, 'Repair…');
    const editor = page.getByLabel('Snapshot', { exact: true });
    const stored = await editor.inputValue();
    expect(stored).not.toContain('canary');
    await editor.fill(stored.replace('"charging"', '"nowhere"'));
    await click(dialog('Repair'), 'Repair');
    await dialog('Repair').getByText('MESH_ERR_CLUSTER_REPAIR_MISFIT').waitFor();
    await editor.fill(stored.replace(VOUCHER, ''));
    await click(dialog('Repair'), 'Repair');
    await dialog('Repair').getByText('Applied: 1.').waitFor();
    await click(dialog('Repair'), 'Close');
    await confirm(order, 'Resume', 'shop/order/99', 1);
    await order
      .getByRole('row', { name: /note paid/ })
      .first()
      .waitFor();
    await click(order, 'Close');
    await confirm(selected, 'Pause', `${STUCK - 1} actors`, STUCK - 1);
    expect(await page.locator('img').count()).toBe(0);
    expect(opened.errors).toEqual([expect.stringContaining('409')]);

    await buggy.stop();
    const fixed = await deploy(true);
    await page.goto(fixed.inspector.url);
    await page.getByRole('link', { name: 'Cluster' }).click();
    await click(part('Suspended actors'), 'Select all in shop/order');
    await confirm(selected, 'Resume', `${STUCK - 1} suspended actors`, STUCK - 1);
    await part('Actors by state')
      .getByRole('row', { name: `paid ${ORDERS} 0` })
      .waitFor();
    await until(async () => (await fixed.cluster.overview()).mail.waiting === 0);

    expect((await fixed.cluster.overview()).deadLetters.count).toBe(0);
    expect(charged.map((key) => `shop/order/${key}`).toSorted()).toEqual(paths.toSorted());
    for (const path of paths)
      expect((await fixed.cluster.get(path)).snapshot.context).toMatchObject({
        notes: ['first', 'second'],
        cardToken: 'canary',
      });
  });
});
