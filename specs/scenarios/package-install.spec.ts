/**
 * Each way in which people install the package, and then the whole main job with what is there: see docs/install.md.
 * @module-tag nightly
 */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { beforeAll, describe, expect, it } from 'vitest';
import { ROOT, builtPackage, needsRegistry } from '../support/built-package.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { Shell } from '../support/docs/shell.ts';
import { stepsOf } from '../support/docs/transcript.ts';
import { watchStderr } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { scratch, type Scratch } from '../support/scratch.ts';

const registry = await needsRegistry();
// Users do not set the export condition that selects the sources.
delete process.env['NODE_OPTIONS'];

const PROGRAM = `
import { startTree } from 'mycelium-mesh';
import { createMachine } from 'xstate';
const logic = createMachine({ id: 'm' });
const tree = await startTree({ id: 't', type: 'supervisor', children: [{ id: 'm', logic }] }, { inspect: true });
const page = await fetch(tree.inspector.url);
console.log(tree.snapshotOf('t/m').status, page.status);
await tree.stop();
`;
const TYPES = `
import { startMesh, type Mesh } from 'mycelium-mesh';
const mesh: Mesh = await startMesh({ home: 'x' });
export const url: string = mesh.edgeUrl;
`;
const VITEST =
  "declare module 'vitest' { export function it(name: string, run: () => unknown): void }";
const SERVER =
  "require('node:http').createServer((_, response) => response.end('hello')).listen(process.env.PORT, '127.0.0.1')";

function project(): Scratch {
  const folder = scratch();
  writeFileSync(folder.file('package.json'), '{ "type": "module", "private": true }');
  return folder;
}

/** Deploys an app to a mesh of its own, asks it, and opens the page. */
async function runMesh({ path, file }: Scratch, mesh: string): Promise<void> {
  writeFileSync(file('shop.cjs'), SERVER);
  const env = { MESH_HOME: file('home'), MESH_APPS_DIR: file('apps') };
  const up = execa(mesh, ['up', 'shop', 'shop.cjs', '--port', '0', '--nodes', '1'], {
    cwd: path,
    env,
    reject: false,
  });
  const waitForOutput = watchStderr(up);
  try {
    await waitForOutput('serves at');
    const output = await waitForOutput('It answers at');
    const [, url = ''] = /serves at (http:\S+?),/.exec(output) ?? [];
    expect(await (await fetch(`${url}/shop/`)).text()).toBe('hello');
    const { stdout } = await execa(mesh, ['inspect'], { cwd: path, env });
    expect((await fetch(stdout.trim())).status).toBe(200);
  } finally {
    up.kill('SIGTERM');
    await up;
  }
}

/** As a library: it runs, has its page, and its types. */
async function useLibrary({ path, file }: Scratch): Promise<void> {
  writeFileSync(file('program.mjs'), PROGRAM);
  const { stdout } = await execa(process.execPath, ['program.mjs'], { cwd: path });
  expect(stdout).toBe('active 200');
  writeFileSync(file('types.mts'), TYPES);
  const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
  const flags = ['--strict', '--noEmit', '--module', 'nodenext', '--target', 'es2024'];
  const checked = await execa(process.execPath, [tsc, ...flags, 'types.mts'], {
    cwd: path,
    reject: false,
  });
  expect(checked.stdout).toBe('');
}

const QUIET = ['--no-audit', '--no-fund'];

describe('the package', registry, () => {
  let tarball, actors;
  beforeAll(async () => void ({ tarball, actors } = await builtPackage()));

  describe('in an npm project with the newest xstate and TypeScript', () => {
    let folder;
    const run = (name, ...args) =>
      execa(folder.file(`node_modules/.bin/${name}`), args, { cwd: folder.path });
    beforeAll(async () => {
      folder = project();
      const packages = [tarball, 'xstate', 'typescript', 'esbuild', '--no-prefer-offline'];
      await execa('npm', ['install', ...QUIET, ...packages], { cwd: folder.path });
      return () => folder[Symbol.dispose]();
    });

    it('runs', async () => {
      await useLibrary(folder);
      await runMesh(folder, folder.file('node_modules/.bin/mesh'));
    });

    it('has one xstate, and compiles every example of the README', async () => {
      const { packages } = JSON.parse(readFileSync(folder.file('package-lock.json'), 'utf8'));
      const copies = Object.keys(packages).filter((path) => path.endsWith('/xstate'));
      expect(copies).toEqual(['node_modules/xstate']);
      const blocks = blocksOf(readFileSync(join(ROOT, 'README.md'), 'utf8'));
      const examples = blocks.filter(({ language }) => language === 'ts');
      expect(examples.length).toBeGreaterThan(0);
      cpSync(actors, folder.file('node_modules/mycelium-actors'), { recursive: true });
      // Examples import their neighbours, and the project has no test runner.
      cpSync(join(ROOT, 'specs/examples'), folder.file('specs/examples'), { recursive: true });
      for (const { path, text } of examples) writeFileSync(folder.file(path), text);
      writeFileSync(folder.file('vitest.d.ts'), VITEST);
      const flags = ['--strict', '--noEmit', '--allowImportingTsExtensions'];
      await run('tsc', ...flags, 'vitest.d.ts', ...examples.map(({ path }) => path));
    });

    it('runs in a program that esbuild bundled as CommonJS', async () => {
      writeFileSync(folder.file('app.js'), BUNDLED);
      await run('esbuild', 'app.js', '--bundle', '--platform=node', '--outfile=app.cjs');
      const { stdout } = await execa(process.execPath, ['app.cjs'], { cwd: folder.path });
      expect(stdout).toBe('active');
    });
  });

  it.each(['pnpm', 'yarn'])('runs when installed by %s', { tags: ['nightly'] }, async (manager) => {
    using folder = project();
    await execa('npx', ['--yes', manager, 'add', tarball, 'xstate'], { cwd: folder.path });
    await useLibrary(folder);
    await runMesh(folder, folder.file('node_modules/.bin/mesh'));
  });

  it('runs when installed globally by npm', async () => {
    using folder = project();
    const prefix = folder.file('global');
    await execa('npm', ['install', '-g', '--prefix', prefix, ...QUIET, tarball]);
    await runMesh(folder, join(prefix, 'bin', 'mesh'));
  });

  // npx installs the package as a project does.
  it('runs from npx', { tags: ['nightly'] }, async () => {
    using folder = project();
    const npx = await execa('npx', ['--yes', '--package', tarball, 'mesh', '--version'], {
      cwd: folder.path,
    });
    expect(npx.stdout).toMatch(/^\d+\.\d+\.\d+/);
  });
});

