// Takes the screenshots for the documentation from a real mesh in a real Chromium: `npm run
// screenshot`. The run takes 15 minutes so that the graphs have data. The mesh uses a temporary
// state directory. With `--only-flows`, the script takes just flows.webp, in a few seconds. With
// `--only-library`, it takes just the pictures that need no mesh. `--skip-apps`
// leaves out apps.webp, which takes nearly all the time.
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import {
  mkdirSync,
  mkdtempDisposableSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { Agent, get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { parseArgs } from 'node:util';
import { execa } from 'execa';
import type { Browser, Page } from 'playwright-core';
import { createActor, fromPromise } from 'xstate';
import { startTree } from '../runtime/index.ts';
import { startListening } from '../runtime/library/inspector/inspector.ts';
import { connectInspector } from '../runtime/library/live/client.ts';
import { checkoutMachine } from '../specs/examples/checkout/checkout.machine.ts';
import { launchBrowser, openPage } from '../specs/support/browser.ts';
import { blocksOf } from '../specs/support/docs/markdown.ts';
import { share, signUp, startRun, untilIdle } from '../specs/support/live/desk-page.ts';
import { ROOT } from './manifest.ts';

const { values: flags, positionals } = parseArgs({
  options: {
    'only-flows': { type: 'boolean' },
    'only-library': { type: 'boolean' },
    'skip-apps': { type: 'boolean' },
  },
  allowPositionals: true,
});
const out = positionals[0] ?? join(ROOT, 'docs', 'images');
const MESH = join(ROOT, 'runtime', 'cli', 'main.ts');
const READY_MS = 60_000;
const SETTLED_MS = 1_500;
const QUALITY = 85;
const SIZE = { width: 1440, height: 900 };
/** These pictures are narrow, so that their text stays legible at the width of a README. */
const COVERAGE_SIZE = { width: 900, height: 500 };
const APP_SIZE = { width: 1200, height: 760 };
const CHAT_SIZE = { width: 250, height: 180 };
const CHART_SIZE = { width: 660, height: 404 };
const SHEET_SIZE = { width: 992, height: 464 };
const EXAMPLE_SIZE = { width: 1040, height: 600 };
const CHAT_PACKAGES = 'hono @hono/node-server zod esbuild react react-dom @xstate/react';
const TRAFFIC_MS = 12 * 60_000;
/** The final part of the traffic period, during which one app crashes. */
const CRASH_LOOP_MS = 3 * 60_000;
const REQUESTS_PERIOD_MS = 250;

const serving = (answer: string): string => `
  const { createServer } = require('node:http');
  createServer((request, response) => ${answer}).listen(process.env.PORT);`;
const steady = serving("setTimeout(() => response.end('ok'), 5 + Math.random() * 20)");
const failing = `${steady}
  setTimeout(() => {
    console.log('POST /invoices');
    throw new TypeError("Cannot read properties of undefined (reading 'currency')");
  }, 20_000 + Math.random() * 9_000);`;

interface App {
  readonly version: string;
  readonly program: string;
  /** The number of requests that the app receives per period. */
  readonly requests?: number;
  readonly instances?: number;
  readonly type?: string;
  readonly schedule?: string;
}

/** The apps that run next to the sample app. */
const APPS = {
  api: { requests: 12, version: '3.12.2', program: steady, instances: 3 },
  billing: { requests: 2, version: '1.8.2', program: steady, instances: 2 },
  mailer: {
    version: '0.8.1',
    type: 'worker',
    program: 'setInterval(() => console.log("sent"), 5_000)',
  },
  report: { version: '1.1.0', schedule: '*/2 * * * *', program: 'setTimeout(() => {}, 900)' },
  shop: { requests: 5, version: '2.4.1', program: steady, instances: 2 },
} satisfies Record<string, App>;

/**
 * Resolves with the dashboard URL, the edge URL and the state directory once the sample app is
 * serving.
 */
function upAt(running: ChildProcessByStdio<null, null, Readable>) {
  const { promise, resolve, reject } = Promise.withResolvers<{
    url: string;
    edge: string;
    home: string;
  }>();
  let output = '';
  const timer = setTimeout(() => reject(new Error(`The mesh did not start:\n${output}`)), READY_MS);
  running.stderr.setEncoding('utf8').on('data', (piece: string) => {
    output += piece;
    const [, url = ''] = /page\s+(http:\S+)/.exec(output) ?? [];
    const [, edge = ''] = /app\s+(http:\S+)\/hello\//.exec(output) ?? [];
    const [, home] = /--home (\S+) status/.exec(output) ?? [];
    if (home !== undefined) resolve({ url, edge, home });
  });
  running.once('exit', () => reject(new Error(`The mesh exited:\n${output}`)));
  return promise.finally(() => clearTimeout(timer));
}

const mesh = (home: string, ...args: string[]) =>
  execa(process.execPath, [MESH, '--home', home, ...args]);

const filterTree = (page: Page, text: string) => page.getByLabel('Filter actors').fill(text);

/**
 * Shows an agent's app actor during a rollout, which produces a variety of states, transitions and
 * events.
 */
async function composeActor(page: Page, home: string): Promise<void> {
  await filterTree(page, 'machine:agent-app');
  await page.getByRole('treeitem').filter({ hasText: 'hello' }).first().click();
  await page.locator('svg.chart').waitFor();
  await mesh(home, 'restart', 'hello');
  await filterTree(page, '');
  await page.locator('.lit[data-state="ready.steady"]').first().waitFor();
  await page.getByRole('button', { name: 'Only this actor' }).click();
  await page.evaluate('document.activeElement.blur()');
  await page.mouse.move(0, 0);
  // Wait for the animations to finish.
  await page.waitForTimeout(SETTLED_MS);
}

/** Shows the sample app's first deployment, with the statechart at its first passed health check. */
async function composeFlows(page: Page): Promise<void> {
  await page.getByRole('link', { name: 'Flows' }).click();
  await page
    .getByRole('link', { name: /^Deploy hello.*succeeded/ })
    .last()
    .click();
  await page
    .getByRole('button', { name: /^HealthOK/ })
    .first()
    .click();
  await page.locator('svg.chart').waitFor();
  await page.evaluate('document.activeElement.blur()');
  await page.mouse.move(0, 0);
  await page.waitForTimeout(SETTLED_MS);
}

async function deploy(
  home: string,
  folder: string,
  name: string,
  { version, program, instances = 1, ...more }: App,
): Promise<void> {
  const { requests: _, ...manifest } = more;
  const app = join(folder, name);
  mkdirSync(app, { recursive: true });
  writeFileSync(join(app, 'server.cjs'), program);
  const runtime = { command: 'node', args: ['{dir}/server.cjs'] };
  writeFileSync(join(app, 'mesh.json'), JSON.stringify({ name, version, runtime, ...manifest }));
  const count = 'schedule' in manifest ? [] : ['--min', `${instances}`, '--max', `${instances}`];
  await mesh(home, 'run', name, app, ...count);
}

/** Sends traffic at a varying rate, so that the graphs look realistic. */
function visit(edgeUrl: string): NodeJS.Timeout {
  const agent = new Agent({ keepAlive: true });
  return setInterval(() => {
    const share = 0.7 + 0.2 * Math.sin(Date.now() / 40_000) + 0.3 * Math.random();
    for (const [name, { requests = 0 }] of Object.entries<Partial<App>>({
      ...APPS,
      hello: { requests: 1 },
    }))
      for (let count = 0; count < requests * share; count++)
        get(`${edgeUrl}/${name}/`, { agent }, (response) => response.resume()).on(
          'error',
          () => {},
        );
  }, REQUESTS_PERIOD_MS);
}

/**
 * Shows apps that have had traffic for a while. One of them has been crashing since its latest
 * deployment.
 */
async function composeApps(page: Page, home: string, edge: string): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'apps-'));
  const traffic = visit(edge);
  try {
    for (const [name, app] of Object.entries(APPS)) await deploy(home, folder, name, app);
    await page.waitForTimeout(TRAFFIC_MS - CRASH_LOOP_MS);
    await deploy(home, folder, 'billing', { ...APPS.billing, version: '1.9.0', program: failing });
    await page.getByText('crash looping').waitFor({ timeout: CRASH_LOOP_MS });
    await page.waitForTimeout(CRASH_LOOP_MS / 2);
  } finally {
    clearInterval(traffic);
    rmSync(folder, { recursive: true });
  }
}

