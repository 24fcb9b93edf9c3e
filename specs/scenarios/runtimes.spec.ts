/** Each row of the table in docs/runtimes.md, with the packed `mycelium-actors` in a project outside of the clone. */
import { once } from 'node:events';
import { cpSync, globSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { execa } from 'execa';
import { beforeAll, describe, expect, it } from 'vitest';
import * as actors from '../../runtime/actors.ts';
import { COMMANDS } from '../../runtime/cli/command-table.ts';
import { LIBRARY_COMMANDS } from '../../runtime/library/commands/command-table.ts';
import { launchBrowser, openPage } from '../support/browser.ts';
import { ROOT, needsRegistry } from '../support/built-package.ts';
import { runDocument } from '../support/docs/run-document.ts';
import { faultsOf } from '../support/inspector/page-world.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';
import { builtDist } from '../support/types/compile.ts';

const registry = await needsRegistry();
const manual = readFileSync(join(ROOT, 'docs/runtimes.md'), 'utf8');
const UNSUPPORTED = 'MESH_ERR_SUPERVISOR_RUNTIME_UNSUPPORTED';
let project, env;

const run = (program, args, more = {}) =>
  execa(program, args, { cwd: project.path, env: { ...env, ...more }, extendEnv: false });
const nodeOf = (major) => project.file(`node_modules/node-${major}-${process.arch}/bin/node`);

async function follow(title) {
  const section = manual.split('\n## ').find((text) => text.startsWith(title));
  expect(await runDocument(section, { cwd: project.path, env })).toEqual([]);
}

async function install() {
  project = scratch();
  builtDist();
  const packed = await execa(process.execPath, [join(ROOT, '.ci/pack-actors.ts'), project.path]);
  cpSync(join(ROOT, 'specs/support/runtimes'), project.path, { recursive: true });
  const args = ['install', '--ignore-scripts', '--no-audit', '--no-fund', packed.stdout];
  await execa('npm', args, { cwd: project.path });
  // The old versions of Node must run only where a spec names them.
  rmSync(project.file('node_modules/.bin/node'));
  symlinkSync(join(ROOT, 'node_modules/vite'), project.file('node_modules/vite'));
  const bins = [project.file('node_modules/.bin'), dirname(process.execPath)];
  env = {
    ...minimalEnv(),
    PATH: [...bins, process.env['PATH']].join(':'),
    HOME: project.file('home'),
    NO_COLOR: '1',
    DENO_NO_UPDATE_CHECK: '1',
    npm_config_offline: 'true',
    npm_config_update_notifier: 'false',
  };
  return () => project[Symbol.dispose]();
}

/** Each counter adds one, crashes and adds one. A durable counter keeps its count, also from the run before. */
const seenInRun = (number) => ({
  plain: 1,
  durable: 2 * number,
  thread: 1,
  'keyed/a': 2 * number,
  page: 200,
  testTree: 1,
  modelTest: 1,
});

const programWith = (journal, lateErrors) => `
import { restartsAfter, useEverything } from './everything.mjs';
const seen = await useEverything('${journal}');
console.log(JSON.stringify({ ...seen, late: await restartsAfter(${JSON.stringify(lateErrors)}) }));`;

const JEST_TESTS = `
import { jest } from '@jest/globals';
import { startTree } from 'mycelium-actors';
import { createMachine, waitFor } from 'xstate';
import { useEverything } from './everything.mjs';

test('runs every part', async () => {
  expect(await useEverything('jest.sqlite')).toEqual(${JSON.stringify(seenInRun(1))});
}, 250_000);

test('follows fake timers', async () => {
  jest.useFakeTimers();
  const logic = createMachine({ initial: 'a', states: { a: { after: { 3_600_000: 'b' } }, b: {} } });
  const tree = await startTree({ id: 'top', children: [{ id: 'a', logic }] });
  await jest.advanceTimersByTimeAsync(3_600_000);
  await waitFor(tree.actor('top/a'), ({ value }) => value === 'b');
  await tree.stop();
}, 50_000);`;

const TS_JEST_TESTS = `
import { expect, it } from '@jest/globals';
import { modelTests, startTestTree } from 'mycelium-actors/testing';
import { assign, createMachine } from 'xstate';

const door = createMachine({ context: { at: 0 }, on: { push: { actions: assign({ at: () => Date.now() }) } } });
for (const { name, run } of modelTests(door, { durable: true, snapshot: { file: 'door.behaviour' } }).cases) it(name, run);

it('follows the clock', async () => {
  const tree = await startTestTree({ id: 'app', children: [{ id: 'door', logic: door }] }, { now: 5 });
  await tree.advance(10);
  tree.send('app/door', { type: 'push' });
  await tree.settle();
  expect(tree.snapshotOf('app/door')?.context.at).toBe(15);
  await tree.stop();
});`;

/** Node strips the types of the first file. The enum in the second needs the fallback loader. */
const TYPED_MACHINES = {
  'door.ts': `
import { createMachine } from 'xstate';
const initial: string = 'shut';
export const door = createMachine({ id: 'door', initial, states: { shut: { on: { push: 'open' } }, open: {} } });`,
  'enum.ts': "enum Side { Left }\nexport { door } from './door';",
};

const STORE_COUNTERS = `
import { startTree } from 'mycelium-actors';
import { counter } from './counter.mjs';
const durable = { id: 'durable', logic: counter, resume: 'snapshot' };
const keyed = { id: 'keyed', type: 'supervisor', strategy: 'simple_one_for_one', keyed: {}, children: [durable] };
const tree = await startTree({ id: 'top', children: [durable, keyed] }, { journal: 'shop.sqlite' });
for (const path of ['top/durable', 'top/keyed/a']) await tree.ask(path, { type: 'add' }, { timeoutMs: 50_000 });
await tree.stop();`;

describe('mycelium-actors', registry, () => {
  beforeAll(install);

  it.each([
    ...repetitions([], [['the pinned Node', () => [process.execPath], ['reject', 'throw']]]),
    ['the oldest Node', () => [nodeOf(26)], ['reject', 'throw']],
    ['Deno', () => ['deno', 'run', '--allow-all'], ['reject']],
  ])('restarts each kind of actor on %s, and resumes in a second run', async (name, how, late) => {
    const [program, ...flags] = how();
    put(project.path, { 'all.js': programWith(`${name}.sqlite`, late) });
    for (const number of [1, 2]) {
      const { stdout, stderr } = await run(program, [...flags, 'all.js']);
      expect(JSON.parse(stdout)).toEqual({ ...seenInRun(number), late: late.length });
      expect(stderr).toBe('');
    }
  });

  it('needs no permission on Deno without a journal', async () => {
    await follow('Deno');
    expect(await run(nodeOf(26), ['main.js'])).toMatchObject({ stdout: 'active', stderr: '' });
  });

  it('declares the oldest Node that is tested', async () => {
    const { stdout } = await run(nodeOf(26), ['--print', 'process.versions.node']);
    const { engines } = JSON.parse(
      readFileSync(project.file('node_modules/mycelium-actors/package.json'), 'utf8'),
    );
    expect(engines.node).toBe(`>=${stdout.replace(/\.\d+$/, '')}`);
  });

  it.each(['', '/testing'])('names the required version on Node 20: %j', async (entry) => {
    const args = ['--input-type=module', '--eval', `import 'mycelium-actors${entry}'`];
    await expect(run(nodeOf(20), args)).rejects.toThrow(
      new RegExp(`This is Node 20.*need Node 26\\.5[^]*${UNSUPPORTED}`),
    );
  });

  it('runs in Jest, which needs its flag', async () => {
    await follow('Jest');
    await expect(run('jest', ['restart'])).rejects.toThrow(
      /Without the flag, Jest reports\s+"(.*?)"/.exec(manual)[1],
    );
    put(project.path, { 'all.test.js': JEST_TESTS });
    await run('jest', ['all.test'], { NODE_OPTIONS: '--experimental-vm-modules' });
  });

  // The spec before this one also runs the library in Jest.
  it(
    'runs in a default ts-jest project, with the configuration in the manual',
    NIGHTLY,
    async () => {
      const [lines] = /^extensionsToTreatAsEsm[^`]*/m.exec(manual);
      put(project.path, {
        'typed/package.json': '{}',
        'typed/tsconfig.json':
          '{ "compilerOptions": { "target": "es2016", "module": "commonjs", "esModuleInterop": true, "strict": true, "skipLibCheck": true } }',
        'typed/jest.config.js': "module.exports = { preset: 'ts-jest' };",
        'typed/older.config.js': `module.exports = { preset: 'ts-jest', ${lines} };`,
        'typed/door.test.ts': TS_JEST_TESTS,
      });
      const jest = [
        '--experimental-vm-modules',
        'node_modules/jest/bin/jest.js',
        '--no-cache',
        '-c',
      ];
      for (const [node, config] of [
        [process.execPath, 'jest'],
        [nodeOf(26), 'older'],
      ])
        expect((await run(node, [...jest, `typed/${config}.config.js`])).stderr).toContain(
          '4 passed',
        );
    },
  );

  it('adds no more to a browser bundle than the manual states', async () => {
    put(project.path, { 'size.js': "export { startTree } from 'mycelium-actors';" });
    const flags = ['--bundle', '--minify', '--format=esm', '--external:xstate'];
    const { stdout } = await run('esbuild', ['size.js', ...flags]);
    const [, kilobytes] = /adds (\d+) KB/.exec(manual);
    expect(gzipSync(stdout).length).toBeLessThanOrEqual(kilobytes * 1024);
  });

  it('adds no more for connectInspector than the manual states, and nothing without it', async () => {
    const bundled = async (name) => {
      put(project.path, { 'size.js': `export { ${name} } from 'mycelium-actors/client';` });
      const flags = ['--bundle', '--minify', '--format=esm', '--external:xstate'];
      return (await run('esbuild', ['size.js', ...flags])).stdout;
    };
    const [, kilobytes] = /adds (\d+) KB/.exec(
      readFileSync(join(ROOT, 'docs/inspector.md'), 'utf8'),
    );
    expect(gzipSync(await bundled('connectInspector')).length).toBeLessThanOrEqual(
      kilobytes * 1024,
    );
    expect(await bundled('connect')).not.toMatch(/WebSocket|passw/);
  });

  describe('the command', () => {
    const withNode = (major) => ({ PATH: `${dirname(nodeOf(major))}:${env.PATH}` });
    const command = (line, major = 26) => run('mycelium-actors', line.split(' '), withNode(major));
    const json = async (line) => JSON.parse((await command(`${line} --json`)).stdout);
    const failure = (line, major) => command(line, major).catch((error) => error);

    beforeAll(() => void put(project.path, { ...TYPED_MACHINES, 'store.js': STORE_COUNTERS }));

    it('runs through npx, and names the required version on Node 20', async () => {
      const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
      expect((await run('npx', ['mycelium-actors', '--version'])).stdout).toContain(version);
      expect(await failure('--version', 20)).toMatchObject({
        exitCode: 1,
        stderr: expect.stringMatching(/^error: .* needs Node 26\.5 or newer, and this is 20/),
      });
    });

    it('draws, checks and tests a TypeScript machine', async () => {
      expect((await command('machine graph enum.ts --format svg')).stdout).toContain('<svg');
      await command('machine graph door.ts -o door.json');
      expect((await command('machine check door.json door.ts')).stdout).toContain('can continue');
      expect(await json('machine test door.ts')).toMatchObject({ covered: 1, total: 1 });
    });

    it('serves the inspector until SIGTERM', async ({ onTestFinished }) => {
      const serving = command('inspect open door.ts');
      onTestFinished(() => void serving.kill());
      const [url] = await Promise.race([once(serving.stdout, 'data'), serving]);
      expect((await fetch(String(url))).status).toBe(200);

      serving.kill();
      expect((await serving).exitCode).toBe(0);
    });

    it('reads and changes stored actors', async () => {
      await run(nodeOf(26), ['store.js']);
      const actor = await json('journal show shop.sqlite top/durable');
      expect(actor.snapshot.context).toEqual({ n: 1 });

      await command('journal discard shop.sqlite top/durable');
      expect(await json('journal ls shop.sqlite')).toMatchObject([{ path: 'top/durable' }]);
      expect(await command('cluster ls shop.sqlite --find a')).toMatchObject({
        stdout: expect.stringContaining('top/keyed/a'),
        stderr: '',
      });
    });

    it.each([
      ['cluster ls --app shop', 2, "unknown option '--app'"],
      ['cluster ls', 2, 'Specify the journal, or set DATABASE_URL.'],
      ['machine graph rollout', 3, 'Give the path of a module'],
      ['cluster ls postgres://127.0.0.1:9/shop', 1, 'npm install pg'],
    ])('rejects `%s` with a code that it can explain', async (line, exitCode, text) => {
      const failed = await failure(line);
      expect(failed).toMatchObject({ exitCode, stderr: expect.stringContaining(text) });

      const [, explain] = /\(npx mycelium-actors (explain \w+)\)$/.exec(failed.stderr);
      expect(await json(explain)).toMatchObject({ exitCode });
    });

    it('is the only command that the package names, and has every subcommand that is named', () => {
      const code = globSync(project.file('node_modules/mycelium-actors/**/*.{js,d.ts,html}'))
        .map((path) => readFileSync(path, 'utf8').replaceAll(/\n\s*\* /g, ' '))
        .join('\n');
      const words = new Set(COMMANDS.map(({ name }) => name.split(' ')[0]));
      const meshCommand = new RegExp(
        `\\bmesh (?:(?:${[...words].join('|')})\\b|--|\\$).{0,40}`,
        'g',
      );
      expect(code.match(meshCommand)).toBeNull();

      const own = ['help', ...LIBRARY_COMMANDS.flatMap(({ name }) => [name, name.split(' ')[0]])];
      const named = code.match(/(?<=npx mycelium-actors )[a-z]+(?: [a-z][a-z-]+)?/g);
      expect(named).toContain('cluster resume');
      expect(named.filter((name) => !own.includes(name))).toEqual([]);
    });
  });

  describe('in a browser', needs('chromium'), () => {
    let browser, origin;

    beforeAll(async () => {
      await follow('Browsers');
      await run('esbuild', ['page.mjs', '--bundle', '--format=esm', '--outfile=out/page.js']);
      await run('esbuild', ['strict-mode.jsx', '--bundle', '--jsx=automatic', '--outdir=out']);
      const pageWith = (src) => `<div id="root"></div><script type="module" src="${src}"></script>`;
      put(project.path, {
        'index.html': pageWith('./app.jsx'),
        'out/app.html': pageWith('./app.js'),
        'out/page.html': pageWith('./page.js'),
        'out/strict-mode.html': pageWith('./strict-mode.js'),
      });
      const vite = ['node_modules/vite/bin/vite.js', 'build', '--base=./', '--logLevel=warn'];
      expect(await run(process.execPath, vite)).toMatchObject({ stdout: '', stderr: '' });
      const server = createServer(({ url }, response) => {
        if (!/\.(js|html)$/.test(url)) return void response.end();
        response.setHeader('content-type', url.endsWith('.js') ? 'text/javascript' : 'text/html');
        response.end(readFileSync(project.file(url)));
      }).listen(0, '127.0.0.1');
      await once(server, 'listening');
      origin = `http://127.0.0.1:${server.address().port}`;
      browser = await launchBrowser();
      return () => browser.close().finally(() => server.close());
    });

    async function check(name, argument) {
      await using opened = await openPage(`${origin}/out/page.html`, browser);
      const result = await opened.page.evaluate(`checks.${name}(${JSON.stringify(argument)})`);
      expect(opened.errors).toEqual([]);
      return result;
    }

    it.each([
      ['esbuild', 'out/app.html'],
      ['Vite', 'dist/index.html'],
    ])('renders an actor with useSelector across a restart, built by %s', async (_, path) => {
      await using opened = await openPage(`${origin}/${path}`, browser);
      const { page, errors } = opened;
      const warnings = [];
      page.on('console', (message) => warnings.push(message.text()));
      for (const [button, count] of [
        ['Add', 1],
        ['Add', 2],
        ['Crash', 0],
        ['Add', 1],
      ]) {
        await page.getByText(button).click();
        await page.locator(`output:text-is("${count}")`).waitFor();
      }
      expect(errors).toEqual([]);
      expect(warnings).toEqual([expect.stringContaining('Something broke.')]);
    });

    it('shows a React app in Strict Mode once, in the page of inspect listen', async ({
      onTestFinished,
    }) => {
      const serving = run(
        'mycelium-actors',
        'inspect listen --port 0 --allow-send --json'.split(' '),
      );
      onTestFinished(() => (serving.kill(), serving));
      const [printed] = await Promise.race([once(serving.stdout, 'data'), serving]);
      const { url, appsUrl } = JSON.parse(printed);
      await using inspector = await openPage(url, browser);
      const { page } = inspector;
      await page.getByText(`url: '${appsUrl}'`).waitFor();
      expect(await faultsOf(page)).toEqual([]);

      await using app = await openPage(`${origin}/out/strict-mode.html#${appsUrl}`, browser);
      await page.getByRole('treeitem', { name: /lamp/ }).click();
      await page.getByText('is false').waitFor();
      await app.page.getByRole('button', { name: 'off' }).click();
      await page.locator('.state.lit[data-state=on]').waitFor();
      await page.getByText('2 steps').waitFor();
      const names = () => page.getByRole('treeitem').allInnerTexts();
      expect(await names()).toEqual(
        ['web', 'lamp', 'bulb'].map((name) => expect.stringContaining(name)),
      );

      await page.getByRole('button', { name: 'press', exact: true }).click();
      await page.getByRole('button', { name: 'Send press' }).click();
      await app.page.getByRole('button', { name: 'off' }).waitFor();
      await app.page.getByRole('button', { name: 'Remove' }).click();
      await page.getByRole('treeitem', { name: /Ended \(2\)/ }).waitFor();
      expect([...app.errors, ...inspector.errors]).toEqual([]);
    });

    it('shows each incarnation to @statelyai/inspect, and starts from a stored snapshot', async () => {
      const seen = await check('crashWithInspector');
      expect(seen).toEqual({ n: 1, restored: 1, actors: 2, counts: [1, 2, 1] });
    });

    it('yields to the page while an actor is busy', async () => {
      expect(await check('stopBusyActor')).toBe('shutdown');
    });

    it.each([
      'journal',
      'journal for top/a',
      'inspector server',
      'worker thread',
      'keyed supervisor',
    ])('names what is not available: %s', async (what) => {
      expect(await check('refusal', what)).toEqual({
        code: UNSUPPORTED,
        message: expect.stringContaining(`${what} is not available in a browser`),
      });
    });

    it('exports the same names as in Node', async () => {
      expect((await check('exports')).toSorted()).toEqual(Object.keys(actors).toSorted());
    });
  });
});
