/** Runs specs again on the oldest versions of XState that the manual promises. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import { needsRegistry } from '../support/built-package.ts';
import { NIGHTLY } from '../support/repetitions.ts';
import { put, scratch, type Scratch } from '../support/scratch.ts';

const ROOT = join(import.meta.dirname, '../..');
const registry = await needsRegistry();

const REDIRECT = `import { registerHooks } from 'node:module';
registerHooks({
  resolve(name, context, next) {
    const found = next(name, context);
    return { ...found, url: found.url.replace(/^.*\\/(?=node_modules\\/xstate\\/)/, new URL('.', import.meta.url).href) };
  },
});`;

const SUPERVISE = `import { createMachine } from 'xstate';
import { startTree } from './runtime/actors.ts';
import { modelTests } from './runtime/library/testing/index.ts';
for (const use of [() => modelTests(createMachine({}), { durable: true }), () => startTree({ id: 'app', children: [] })])
  await Promise.try(use).catch((error) => console.log(error.message));`;

/** Returns functions that run Node and Vitest with this version in place of the project's. */
async function install({ path, file }: Scratch, version: string) {
  put(path, { 'package.json': '{}', 'redirect.mjs': REDIRECT });
  await execa('npm', ['install', '--no-audit', '--no-fund', `xstate@${version}`], { cwd: path });

  const env = {
    NODE_OPTIONS: `-C mycelium-source --import ${pathToFileURL(file('redirect.mjs'))}`,
  };
  const node = (...args: string[]) => execa(process.execPath, args, { cwd: ROOT, env });
  const specs = (include: string[]) => {
    const experimental = { viteModuleRunner: false, nodeLoader: false };
    const test = {
      include,
      experimental,
      tags: [{ name: 'slow' }, { name: 'nightly' }],
      testTimeout: 0,
      hookTimeout: 0,
      maxWorkers: 1,
      isolate: false,
    };
    put(path, {
      'config.mjs': `export default ${JSON.stringify({ root: ROOT, cacheDir: file('cache'), test })}`,
    });
    return node('node_modules/vitest/vitest.mjs', 'run', '--config', file('config.mjs'));
  };
  return { node, specs };
}

describe('the oldest XState', registry, () => {
  it('of the peer range refuses to supervise', async () => {
    using dir = scratch();
    const { node } = await install(dir, manifest.peerDependencies.xstate.slice(1));

    const { stdout } = await node('--eval', SUPERVISE);
    expect(stdout.match(/needs XState 5\.31.*This is XState 5\.20\.0/g)).toHaveLength(2);
  });

  // `npm test` runs the same files with the project's own XState.
  it('of the peer range generates tests, and gives the same behaviour files', NIGHTLY, async () => {
    using dir = scratch();
    const { specs } = await install(dir, manifest.peerDependencies.xstate.slice(1));

    await specs([
      'specs/runtime/library/testing/{behaviour/*,model-tests}.spec.ts',
      'specs/machines/behaviour.spec.ts',
    ]);
  });

  it('for supervision passes the specs of the adapter, and restores durable actors', async () => {
    using dir = scratch();
    const { specs } = await install(dir, '5.31.0');

    await specs([
      'specs/supervisor/xstate/{adapter,microstep-limit,tree-actor}.spec.ts',
      'specs/examples/checkout/{checkout,shop}.spec.ts',
    ]);
  });
});
