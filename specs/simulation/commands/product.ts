/** Loads the mesh and the `mesh` command of a checkout, with the adapters of `adapters.ts`. */
import { writeFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { scratch } from '../../support/scratch.ts';
import { ADAPTERS, pauseInRescue } from './adapters.ts';
import { useMemoryEtcd } from './memory-etcd.ts';

const MODULES = [
  'machines/workload/related-apps.ts',
  'runtime/cli/program.ts',
  'runtime/deploy/git/repository.ts',
  'runtime/mesh/control/server.ts',
  'runtime/mesh/data/guarded-files.ts',
  'runtime/mesh/mesh.ts',
  'runtime/system/etcd/etcd-client.ts',
  'runtime/system/home.ts',
  'runtime/system/pool/worker-pool.piscina.ts',
  'runtime/system/random.system.ts',
  'runtime/workload/data/mount.ts',
  'runtime/workload/launch-settings.fs.ts',
  'runtime/workload/secrets.fs.ts',
  'runtime/workload/spore/keys.fs.ts',
  'runtime/workload/spore/pack.ts',
  'runtime/workload/spore/stored-manifests.fs.ts',
];

/** A module that has the exports of the real one, except for those in `ADAPTERS`. */
function replacementOf(url: string, path: string): string {
  const [real, adapters] = [`${url}?real`, import.meta.resolve('./adapters.ts')].map((one) =>
    JSON.stringify(one),
  );
  const replaced = Object.keys(ADAPTERS[path]).map(
    (name) =>
      `export const ${name} = (...args) => ADAPTERS['${path}'].${name}(args, real.${name});`,
  );
  return `import * as real from ${real}; import { ADAPTERS } from ${adapters};
    export * from ${real}; ${replaced.join('\n')}`;
}

export async function loadProduct(checkout: string) {
  const root = pathToFileURL(join(checkout, '/')).href;
  (await import(`${root}runtime/system/fast-imports.ts`)).resolveKnownModulesDirectly();
  registerHooks({
    load(url, context, next) {
      const path = url.startsWith(root) ? url.slice(root.length) : '';
      if (!Object.hasOwn(ADAPTERS, path)) return next(url, context);
      return { format: 'module', source: replacementOf(url, path), shortCircuit: true };
    },
  });

  const product = {};
  for (const path of MODULES) Object.assign(product, await import(root + path));
  useMemoryEtcd(product);
  pauseInRescue(product);
  return { ...product, defaults: await manifestDefaults(product), launchSettings: new Map() };
}

/** Packs one real package, so that the others have the defaults of this checkout. */
async function manifestDefaults(product) {
  using folder = scratch();
  const pool = product.createWorkerPool({ runsSmallTasksInline: true });
  const { keyPath } = await product.generateKey('dev', folder.path);
  writeFileSync(folder.file('binary'), 'sample');
  const health = { startTimeoutMs: 300_000, intervalMs: 10_000 };
  const { path } = await product.packSpore(pool, {
    manifest: { name: 'shop', version: '1.0.0', runtime: { command: '{binary}' }, health },
    binaryPath: folder.file('binary'),
    key: product.readKey(keyPath),
    outPath: folder.file('sample.spore'),
    createdAt: '2026-01-01T00:00:00Z',
  });
  await pool.close();
  return product.peekManifest(path);
}
