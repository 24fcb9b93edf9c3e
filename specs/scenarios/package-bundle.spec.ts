/** The release archive, whose code is bundled, with the features that load a user's code or files of their own. */
import { cpSync, readFileSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { ROOT, builtReleases } from '../support/built-package.ts';
import { scratch } from '../support/scratch.ts';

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
    symlinkSync(lib, folder.file('project/node_modules/mycelium-mesh'));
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

  it("tests a user's machine", async () => {
    const args = ['--home', 'home', '--json', 'machine', 'test', 'machines/'];
    const { covered, total } = JSON.parse((await run(mesh, args)).stdout);
    expect(total).toBeGreaterThan(0);
    expect(covered).toBe(total);
  });

  it("runs a user's machine in a thread", async () => {
    const fromSources = await execa(process.execPath, [
      join(ROOT, 'specs/examples/thread-placed.ts'),
    ]);
    expect((await run(node, ['thread-placed.ts'])).stdout).toBe(fromSources.stdout);
  });

  it('has the names of functions in stack traces', async () => {
    const code = "await (await import('mycelium-mesh')).startMesh({ home: '/dev/null/home' })";
    const { stderr } = await run({ reject: false })(node, ['--input-type=module', '-e', code]);
    expect(stderr).toMatch(/at lockHome \(file:.*\/bundle\/.*\.js:\d+:\d+\)/);
  });
});