/**
 * Saves a WebP, which is a third of the size of a PNG. Playwright cannot write WebP, so this uses
 * CDP.
 */
async function take(page: Page, name: string): Promise<void> {
  const session = await page.context().newCDPSession(page);
  const options = { format: 'webp', quality: QUALITY } as const;
  const { data } = await session.send('Page.captureScreenshot', options);
  writeFileSync(join(out, name), Buffer.from(data, 'base64'));
  process.stderr.write(`${join(out, name)}\n`);
}

/** Gives the statechart the whole window. */
async function enlargeChart(page: Page): Promise<void> {
  await page.locator('svg.chart').waitFor();
  await page.keyboard.press('f');
  await page.evaluate('document.activeElement.blur()');
  await page.mouse.move(0, 0);
  await page.waitForTimeout(SETTLED_MS);
}

/** Shows which transitions of the manual's checkout machine the generated tests took. */
async function takeCoverage(browser: Browser, home: string): Promise<void> {
  const machine = join(ROOT, 'specs/examples/checkout/checkout.machine.ts');
  await mesh(home, 'machine', 'test', machine, '--guess', '--coverage');
  process.env['MESH_HOME'] = home;
  const tree = await startTree(
    { id: 'shop', children: [{ id: 'checkout', logic: checkoutMachine }] },
    { inspect: true },
  );
  const { page } = await openPage(tree.inspector.url, browser, { viewport: COVERAGE_SIZE });
  await page.getByRole('link', { name: 'Machines' }).click();
  await page.getByRole('button', { name: 'Coverage' }).click();
  await page.getByText('checkout', { exact: true }).first().click();
  await enlargeChart(page);
  await take(page, 'coverage.webp');
  await tree.stop();
}

