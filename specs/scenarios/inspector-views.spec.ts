/** The supervisor view, large statecharts, the event log and a job's page, in Chromium. */
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { findMachine } from '../../runtime/built-in-machines/catalog.ts';
import { launchBrowser } from '../support/browser.ts';
import { faultsOf, pageWorld } from '../support/inspector/page-world.ts';
import { sampleMesh } from '../support/inspector/sample-mesh.ts';
import { needs } from '../support/needs.ts';
import '../../runtime/dashboard/register.ts';

const button = (page: Page, name: string) => page.getByRole('button', { name });

describe("the inspector's views in Chromium", needs('chromium'), () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchBrowser();
    return () => browser.close();
  });

  it("shows a supervisor's strategy, budget, live children and restarts", async () => {
    await using at = await pageWorld(browser, { hash: '#/actors/house' });
    const view = at.page.getByRole('region', { name: 'Supervisor', exact: true });
    await view.getByText('one_for_one').waitFor();
    await view.getByText('0 of 100 used').waitFor();
    at.tree.send('house/garden/gate', { type: 'open' });
    await view.locator('.branch .branch .child', { hasText: /gate\s*open/ }).waitFor();
    for (const type of ['open', 'slam']) at.tree.send('house/door', { type });
    await view.getByRole('row', { name: /door .*The hinge broke.* restarted/ }).waitFor();
    await at.tree.supervisor('house').changeFlags({ strategy: 'one_for_all' });
    await view.getByText('one_for_all').waitFor();
    expect(await at.page.locator('.json').count()).toBe(0);
    expect(await faultsOf(at.page)).toEqual([]);
    await view.getByRole('link', { name: 'window' }).click();
    await at.litIs('closed');
  });

  it('lists a large machine that is not running, and opens it with an overview', async () => {
    const mesh = { ...sampleMesh(), machines: async () => [await findMachine('agent-app')] };
    await using at = await pageWorld(browser, { sources: { mesh }, hash: '#/machines' });
    const state = (id: string) => at.page.locator(`[data-state="${id}"]`).first();
    const overview = at.page.getByRole('group', { name: 'Overview of the states' });
    await at.page.setViewportSize({ width: 1100, height: 600 });
    await at.page.getByRole('link', { name: 'agent-app' }).click();
    await state('recovering').waitFor();
    expect(await overview.getByRole('button').allTextContents()).toEqual(
      expect.arrayContaining(['idle', 'launching', 'ready', 'draining', 'stopped']),
    );
    await overview.getByRole('button', { name: 'ready' }).press('Enter');
    await state('ready.steady').waitFor();
    expect(await at.page.locator('svg.chart.focus').count()).toBe(1);
    expect(await faultsOf(at.page)).toEqual([]);
    const actions = at.page.locator('svg.chart text', { hasText: 'entry /' });
    expect(await actions.count()).toBe(0);
    await button(at.page, 'Show actions').click();
    await actions.first().waitFor();
    await button(at.page, 'Full chart').click();
    await state('launching.probing').waitFor();
    await at.page.getByText('mesh.stop', { exact: true }).hover();
    expect(await at.page.locator('.state.target').getAttribute('data-state')).toBe('detached');
    // An overview that does not fit scrolls, and leaves room for the chart.
    await at.page.setViewportSize({ width: 390, height: 150 });
    await at.page.waitForFunction(() => {
      const { scrollHeight, clientHeight } = document.querySelector('.outline');
      return scrollHeight > clientHeight + 10;
    });
    expect(at.errors).toEqual([]);
  });

  it('resizes its panes, remembers their sizes, and gives the chart the whole window', async () => {
    await using at = await pageWorld(browser, { hash: '#/actors/house/door' });
    const box = (selector: string) => at.page.locator(selector).boundingBox();
    await at.page.locator('svg.chart').waitFor();
    const [tree, log] = [await box('.tree'), await box('.log')];
    await at.page.getByRole('separator', { name: 'Width of the sidebar' }).press('ArrowRight');
    await at.page.mouse.move(log.x + 200, log.y - 4);
    await at.page.mouse.down();
    await at.page.mouse.move(log.x + 200, log.y - 104);
    await at.page.mouse.up();
    await at.page.reload();
    await at.page.locator('svg.chart').waitFor();
    expect((await box('.tree')).width).toBe(tree.width + 20);
    expect((await box('.log')).height).toBe(log.height + 100);
    await at.page.keyboard.press('f');
    expect(await box('.view')).toEqual({ x: 0, y: 0, ...at.page.viewportSize() });
    await at.page.keyboard.press('Escape');
    expect((await box('.view')).x).toBeGreaterThan(tree.width);
  });

  it('has column headings in the event log, and shows timers on request', async () => {
    await using at = await pageWorld(browser, { hash: '#/events' });
    const states = { on: { after: { 1: 'off' } }, off: {} };
    const logic = createMachine({ initial: 'on', states });
    await at.tree.startChild('house', { id: 'lamp', logic });
    await at.page.locator('.log .row.event', { hasText: 'after 1 ms' }).waitFor();
    expect(await at.page.getByRole('columnheader').count()).toBe(6);
    expect(await at.page.locator('.log .row.timer').count()).toBe(0);
    await button(at.page, 'Timers').click();
    await at.page.locator('.log .row.timer').first().waitFor();
  });

  it('labels the y axes, and shows the agents of one server as one server', async () => {
    const sample = sampleMesh();
    const usage = async () => {
      const all = await sample.usage();
      return { ...all, machines: all.machines.slice(0, 1) };
    };
    const mesh = { ...sample, usage };
    await using at = await pageWorld(browser, { sources: { mesh }, hash: '#/apps' });
    await at.page.getByText('2 on alpha').waitFor({ state: 'attached' });
    expect(await at.page.locator('main').innerText()).not.toMatch(/node/);
    await at.page.getByRole('link', { name: 'hello', exact: true }).click();
    const axes = at.page.locator('.meters .y-axis');
    await axes.first().waitFor();
    expect(await axes.count()).toBe(6);
    expect(await axes.first().locator('span').allInnerTexts()).toEqual(['200 /s', '0']);
  });

  it("shows a job's schedule and runs instead of charts, and runs the job", async () => {
    const run = { startedAtMs: Date.now(), tookMs: 1_500, isManual: false };
    const runs = [{ ...run, instance: 'a', isFailed: true, outcome: 'exit code 3' }];
    const mesh = {
      ...sampleMesh(),
      manifest: async () => ({ kind: 'job', env: {} }),
      jobLine: async () => ({ schedule: '0 2 * * *', timeZone: 'Asia/Tokyo', nextMs: null, runs }),
      startJob: async (app) => {
        if (runs.length > 1) throw new Error(`${app} is already running.`);
        runs.push({ ...run, instance: 'b', tookMs: null, isManual: true, isFailed: false });
        return 'b';
      },
    };
    const options = { allowSend: true, sources: { mesh }, hash: '#/apps/hello' };
    await using at = await pageWorld(browser, options);
    await at.page.getByText('daily at 02:00, Asia/Tokyo').waitFor();
    await at.page.getByRole('row', { name: 'schedule exit code 3 1.5 s' }).waitFor();
    expect(await at.page.locator('.meters').count()).toBe(0);
    await button(at.page, 'Run now').click();
    await at.page.getByRole('row', { name: 'manual running' }).waitFor();
    await button(at.page, 'Run now').click();
    await at.page.locator('.notice.bad', { hasText: 'hello is already running' }).waitFor();
    expect(await faultsOf(at.page)).toEqual([]);
  });
});
