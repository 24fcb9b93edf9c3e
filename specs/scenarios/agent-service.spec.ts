/**
 * Copies the example application out of the clone, as its README says, and uses it in Chromium. Each kill happens while
 * the oracle holds a request open or the run waits for a user, so no result depends on timing.
 * @module-tag nightly
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { launchBrowser, openPage } from '../support/browser.ts';
import { ROOT, builtPackage, needsRegistry } from '../support/built-package.ts';
import { API_KEY, FRAGMENT, refundTurn, startOracle } from '../support/live/desk-oracle.ts';
import {
  PASSWORD,
  press,
  say,
  share,
  signUp,
  startRun,
  untilIdle,
} from '../support/live/desk-page.ts';
import { end, mesh, meshUp } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually, until, untilPrinted } from '../support/until.ts';

const EXAMPLE = join(ROOT, 'specs/examples/agent-service');
const PATH = `${dirname(process.execPath)}:${process.env['PATH']}`;
const INVITE_CODE = 'an-invite-for-specs';
/** Only a failure waits this long for the page. */
const PAGE_TIMEOUT_MS = 300_000;

const TOOL = 'actors/tool.machine.ts';
const sound = readFileSync(join(EXAMPLE, TOOL), 'utf8');
/** It throws on the shop's answer, when the money has already been paid. */
const buggy = sound.replace(
  '=> event.output',
  "=> (event.output.startsWith('Paid') ? event.receipt.trim() : event.output)",
);

const registry = await needsRegistry();
let folder, cwd, browser;

// npm needs the developer's settings for the registry, but not the conditions that select the sources.
const npm = (...args) => execa('npm', args, { cwd, env: { PATH, CI: '1', NODE_OPTIONS: '' } });

async function startService(env, [program, ...args] = [process.execPath, 'main.ts']) {
  const child = spawn(program, args, { cwd, env: { ...minimalEnv(), PATH, ...env } });
  const exited = once(child, 'exit');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text));
  await untilPrinted(
    child,
    () => /^inspector .*\n/m.test(output),
    () => output,
  );

  const [url, inspector] = output.match(/http:\S+/g);
  const kill = async (signal) => void (child.kill(signal), await exited);
  return {
    url,
    inspector,
    kill,
    output: () => output,
    [Symbol.asyncDispose]: () => kill('SIGTERM'),
  };
}

async function visit(stack, url) {
  const { page } = stack.use(
    await openPage('about:blank', browser, {
      viewport: { width: 760, height: 500 },
      locale: 'en-US',
    }),
  );
  page.setDefaultTimeout(PAGE_TIMEOUT_MS);
  await page.goto(url);
  return page;
}

const untilShown = (page, text) => page.getByText(text).first().waitFor();
const expectTexts = (page, selector, texts) =>
  eventually(async () => expect(await page.locator(selector).allTextContents()).toEqual(texts));
const expectTranscript = (page, texts) => expectTexts(page, '.transcript .text', texts);
const expectSpent = (page, tokens) =>
  expectTexts(page, 'aside label', [`${tokens.toLocaleString('en-US')} of 500,000 daily tokens`]);

it('pins the versions with which the example runs in the clone', () => {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(`${EXAMPLE}/package.json`));
  const { packages } = JSON.parse(readFileSync(`${ROOT}package-lock.json`));
  for (const [name, version] of Object.entries({ ...dependencies, ...devDependencies }))
    expect(version, name).toBe(packages[`node_modules/${name}`].version);
});

it("stores the demo's data outside the folder that users copy, and moves earlier data there", async () => {
  using clone = scratch();
  const example = clone.file('specs/examples/agent-service');
  const { scripts } = JSON.parse(readFileSync(`${ROOT}package.json`));
  cpSync(`${ROOT}.ci/example.sh`, clone.file('.ci/example.sh'));
  put(example, {
    'package.json': JSON.stringify({ scripts: { start: 'cat "$MESH_DATA_DIR/runs"' } }),
    'data/runs': 'earlier',
  });
  const demo = (env = {}) =>
    execa('sh', ['-c', scripts.example], { cwd: clone.path, env: { MESH_DATA_DIR: '', ...env } });

  expect((await demo()).stdout).toBe('earlier');
  expect(existsSync(join(example, 'data'))).toBe(false);
  expect((await demo()).stdout).toBe('earlier');

  // If both folders exist, neither is overwritten.
  put(example, { 'data/runs': 'other' });
  expect(await demo()).toMatchObject({
    stdout: 'earlier',
    stderr: expect.stringContaining('MESH_DATA_DIR=data'),
  });
  expect((await demo({ MESH_DATA_DIR: 'data' })).stdout).toBe('other');
});