/** Shows the manual's checkout machine under plain `createActor`, after its first payment has failed. */
async function takeApp(browser: Browser): Promise<void> {
  const inspector = await startListening({ listen: { port: 0 }, allowSend: false }, () => {});
  const { page } = await openPage(inspector.invite(), browser, { viewport: APP_SIZE });
  const inspect = connectInspector({ name: 'shop', url: inspector.appsUrl });
  const results = [
    () => Promise.reject(new Error('The card was declined.')),
    () => new Promise(() => {}),
  ];
  const charge = fromPromise(async () => results.shift()?.()) as never;
  const checkout = createActor(checkoutMachine.provide({ actors: { charge } }), {
    inspect,
  }).start();
  await page.getByRole('treeitem').filter({ hasText: 'checkout' }).click();

  const add = (cents: number) => ({ type: 'add', cents }) as const;
  for (const event of [add(1_299), add(450), { type: 'pay' }, { type: 'retry' }] as const) {
    checkout.send(event);
    await page.waitForTimeout(SETTLED_MS);
  }
  await page.evaluate('document.activeElement.blur()');
  await page.mouse.move(0, 0);
  await take(page, 'watch.webp');
  checkout.stop();
  await inspector.close();
}

/** Builds the chat of docs/live-actors.md on this clone's sources, with the inspector turned on. */
async function buildChat(cwd: string): Promise<void> {
  for (const { path, text } of blocksOf(readFileSync(join(ROOT, 'docs/live-actors.md'), 'utf8'))) {
    const source = text
      .replace('mycelium-actors/client', join(ROOT, 'runtime/library/live/client.ts'))
      .replace('mycelium-actors', join(ROOT, 'runtime/index.ts'))
      .replace("'chat.sqlite'", '$&, inspect: true')
      .replace('`Listening on ${port}`', 'port, tree.inspector.url');
    if (path !== undefined) writeFileSync(join(cwd, path), source);
  }
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }');
  const run = execa({ cwd });
  await run`npm install --ignore-scripts ${join(ROOT, 'node_modules/xstate')} ${CHAT_PACKAGES.split(' ')}`;
  await run`npx esbuild page.jsx --bundle --jsx=automatic --outfile=public/page.js`;
  writeFileSync(
    join(cwd, 'public/index.html'),
    '<!doctype html><script defer src="page.js"></script>',
  );
}

