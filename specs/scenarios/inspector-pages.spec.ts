/** The inspector's pages beside the tree, and what can be taken away from them: in real Chromium. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { beforeAll, describe, expect, it } from 'vitest';
import { detailedChartOf } from '../../runtime/library/charts/action-text.ts';
import { chartOf } from '../../runtime/library/charts/chart.ts';
import { coverageOf } from '../../runtime/library/charts/coverage.ts';
import { mermaidOf } from '../../runtime/library/charts/mermaid.ts';
import { periodOf, sumOf } from '../../runtime/mesh/usage/tally.ts';
import { launchBrowser, openPage } from '../support/browser.ts';
import {
  doorMachine,
  download,
  faultsOf,
  pageWorld,
  type PageWorldOptions,
} from '../support/inspector/page-world.ts';
import {
  failingMesh,
  guardedMesh,
  sampleMesh,
  sampleMessages,
} from '../support/inspector/sample-mesh.ts';
import { scratch } from '../support/scratch.ts';
import { inspectorWorld, recordingOf } from '../support/inspector/inspector-world.ts';
import { needs } from '../support/needs.ts';
import '../../runtime/dashboard/register.ts';

const MENU = ['Apps', 'Servers', 'Messages', 'Actors', 'Flows'];
const PAGES = [...MENU, 'Machines', 'Events'];

/** What the focus stands on, as a person hears it. */
const focused = (page: Page): Promise<string> =>
  page.evaluate(
    `(({ activeElement: one }) =>
      (one.getAttribute('aria-label') ?? one.innerText ?? '').trim().split('\\n')[0])(document)`,
  );

