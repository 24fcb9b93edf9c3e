/** The page of one process shows what another one does with their keyed actors. */
import { runInThisContext } from 'node:vm';
import { execaNode } from 'execa';
import { describe, expect, it } from 'vitest';
import { postgresJournal, startTree } from '../../runtime/index.ts';
import { startTestTree } from '../../runtime/library/testing/index.ts';
import { nestedShop } from '../compat/nested.mjs';
import { HOUR, billing, fail } from '../support/billing.ts';
import { openPage } from '../support/browser.ts';
import { add, itemsOf, ordersOf, shopOf } from '../support/keyed/shop.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { eventually, until } from '../support/until.ts';

/** For a page of the process `desk`, which shares the 60 orders with the process `worker`. */
async function checkTwoOwners(page, desk) {
  const part = (name) => page.getByRole('region', { name, exact: true });
  const cellsOf = async (name) =>
    (await part(name).locator('tbody tr').allInnerTexts()).map((row) =>
      row.trim().split(/\s*\t\s*/),
    );
  await until(async () => {
    const { processes, supervisors } = await desk.cluster.overview();
    return (
      supervisors[0].unowned === 0 && processes.filter(({ slots }) => slots > 400).length === 2
    );
  });
  await page.getByRole('link', { name: 'Cluster' }).click();

  let [here, there] = [];
  await eventually(async () => {
    const found = await desk.cluster.find('', 50);
    const owners = found.map(({ path, process }) => [path, process]);
    const rows = await cellsOf('Keyed actors');
    expect(rows.map(([path, , process]) => [path, process])).toEqual(owners);
    [here, there] = ['desk', 'worker'].map((name) => owners.find((row) => row[1] === name)[0]);
    const { processes } = await desk.cluster.overview();
    const shown = (await cellsOf('Processes')).map(([name, , slots]) => [
      name.split(' ')[0],
      slots,
    ]);
    expect(shown).toEqual(processes.map(({ name, slots }) => [name, String(slots)]));
  });
  expect(await cellsOf('Actors by state')).toEqual([
    ['shop/order', 'open', '59', '0'],
    ['shop/order', 'waiting', '1', '0'],
  ]);

  await part('Keyed actors').getByRole('link', { name: here, exact: true }).click();
  desk.send(there, { type: 'tell', to: here, item: 'scones' });
  const logged = page.locator('.log .row', { hasText: 'item: "scones"' });
  expect(await logged.locator('.from').innerText()).toContain(there.slice('shop/'.length));
  await page.getByRole('button', { name: 'Sequence' }).click();
  const diagram = part('Sequence diagram');
  await diagram.locator(`.head [title="${there}"]`).waitFor();
  expect(await diagram.locator('.head').count()).toBe(2);
  const arrow = diagram.locator('.message', { hasText: 'add' }).locator('path');
  const xOf = async (path) => Number(/^M([\d.]+)/.exec(await path.getAttribute('d'))[1]);
  expect(await xOf(arrow)).toBe(await xOf(diagram.locator('.lane').last()));

  // Only the owner applies a command, or a step.
  await page.getByRole('link', { name: 'Cluster' }).click();
  await part('Keyed actors')
    .getByRole('link', { name: `Manage ${there}`, exact: true })
    .click();
  await page.getByRole('button', { name: 'Repair…' }).click();
  const repair = page.getByRole('dialog', { name: 'Repair' });
  const editor = repair.getByLabel('Snapshot');
  await editor.fill((await editor.inputValue()).replace('tea', 'coffee'));
  await repair.getByRole('button', { name: 'Repair' }).click();
  await repair.getByText('Applied: 1.').waitFor();
  expect(await itemsOf(desk, there)).toEqual(['coffee']);
}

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

    await opened.page.getByRole('link', { name: 'Manage shop/order/2' }).first().click();
    const hint = await opened.page.getByText(/^resume: /).innerText();
    const child = runInThisContext(`({ ${hint} })`);
    await using advised = await startTestTree(shopOf({ child }));
    await advised.sendDurably('shop/order/1', add('tea'), { until: 'applied' });
    expect(await advised.cluster.history('shop/order/1')).toMatchObject([{ event: 'add' }]);
    expect(opened.errors).toEqual([]);
  });

  it('shows the actors, messages and dead letters of two processes, and commands both', async () => {
    await using postgres = await startPostgres();
    await using trees = new AsyncDisposableStack();
    const join = async (name, owns) => {
      const journal = postgresJournal({ url: postgres.url, name, owns, leaseMs: 60_000 });
      const tree = await startTree(shopOf({ keyed: { log: { keepMs: Infinity } } }), {
        journal,
        inspect: { allowSend: owns },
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

    const program = new URL('../support/keyed/shop-program.ts', import.meta.url);
    const worker = execaNode(program, [postgres.url], { stderr: 'inherit', reject: false });
    trees.defer(async () => void (worker.kill('SIGKILL'), await worker));
    await worker.getOneMessage();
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

    const desk = await join('desk', true);
    await page.goto(desk.inspector.url);
    await checkTwoOwners(page, desk);
    expect(opened.errors).toEqual([]);
  });
});