const BUNDLED = `
import { startTree } from 'mycelium-mesh';
import { createMachine } from 'xstate';
const logic = createMachine({ id: 'm' });
startTree({ id: 't', type: 'supervisor', children: [{ id: 'm', logic }] }).then(async (tree) => {
  console.log(tree.snapshotOf('t/m').status);
  await tree.stop();
});
`;

// For a git URL, npm clones, installs and packs. The specs of a fresh clone take the same steps for each commit.
describe('the repository', { ...registry, tags: ['nightly'] }, () => {
  it('runs when installed by npm from its git URL', async () => {
    using folder = project();
    await execa('npm', ['install', ...QUIET, `git+file://${ROOT}`], { cwd: folder.path });
    await useLibrary(folder);
    await runMesh(folder, folder.file('node_modules/.bin/mesh'));
  });
});

describe('a fresh clone', registry, () => {
  let folder, clone, env;
  beforeAll(async () => {
    folder = project();
    clone = folder.file('clone');
    await execa('git', ['clone', '--quiet', ROOT, clone]);
    // It starts with the machine's own Node, which may be as old as 20.
    const paths = process.env['PATH'].split(':').filter((path) => !path.includes('node_modules'));
    const own = Object.entries(process.env).filter(
      ([name]) => !/^npm_(?!config_prefer_offline)/.test(name),
    );
    env = { ...Object.fromEntries(own), PATH: paths.join(':'), MESH_PORT: `${await freePort()}` };
    return () => folder[Symbol.dispose]();
  });

  it('runs the quick start of the README, and changes no tracked file', async () => {
    const readme = readFileSync(join(clone, 'README.md'), 'utf8');
    const [first, second] = blocksOf(readme).filter(({ options }) =>
      options.norun?.includes('package-install'),
    );
    expect(first.text.match(/^npm (run )?\w+/gm)).toEqual([
      'npm run example',
      'npm start',
      'npm test',
    ]);
    const commands = [
      /`(npx node .+?)`/.exec(readme)[1],
      ...stepsOf(second).map(({ command }) => command),
    ];

    await using shell = new Shell({ cwd: clone, env });
    // The install takes longer than a spec waits for a program to start.
    await execa('npm', ['run', 'prestart'], { cwd: clone, env, extendEnv: false });
    await shell.start('npm start', /hello 2\.0\.0 serves[^]*Ctrl-C/);
    const outputs = [];
    for (const command of commands) {
      const { exitCode, output } = await shell.run(command.replace('8080', env.MESH_PORT));
      expect(exitCode, `${command}\n${output}`).toBe(0);
      outputs.push(output);
    }
    const [script, inspector, restart, curl] = outputs;
    expect(script).toMatch(/app\/counter crashed and will be restarted[^]*^2$/m);
    expect((await fetch(/http:\S+/.exec(inspector)[0])).status).toBe(200);
    expect(restart).toContain('succeeded');
    expect(curl).toContain('2.0.0');

    const port = await freePort();
    await shell.start(`env PORT=${port} npm run example`, /inspector +http:/);
    expect(await (await fetch(`http://127.0.0.1:${port}/`)).text()).toContain('Order Desk');
    expect((await shell.run('git status --porcelain')).output).toBe('');
  });

  // The specs above install and run a file that was packed from this checkout.
  it('packs a file that works as a command and as a library, and changes no tracked file', async () => {
    const run = execa({ cwd: clone, env, extendEnv: false });
    await run`npm install ${QUIET}`;
    const { stdout: name } = await run`npm pack --silent --pack-destination ${folder.path}`;
    expect((await run`git status --porcelain`).stdout).toBe('');
    await execa('npm', ['install', ...QUIET, folder.file(name)], { cwd: folder.path });
    await useLibrary(folder);
    await runMesh(folder, folder.file('node_modules/.bin/mesh'));
  });
});