describe('the dashboard and the inspector in Chromium', needs('chromium'), () => {
  let browser: Browser;
  const world = (options?: PageWorldOptions) => pageWorld(browser, options);

  beforeAll(async () => {
    browser = await launchBrowser();
    return () => browser.close();
  });

  it('counts the actors in each state of a statechart, and links to them', async () => {
    await using at = await world();
    at.tree.send('house/window', { type: 'open' });
    await at.open('Machines');
    await at.page.getByRole('cell', { name: 'closed 2 open 1' }).waitFor();
    await at.page.locator('.standing').first().waitFor();
    expect(await at.page.locator('.standing text').allTextContents()).toEqual(['2', '1']);
    await at.page.getByRole('button', { name: 'Show actors' }).click();
    await at.page.getByText('3 of 5').waitFor();
    expect(at.page.url()).toMatch(/#\/actors\?filter=machine%3Adoor$/);
  });

  it('renders only the visible rows of 300 apps, and reports a lost connection to the mesh', async () => {
    const mesh = sampleMesh();
    const [hello] = await mesh.apps();
    const apps = Array.from({ length: 300 }, (_, nth) => ({ ...hello, app: `app-${100 + nth}` }));
    await using at = await world({
      sources: { mesh: { ...mesh, apps: async () => apps } },
      hash: '#/apps',
    });
    const last = at.page.getByRole('row').filter({ hasText: 'app-399' });
    await last.waitFor();
    expect(await at.page.locator('td.state').count()).toBeLessThan(40);
    await last.scrollIntoViewIfNeeded();
    await last.getByText('running').waitFor();
    apps[299] = { ...apps[299], state: 'stopped' };
    await last.getByText('stopped').waitFor();
    await at.inspector.close();
    await at.page
      .getByRole('alert')
      .getByText(/is not responding.*open the new link/)
      .waitFor();
  });

  it('shows the week of an app above its days', async () => {
    const period = (fromMs, requests) => periodOf(fromMs, sumOf([{ requests, visitors: [1, 2] }]));
    const traffic = async (app, startsMs) => ({
      app,
      total: period(startsMs[0], 8_400),
      periods: startsMs.map((fromMs) => period(fromMs, 100)),
      countsVisits: true,
      silent: ['gamma'],
    });
    await using at = await world({
      sources: { mesh: { ...sampleMesh(), traffic } },
      hash: '#/apps/hello',
    });
    await at.page.getByRole('button', { name: '7 days' }).click();
    await at.page.getByText('2 visitors, 0 page views. Data from gamma is missing').waitFor();
    expect(await at.page.locator('.meters > div').first().innerText()).toMatch(
      /^requests\s8,400\s100\s0\s\d+ [A-Z]/,
    );
  });

  it('shows the problems of servers, and the actors of another server', async () => {
    await using beta = await inspectorWorld({}, { mesh: sampleMesh() });
    beta.tree.send('house/door', { type: 'open' });
    const servers = ['alpha', 'beta'].map((name) => ({ name, nodes: [] }));
    const members = async () => ({
      here: 'alpha',
      machines: servers,
      notes: ['The disk of beta is full.'],
    });
    const mesh = {
      ...sampleMesh(),
      serverList: members,
      inspectorOf: async () => beta.inspector.invite(),
    };
    await using at = await world({ sources: { mesh } });
    await at.page.getByLabel('Server to inspect').selectOption('beta');
    await at.actor('gate').waitFor({ state: 'detached' });
    await at.actor('door').getByText('open').waitFor();
    await at.open('Apps');
    await at.page.getByRole('link', { name: 'hello', exact: true }).waitFor();
    await at.page.getByText('The disk of beta is full.').waitFor();
  });

  it("shows a machine's test coverage, and lists the uncovered transitions", async () => {
    using folder = scratch();
    await using at = await world({ sources: { coverageDir: folder.path } });
    await at.open('Machines');
    await at.page.getByRole('button', { name: 'Coverage' }).click();
    await at.page.getByText('No coverage yet.').waitFor();
    const chart = chartOf(doorMachine);
    const counts = new Map([
      ['closed|open|0', 3],
      ['closed|knock|0', 1],
    ]);
    await writeFile(join(folder.path, 'door.json'), JSON.stringify(coverageOf(chart, counts)));
    await at.page.reload();
    await at.page.getByRole('button', { name: 'Coverage' }).click();
    await at.page.getByText('transitions are covered by specs').waitFor();
    expect(await at.page.locator('.edge.covered').count()).toBe(1);
    expect(await at.page.locator('.edge.covered .tally').textContent()).toBe('✓3 ');
    const missed = at.page.locator('.edge.missed .tally');
    expect(await missed.allTextContents()).toEqual(['✗ ', '✗ ', '✗ ']);
    expect(await at.page.locator('.state .note.covered').textContent()).toBe('✓1 knock / ring');
    await at.page.getByRole('cell', { name: '33 %' }).waitFor();
  });

  it('opens on the list of apps, also on a phone', async () => {
    await using at = await world({ sources: { mesh: sampleMesh() } });
    const viewport = { width: 390, height: 844 };
    await using phone = await openPage(at.inspector.invite(), browser, { viewport });
    const { page } = phone;
    const hello = page.getByRole('rowgroup').filter({ hasText: 'hello.localhost' });
    await hello.getByRole('link', { name: 'hello', exact: true }).waitFor();
    expect(page.url()).toMatch(/#\/apps$/);
    expect(await hello.getByRole('link', { name: 'hello.localhost:8080' }).isVisible()).toBe(true);
    const cells = await hello.getByRole('cell').allInnerTexts();
    expect(cells.map((text) => text.replaceAll(/\s+/g, ' ').trim())).toEqual([
      'running',
      '1.0.0',
      '2 on alpha',
      '182 /s',
      'p95 38 ms',
      '4.1 %',
      '61 MiB',
      '2 January 2026',
    ]);
    await page.getByRole('link', { name: 'gamma is unreachable' }).waitFor();
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    const name = hello.getByRole('link').first();
    // The longest name that an app can have does not reach into its address.
    await name.evaluate((link) => (link.textContent = 'shop-'.repeat(13).slice(0, 63)));
    expect(await name.evaluate((link) => link.scrollHeight - link.clientHeight)).toBe(0);
    await page.getByRole('button', { name: 'Failing' }).click();
    await page.getByText('No apps match').waitFor();
    expect(await faultsOf(page)).toEqual([]);
    expect(phone.errors).toEqual([]);
  });

  it('shows how and how often an app fails, with a hint', async () => {
    const mesh = failingMesh();
    await using at = await world({ allowSend: true, sources: { mesh } });
    await at.open('Apps');
    const first = await at.page.locator('tbody th a:first-child').first().innerText();
    expect(first).toBe('billing');
    const billing = at.page.getByRole('rowgroup').filter({ hasText: 'billing' });
    await billing.getByText('crash looping').waitFor();
    await billing.getByText('Exited with code 1, 3 times in 2 min.').waitFor();
    await billing.getByText('TypeError: no currency').waitFor();
    await billing.getByText('failing on alpha').waitFor({ state: 'attached' });
    await at.page.getByRole('button', { name: 'Failing 1' }).click();
    expect(await at.page.getByRole('rowgroup').filter({ hasText: 'hello' }).count()).toBe(0);
    await billing.getByRole('button', { name: 'Roll back to 1.8.2' }).waitFor();
    await billing.getByRole('link', { name: 'Logs' }).click();
    const log = at.page.getByRole('log');
    await log.getByText('exited with code 1').last().waitFor();
    expect(await at.page.locator('.meters').innerText()).toMatch(/restarts\s+3 in 30 min/);
    expect(await faultsOf(at.page)).toEqual([]);
  });

  it('shows other problems above the apps, with the command to run', async () => {
    const text = 'The disk of alpha is full: 12 MB are left.';
    const problems = async () => [{ app: null, text, command: 'mesh node ls' }];
    await using at = await world({ sources: { mesh: { ...sampleMesh(), problems } } });
    await at.open('Apps');
    const problem = at.page.locator('.trouble', { hasText: text });
    await problem.getByText('mesh node ls').waitFor();
    expect(await faultsOf(at.page)).toEqual([]);
  });

  it('shows an app with its log, its environment without secrets, and its deployments', async () => {
    await using at = await world({ sources: { mesh: sampleMesh() } });
    await at.open('Apps');
    await at.page.getByRole('link', { name: 'hello', exact: true }).click();
    const region = (name: string) => at.page.getByRole('region', { name, exact: true });
    await region('Logs').getByText('listening on 8000').waitFor();
    await region('Deployments').getByText('Hello-7 ended before it was healthy.').waitFor();
    await region('Deployments').getByText('Error: no database').waitFor();
    await region('Deployments').getByText('never went live, 1.0.0 kept serving').waitFor();
    const generations = await region('Deployments')
      .getByText(/^generation \d+$/)
      .allInnerTexts();
    expect(generations).toEqual(['generation 2', 'generation 1']);
    const rows = await region('Environment variables').locator('tbody tr').allInnerTexts();
    expect(rows.map((row) => row.split(/\s+/))).toEqual([
      ['API_URL', '••••••••'],
      ['DATABASE_PASSWORD', '••••••••'],
      ['LOG', 'debug'],
    ]);
    expect(await region('Instances').getByRole('row').count()).toBe(3);
    expect(await at.page.getByRole('button', { name: 'Roll back' }).count()).toBe(0);
    await at.page.getByText('mesh restart hello').waitFor();
    await at.page.setViewportSize({ width: 390, height: 844 });
    const cut = `[...document.querySelectorAll('.panel')]
      .filter((one) => one.scrollWidth > one.clientWidth).map((one) => one.ariaLabel)`;
    expect(await at.page.evaluate(cut)).toEqual([]);
    expect(await faultsOf(at.page)).toEqual([]);
  });

  it('rolls back if allowed, previews the effect, and reports the result', async () => {
    const mesh = sampleMesh();
    await mesh.fake.run({ app: 'hello', digest: '2'.repeat(64), min: 2, max: 2 });
    await using at = await world({ allowSend: true, sources: { mesh } });
    await at.open('Apps');
    await at.page.getByRole('link', { name: 'hello', exact: true }).click();
    const changes = at.page.getByRole('region', { name: 'Actions' });
    await changes
      .getByText(/^\S+ starts alongside \S+ and takes over once it is healthy\.$/)
      .waitFor();
    await changes.getByRole('button', { name: 'Roll back' }).click();
    await changes.getByText('The rollback is in progress').waitFor();
    expect(mesh.fake.calls.at(-1)).toMatchObject({ method: 'rollback' });
    await changes.getByRole('button', { name: 'Restart' }).click();
    await changes.getByText('The restart is in progress').waitFor();
    expect(await faultsOf(at.page)).toEqual([]);
    await at.open('Events');
    await at.page.locator('.log .audit', { hasText: 'rolled back to generation 1' }).waitFor();
  });

  it('lists the servers, unreachable ones first', async () => {
    await using at = await world({ sources: { mesh: sampleMesh() } });
    await at.open('Servers');
    await at.page.getByText('1 of 2 reachable').waitFor();
    const [lost, alpha] = await at.page.locator('.node').allInnerTexts();
    expect(lost).toMatch(/^gamma\s+unreachable\s+for [56] min/);
    expect(alpha).toContain('48 % of 2 cores');
    expect(alpha).toContain('2.5 of 8 GiB');
    expect(alpha).toMatch(/hello\s+2/);
    expect(await faultsOf(at.page)).toEqual([]);
  });

  it("shows the mesh's Coordinator, its certificates and their expiry", async () => {
    await using at = await world({ sources: { mesh: sampleMesh() } });
    await at.open('Servers');
    await at.page.getByText('Access, Coordinator').click();
    const region = (name: string) => at.page.getByRole('region', { name, exact: true });
    await region('Coordinator').getByText('It asks its peers for the state').waitFor();
    expect(await region('Coordinator').locator('.timeline li').count()).toBe(2);
    const ends = region('Certificates').locator('tbody tr td:last-child');
    const texts = (await ends.allInnerTexts()).map((text) => text.split('\n')[0]);
    expect(texts).toEqual([
      'in 23 h',
      'in 1 h, less than 25 % of its lifetime left',
      'expired 1 h ago',
      'in 20 h',
    ]);
    await region('Relay').getByText('wss://relay.mesh.local').waitFor();
    const picture = at.page.locator('svg.topology');
    expect(await picture.getAttribute('aria-label')).toContain('Coordinator: recovering');
  });

  it('shows which connections are allowed, and which identities the manifest allows', async () => {
    await using at = await world({ sources: { mesh: guardedMesh() } });
    await at.open('Servers');
    await at.page.getByText('Access, Coordinator').click();
    const access = at.page.getByRole('region', { name: 'Access', exact: true });
    const row = (name: RegExp) => access.getByRole('row', { name });
    await row(/^edge \S+ docs /)
      .getByText('so can any process on this server')
      .waitFor();
    const hello = await row(/^edge \S+ hello /).innerText();
    expect(hello).toContain('authenticated');
    expect(hello).toContain('accepts only the identity workload/hello');
    await row(/^owners/)
      .getByText('by the owner of any of 2 keys')
      .waitFor();
    await row(/^workload shop/)
      .getByText('any agent in the manifest')
      .waitFor();
    expect(at.errors).toEqual([]);
  });

  it('shows public and private messages as they arrive, and marks unverified ones', async () => {
    const mesh = sampleMesh();
    await using at = await world({ sources: { mesh } });
    await at.open('Messages');
    const feed = at.page.getByRole('list', { name: 'Feed' });
    await feed.getByText('hello 2.0.0 serves.').waitFor();
    expect(await feed.locator('.unverified').innerText()).toContain('unverified');
    const [first] = sampleMessages();
    if (first)
      mesh.said.unshift({ ...first, id: 'm3', kind: 'direct', text: 'Live!', isVerified: true });
    await feed.getByText('Live!').waitFor();
    expect(await feed.locator('.unverified').count()).toBe(1);
  });

  it('hides the mesh tabs for a plain tree, and explains at their URLs how to get them', async () => {
    await using at = await world();
    expect(await at.page.locator('nav a').allInnerTexts()).toEqual([
      'Actors',
      'Machines',
      'Events',
    ]);
    for (const name of ['apps', 'nodes', 'messages']) {
      await at.page.evaluate(`location.hash = '#/${name}'`);
      await at.page.locator('.empty', { hasText: 'This actor tree is not a mesh' }).waitFor();
      await at.page.locator('.empty code', { hasText: 'mesh dev' }).waitFor();
    }
  });

  it('invites a first message when the feed is empty', async () => {
    const mesh = { ...sampleMesh(), messages: async () => [], peers: async () => [] };
    await using at = await world({ sources: { mesh } });
    await at.open('Messages');
    await at.page.locator('.empty .command', { hasText: 'mesh msg post' }).waitFor();
    await at.open('Servers');
    await at.page.getByText('no sync yet').waitFor();
  });

  it("filters the whole event log with the tree's filter syntax, and exports it as JSONL", async () => {
    await using at = await world();
    at.tree.send('house/door', { type: 'open' });
    at.tree.send('house/door', { type: 'slam' });
    at.tree.send('house/window', { type: 'open' });
    await at.open('Events');
    const filter = at.page.getByLabel('Filter the log');
    await filter.fill('restarts>0 kind:event');
    await at.page.getByText('2 rows').waitFor();
    expect(at.page.url()).toContain('filter=restarts%3E0+kind%3Aevent');
    const file = await download(at.page, () =>
      at.page.getByRole('button', { name: 'JSONL' }).click(),
    );
    expect(file.name).toBe('mesh-events.jsonl');
    const rows = file.text.trimEnd().split('\n');
    expect(rows.map((row) => (JSON.parse(row) as { text: string }).text)).toEqual(['open', 'slam']);
  });

  it('replays a recording at any point in time, and returns to the live view', async () => {
    using folder = scratch();
    await using at = await world();
    const file = join(folder.path, 'house.jsonl');
    await writeFile(file, await recordingOf(at.tree, ['knock', 'open', 'slam']));
    await at.open('Events');
    await at.page.getByLabel('Recording file').setInputFiles(file);
    await at.page.locator('.pulse.recorded').waitFor();
    await at.page.locator('.log .row.event', { hasText: 'knock' }).getByRole('button').click();
    await at.open('Actors');
    await at.select('door');
    await at.page.getByText('Not live.').waitFor();
    expect(await at.lit()).toEqual(['closed']);
    await at.page.keyboard.press(']');
    await at.litIs('open');
    expect(await at.page.locator('.field.changed').innerText()).toMatch(/^opened\s*•?\s*1$/);
    expect(await at.page.getByRole('button', { name: 'slam' }).count()).toBe(0);
    await at.page.evaluate(`location.hash = location.hash.replace(/actors[^?]*/, 'apps')`);
    await at.page.getByText('Not recorded').waitFor();
    await at.page.getByRole('button', { name: 'Close recording' }).click();
    await at.page.locator('.pulse.live').waitFor();
    expect(at.errors).toEqual([]);
  });

  it('refuses an invalid recording, and keeps the current view', async () => {
    using folder = scratch();
    await using at = await world({ hash: '#/events' });
    const file = join(folder.path, 'notes.jsonl');
    await writeFile(file, '{"shopping": "milk"}\n');
    await at.page.getByLabel('Recording file').setInputFiles(file);
    await at.page.getByText('Opening the recording failed').waitFor();
    expect(await at.page.locator('.pulse.live').count()).toBe(1);
  });

  it('exports the current statechart as a standalone image, as Mermaid and as data', async () => {
    await using at = await world();
    await at.select('door');
    at.tree.send('house/door', { type: 'open' });
    await at.litIs('open');
    const take = (name: string) =>
      download(at.page, async () => {
        await at.page.getByLabel('Export the statechart').click();
        await at.page.getByRole('button', { name, exact: true }).click();
      });
    const picture = await take('SVG');
    expect(picture.name).toBe('door.svg');
    expect(picture.text).not.toMatch(/var\(|href=|<script/);
    await at.page.goto(`data:image/svg+xml,${encodeURIComponent(picture.text)}`);
    const lit = `getComputedStyle(document.querySelector('.state.lit > rect')).stroke`;
    expect(await at.page.evaluate(lit)).toBe('rgb(67, 71, 200)');
    await at.page.goBack();
    await at.page.locator('svg.chart').waitFor();
    const chart = detailedChartOf(doorMachine);
    expect(await take('Mermaid')).toEqual({ name: 'door.mmd', text: mermaidOf(chart) });
    expect(JSON.parse((await take('JSON')).text)).toEqual(chart);
  });

  it('keeps the chosen light or dark theme over the system preference', async () => {
    await using at = await world();
    await at.page.emulateMedia({ colorScheme: 'dark' });
    await at.page.locator('html[data-theme=dark]').waitFor();
    await at.page.getByRole('button', { name: 'Toggle theme' }).click();
    await at.page.reload();
    await at.actor('gate').waitFor();
    expect(await at.page.locator('html').getAttribute('data-theme')).toBe('light');
  });

  it.each(['light', 'dark'] as const)(
    'has no accessibility violations in axe, in %s mode',
    async (theme) => {
      await using at = await world({ allowSend: true, sources: { mesh: sampleMesh() } });
      await at.page.emulateMedia({ colorScheme: theme });
      await at.select('door');
      at.tree.send('house/door', { type: 'open' });
      await at.page.locator('.edge.taken').waitFor();
      expect(await faultsOf(at.page)).toEqual([]);
      await at.page.getByRole('button', { name: 'close', exact: true }).click();
      await at.page.getByRole('dialog', { name: 'Send close' }).waitFor();
      expect(await faultsOf(at.page)).toEqual([]);
      await at.page.keyboard.press('Escape');
      for (const name of PAGES) {
        await at.open(name);
        await at.page.locator('table, .posts, .list, .flow-list').first().waitFor();
        expect(await faultsOf(at.page), name).toEqual([]);
      }
    },
  );

  it('moves the keyboard focus in reading order', async () => {
    await using at = await world({ hash: '#/actors/house/door', sources: { mesh: sampleMesh() } });
    await at.page.locator('svg.chart').waitFor();
    const seen: string[] = [];
    for (let presses = 0; presses < 19; presses++) {
      await at.page.keyboard.press('Tab');
      seen.push(await focused(at.page));
    }
    expect(seen).toEqual([
      'house',
      ...MENU,
      'Tree',
      'Machines',
      'Events',
      'Pause',
      'Keyboard shortcuts',
      'Toggle theme',
      'Filter actors',
      'Actors',
      'Internals',
      'door',
      'Pin',
      'Scrollable statechart',
      'Focus',
    ]);
  });
});
