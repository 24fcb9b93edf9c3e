/** The release archive, whose code is bundled, with the features that load a user's code or files of their own. */
import { cpSync, globSync, readFileSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { ROOT, builtReleases } from '../support/built-package.ts';
import { scratch } from '../support/scratch.ts';

/** The door jams only if `assign`, the guard and the delay all work. */
const DOOR = `import { assign, createMachine } from 'xstate';
export const door = createMachine({ id: 'door', context: { uses: 0 }, initial: 'closed', states: {
  closed: { on: { open: [
    { guard: ({ context }) => context.uses === 2, target: 'jammed' },
    { target: 'open', actions: assign({ uses: ({ context }) => context.uses + 1 }) },
  ] } },
  open: { after: { 1000: 'closed' } },
  jammed: {},
} });`;

describe('the bundled release', () => {
  const folder = scratch();
  const lib = folder.file('lib');
  // Without the specs' NODE_OPTIONS, which select the sources.
  const run = execa({
    cwd: folder.file('project'),
    env: { PATH: '/usr/bin:/bin' },
    extendEnv: false,
  });
  const [mesh, node] = [folder.file('bin/mesh'), folder.file('bin/node')];
  let contents = '';

  beforeAll(async () => {
    const releases = (await builtReleases()).folder;
    const archive = join(
      releases,
      readdirSync(releases).find((name) => name.endsWith('.tar.gz')),
    );
    contents = readFileSync(`${archive}.contents`, 'utf8');
    await execa('tar', ['-xzf', archive, '-C', folder.path, '--strip-components=1']);
    // The user's project has its own copy of XState.
    cpSync(join(ROOT, 'specs/examples'), folder.file('project'), { recursive: true });
    cpSync(join(ROOT, 'node_modules/xstate'), folder.file('project/node_modules/xstate'), {
      recursive: true,
    });
    // The library's examples run on the bundle too, which has all the exports of `mycelium-actors`.
    for (const name of ['mycelium-mesh', 'mycelium-actors'])
      symlinkSync(lib, folder.file(`project/node_modules/${name}`));
  });
  afterAll(() => folder[Symbol.dispose]());

  it('has at most 600 files, and lists the bundled packages with their licences', () => {
    const all = readdirSync(lib, { recursive: true, withFileTypes: true });
    expect(all.filter((one) => one.isFile()).length).toBeLessThanOrEqual(600);
    const licences = readFileSync(join(lib, 'runtime/bundle/LICENSES'), 'utf8');
    for (const name of ['xstate', 'yaml', 'pg']) {
      expect(contents).toMatch(new RegExp(`^# ${name} \\d\\S+ (MIT|ISC)$`, 'm'));
      expect(licences).toMatch(new RegExp(`^==== ${name} .*\\n[^=]*Permission`, 'm'));
    }
  });

  it('has only shared files that load without starting anything', async () => {
    const chunks = globSync(join(lib, 'runtime/bundle/{shared-*.js,*.cjs}'));
    expect(chunks).not.toEqual([]);
    const code = 'for (const path of process.argv.slice(1)) await import(path)';
    const loaded = await run(node, ['--input-type=module', '-e', code, ...chunks]);
    expect(loaded).toMatchObject({ stdout: '', stderr: '' });
  });

  it('leaves the code that a hint quotes unchanged', async () => {
    const { stdout } = await run(mesh, [
      'explain',
      'MESH_ERR_SUPERVISOR_THREAD_MODULE_FAILED',
      '--json',
    ]);
    expect(stdout).toContain('new URL(path, import.meta.url)');
  });

  it("tests a user's machine", async () => {
    writeFileSync(folder.file('project/door.mjs'), DOOR);
    const args = ['--home', 'home', '--json', 'machine', 'test', 'door.mjs'];
    const { covered, total } = JSON.parse((await run(mesh, args)).stdout);
    expect({ covered, total }).toEqual({ covered: 3, total: 3 });
  });

  it("runs a user's machine in a thread", async () => {
    const { stdout } = await run(node, ['thread-placed.ts']);
    expect(stdout).toContain('25997 primes found');
    expect(stdout).toContain('in its incarnation 2');
  });

  it('keeps function names in stack traces', async () => {
    const code = "await (await import('mycelium-mesh')).startMesh({ home: '/dev/null/home' })";
    const { stderr } = await run({ reject: false })(node, ['--input-type=module', '-e', code]);
    expect(stderr).toMatch(/at lockHome \(file:.*\/bundle\/.*\.js:\d+:\d+\)/);
  });
});