describe('a copy of the example application', { ...needs('chromium'), ...registry }, () => {
  beforeAll(async () => {
    folder = scratch();
    cwd = folder.file('desk');
    const filter = (path) => !/\/(data|dist|node_modules|\.env)$/.test(path);
    cpSync(EXAMPLE, cwd, { recursive: true, filter });

    const { stdout: packed } = await npm('pack', '--silent', (await builtPackage()).actors);
    await npm('install', '--no-audit', `./${packed}`);
    await npm('run', 'build');
    browser = await launchBrowser();
  });
  afterAll(async () => {
    await browser?.close();
    folder?.[Symbol.dispose]();
  });

  it('passes its type check and its own tests', async () => {
    await npm('run', 'types');
    expect((await npm('test')).stdout).toMatch(/pass [1-9]\d/);
  });

  it('starts with the inspector, and with a simulator that says so and sometimes fails', async () => {
    await using service = await startService({ PORT: '0' }, ['npm', 'start']);
    await using stack = new AsyncDisposableStack();
    const ann = await visit(stack, service.url);
    await signUp(ann, 'ann');

    await untilShown(ann, 'Simulator');
    await press(ann, 'Refund order 1042');
    await press(ann, 'Approve');
    await untilShown(ann, 'Refunded $42 for order 1042 (simulated). Is there');
    expect(service.output()).toContain('status 503');

    const env = {
      ...minimalEnv(),
      PORT: new URL(service.url).port,
      MESH_DATA_DIR: folder.file('second'),
    };
    const second = execa(process.execPath, ['main.ts'], { cwd, env, extendEnv: false });
    await expect(second).rejects.toThrow('Set PORT');

    const inspector = await visit(stack, service.inspector);
    await inspector.getByRole('treeitem').filter({ hasText: 'account' }).first().waitFor();
  });

  it('agrees with the oracle through kills, an outage, a cancellation and the end of the budget', async () => {
    using oracle = await startOracle();
    await using stack = new AsyncDisposableStack();
    const data = folder.file('data');
    const env = { ...oracle.env, PORT: String(await freePort()), MESH_DATA_DIR: data };
    let service = stack.use(await startService(env));
    async function killAndStart(changes = {}) {
      await service.kill('SIGKILL');
      Object.assign(oracle, changes);
      service = stack.use(await startService(env));
    }

    // One turn is killed in a reply, before its approval, and after the shop has paid.
    const ann = await visit(stack, service.url);
    await signUp(ann, 'ann');
    oracle.model = 'stalling';
    await startRun(ann, 'Refund 1');
    await expectTexts(ann, '.draft', [FRAGMENT]);
    await killAndStart({ model: 'up' });
    await expectTexts(ann, 'nav .badge', ['Needs approval']);
    await untilShown(ann, '50,000 tokens reserved');
    await killAndStart({ isShopStalling: true });
    await press(ann, 'Approve');
    await until(() => oracle.refunds.size === 1);
    await killAndStart({ isShopStalling: false });
    const transcript = refundTurn(1);
    await expectTranscript(ann, transcript);
    expect(oracle.refundRequests).toBeGreaterThan(1);

    // Another user sees the run only after it is shared.
    const bob = await visit(stack, ann.url());
    await signUp(bob, 'bob');
    await untilShown(bob, 'no access');
    await share(ann, 'bob');
    await bob.reload();
    await ann.locator('.presence').getByLabel('bob').waitFor();
    await expectTranscript(bob, transcript);
    await expectTexts(bob, 'nav a', []);
    await press(bob, 'Sign out');

    // The provider is down, then breaks off its replies, and then recovers.
    oracle.model = 503;
    await say(ann, 'Refund 2');
    await untilShown(ann, 'Retrying the model');
    await untilShown(ann, 'status 503');
    oracle.model = 'breaking';
    await expectTexts(ann, '.draft', [FRAGMENT]);
    await until(() => service.output().includes('ended without a finish reason'));
    oracle.model = 'up';
    await press(ann, 'Reject');
    transcript.push(...refundTurn(2, 'The user rejected this action.'));
    await expectTranscript(ann, transcript);
    await expectSpent(ann, oracle.billed);

    // A refused key is not tried again.
    Object.assign(oracle, { model: 401, failures: 0 });
    await say(ann, 'Refund 3');
    transcript.push('Refund 3', 'The model answered with status 401.');
    await expectTranscript(ann, transcript);
    expect(oracle.failures).toBe(1);

    // Stopping a turn closes its request.
    oracle.model = 'stalling';
    await say(ann, 'Refund 4');
    await expectTexts(ann, '.draft', [FRAGMENT]);
    await press(ann, 'Stop');
    await until(() => oracle.stalled === 0);
    await expectTranscript(ann, [...transcript, 'Refund 4', FRAGMENT, 'Stopped.']);
    await expectTexts(ann, '.presence .avatar', ['an']);

    // One run uses up the budget, so the next does not reach the provider.
    Object.assign(oracle, { model: 'up', tokensPerReply: 500_000 });
    await say(ann, 'Refund 5');
    await untilIdle(ann);
    await startRun(ann, 'Refund 6');
    await expectTranscript(ann, ['Refund 6', expect.stringContaining('budget')]);
    await expectTexts(ann, 'nav a', ['Refund 6', 'Refund 1']);
    await expectSpent(ann, oracle.billed + 3);
    expect([...oracle.refunds.values()]).toEqual([1]);

    await service.kill('SIGKILL');
    const [cookie] = await ann.context().cookies();
    const written = readdirSync(data, { withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ name }) => readFileSync(join(data, name), 'latin1'))
      .join(service.output());
    const texts = ['Refund 6', API_KEY, PASSWORD, cookie.value];
    expect(texts.filter((text) => written.includes(text))).toEqual(['Refund 6']);
  });

  it('suspends a run in a release with a bug, and continues it in the release with the fix', async () => {
    using oracle = await startOracle();
    await using stack = new AsyncDisposableStack();
    const options = { cwd, env: { MESH_HOME: folder.file('home') } };
    const { child, edgeUrl } = await meshUp(options, '--port', '0');
    stack.defer(() => end(child, 'SIGTERM'));
    async function run(...args) {
      const { exitCode, stdout, stderr } = await mesh(args, options);
      expect(exitCode, stderr).toBe(0);
      return stdout;
    }

    await npm('prune', '--omit=dev', '--no-audit');
    const variables = Object.entries({ ...oracle.env, INVITE_CODE });
    put(cwd, { [TOOL]: buggy, '.env': variables.map((pair) => pair.join('=')).join('\n') });
    await run('secret', 'set', 'desk', '--env-file', '.env');
    await run('run', 'desk', '.');

    const ann = await visit(stack, `http://desk.localhost:${new URL(edgeUrl).port}/`);
    const uninvited = await fetch(`${edgeUrl}/desk/api/session/sign-up`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ name: 'eve', password: PASSWORD }),
    });
    expect(await uninvited.text()).toContain('invite code');
    await signUp(ann, 'ann', INVITE_CODE);
    await startRun(ann, 'Refund 8');
    await untilShown(ann, 'Needs approval');

    await startRun(ann, 'Refund 7');
    await press(ann, 'Approve');
    await until(() => oracle.refunds.size === 1);
    await eventually(async () => {
      expect(await run('cluster', 'ls', '--app', 'desk')).toMatch(/desk\/run\/ann\.[^]*'trim'/);
    });
    await expectTranscript(ann, refundTurn(7).slice(0, 4));
    await untilShown(ann, 'This run is suspended');
    await expectTexts(ann, 'nav .badge.suspended', ['Suspended']);

    put(cwd, { [TOOL]: sound });
    await run('run', 'desk', '.');
    await expectTranscript(ann, refundTurn(7));
    await untilIdle(ann);

    // The other run has waited for its approval through the release.
    await ann.getByRole('link', { name: 'Refund 8' }).click();
    await press(ann, 'Approve');
    await expectTranscript(ann, refundTurn(8));
    await expectSpent(ann, oracle.billed);
    expect([...oracle.refunds.values()]).toEqual([7, 8]);
    expect(await run('logs', 'desk')).not.toContain('?token=');
  });
});
