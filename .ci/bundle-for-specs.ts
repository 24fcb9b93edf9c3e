// Bundles the sources of `mesh` for the long specs, which start it thousands of times: `node .ci/bundle-for-specs.ts OUT`.
// Unlike a release, this bundle needs no compiler, and finds pages and helper programs in the clone.
import { globSync, readFileSync, symlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type Plugin } from 'rolldown';
import { chunkGroup } from './bundle-chunks.ts';
import { OWN_URL, slim } from './bundle-modules.ts';
import { ROOT, writeJson } from './manifest.ts';

const [, , out] = process.argv;
if (out === undefined) throw new Error('Expected the folder to write to.');

const PROGRAMS = ['runtime/cli/main.ts', 'specs/support/mesh/mesh-program.ts'];
const POOL_TASK = /workerModule\('\.\/([\w-]+)', import\.meta\.url\)/g;

const quotedUrl = (path: string): string => JSON.stringify(pathToFileURL(path).href);

const tasks = globSync('runtime/**/*.ts', { cwd: ROOT }).flatMap((path) =>
  [...readFileSync(join(ROOT, path), 'utf8').matchAll(POOL_TASK)].map(([, stem]) =>
    join(dirname(path), `${stem}.worker.ts`),
  ),
);
const entries = [...PROGRAMS, ...new Set(tasks)];

/** Each module keeps the URL of its source. Only the tasks of the worker pool come from the bundle. */
const keepUrls: Plugin = {
  name: 'keep-urls',
  transform: {
    filter: { id: /\.ts$/, code: 'import.meta' },
    handler: (code, id) =>
      code
        .replaceAll(POOL_TASK, `workerModule('./$1', ${quotedUrl(join(out, 'main.js'))})`)
        .replaceAll(
          "import.meta.resolve('mycelium-mesh/package.json')",
          quotedUrl(join(ROOT, 'package.json')),
        )
        .replaceAll(OWN_URL, quotedUrl(id))
        .replaceAll('import.meta.main', 'false'),
  },
};

await build({
  cwd: ROOT,
  input: Object.fromEntries(entries.map((path) => [basename(path, '.ts'), join(ROOT, path)])),
  platform: 'node',
  external: /^(jiti|piscina|pg-native|@aws-sdk|@opentelemetry)(\/|$)/,
  preserveEntrySignatures: 'allow-extension',
  plugins: [keepUrls, slim(ROOT)],
  checks: { pluginTimings: false, ineffectiveDynamicImport: false },
  output: {
    dir: out,
    comments: false,
    keepNames: true,
    minifyInternalExports: false,
    codeSplitting: { groups: [chunkGroup(ROOT, entries, '.ts')] },
    // A program gets the path of its source as its first argument, and then sees itself as that file.
    intro: ({ facadeModuleId }) =>
      PROGRAMS.some((path) => join(ROOT, path) === facadeModuleId)
        ? 'process.argv.splice(1, 1);'
        : '',
  },
});
symlinkSync(join(ROOT, 'node_modules'), join(out, 'node_modules'));
// This file is written last, so it marks a complete bundle.
writeJson(join(out, 'package.json'), { type: 'module' });