/** Shows two users' pages next to the room's statechart, while a refund waits for approval. */
async function takeChat(browser: Browser, cwd: string): Promise<void> {
  await buildChat(cwd);
  const env = { ...process.env, PORT: '0' };
  using server = spawn(process.execPath, ['server.js'], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const [line] = await once(server.stdout, 'data', { signal: AbortSignal.timeout(READY_MS) });
  const [port, url = ''] = String(line).trim().split(' ');
  const open = async (at: string, viewport = CHAT_SIZE) =>
    (await openPage(at, browser, { viewport })).page;
  const ann = await open(`http://127.0.0.1:${port}/?user=ann`);
  const manager = await open(`http://127.0.0.1:${port}/?user=manager`);
  const inspector = await open(url, SIZE);
  await ann.fill('input', 'I want a refund');
  await ann.press('input', 'Enter');
  await manager.getByText('Approve $20').waitFor();
  await inspector.getByRole('treeitem').filter({ hasText: 'lobby' }).first().click();
  await inspector.setViewportSize(CHART_SIZE);
  await enlargeChart(inspector);
  const figure = async (page: Page, caption: string) =>
    `<fieldset><legend>${caption}</legend><img src="data:image/png;base64,${(await page.screenshot()).toString('base64')}"></fieldset>`;
  const sheet = await open('about:blank', SHEET_SIZE);
  await sheet.setContent(`<body style="display: flex; font: 16px sans-serif">
    <div>${await figure(ann, 'Ann')}${await figure(manager, 'The manager')}</div>${await figure(inspector, 'The inspector')}`);
  await take(sheet, 'chat.webp');
}

async function composeExample(browser: Browser, url: string): Promise<Page> {
  const { page } = await openPage(url, browser, { viewport: EXAMPLE_SIZE });
  const { page: guest } = await openPage(url, browser);
  await signUp(page, 'ann');
  await signUp(guest, 'bob');

  for (const prompt of ['What can you do?', 'Where is order 1017?']) {
    await startRun(page, prompt);
    await untilIdle(page);
  }
  await startRun(page, 'Write the weekly report');
  await startRun(page, 'The teapot arrived broken. Refund order 1042.');

  await share(page, 'bob');
  await guest.goto(page.url());
  await page.locator('.presence').getByLabel('bob').waitFor();
  await page.getByRole('button', { name: 'Approve' }).waitFor();
  await page.getByRole('heading').click();
  return page;
}

async function takeExample(browser: Browser, folder: string): Promise<void> {
  const running = spawn('npm', ['run', '-s', 'example'], {
    cwd: ROOT,
    env: {
      ...process.env,
      PORT: '0',
      MESH_DATA_DIR: folder,
      // Vite sets this variable to production when it builds a page in this process.
      NODE_ENV: undefined,
      MODEL_URL: undefined,
      SHOP_URL: undefined,
    },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  try {
    for await (const line of createInterface({ input: running.stdout })) {
      const [, url] = /^page +(\S+)/.exec(line) ?? [];
      if (url) return await take(await composeExample(browser, url), 'agent-service.webp');
    }
    throw new Error('The example application exited before it printed its address.');
  } finally {
    running.kill();
  }
}

async function takeMesh(browser: Browser): Promise<void> {
  const command = [MESH, 'dev', '--ephemeral', '--port', '0', '--allow-send'];
  const running = spawn(process.execPath, command, { stdio: ['ignore', 'ignore', 'pipe'] });
  try {
    const { url, edge, home } = await upAt(running);
    const { page } = await openPage(url, browser, { viewport: SIZE });
    await page.getByRole('link', { name: 'hello', exact: true }).waitFor();
    await composeFlows(page);
    await take(page, 'flows.webp');
    if (flags['only-flows']) return;

    if (!flags['skip-apps']) {
      await page.getByRole('link', { name: 'Apps' }).click();
      await composeApps(page, home, edge);
      await take(page, 'apps.webp');
    }
    await page.getByRole('link', { name: 'Actors' }).click();
    await composeActor(page, home);
    await take(page, 'screenshot.webp');
  } finally {
    running.kill('SIGINT');
  }
}

await using browser = await launchBrowser();
if (!flags['only-flows']) {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'screenshot-'));
  await takeCoverage(browser, folder.path);
  await takeApp(browser);
  await takeChat(browser, folder.path);
  await takeExample(browser, folder.path);
}
if (!flags['only-library']) await takeMesh(browser);
