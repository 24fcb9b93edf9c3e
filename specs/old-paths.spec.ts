import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { ROOT } from '../.ci/manifest.ts';
import { MOVED_IMPORTS, MOVED_WORKERS, builtPath, writeOldPaths } from '../.ci/old-paths.ts';
import { scratch } from './support/scratch.ts';

/** Writes a package in which each moved module exports its own source, so that loading it starts no worker. */
function writePackage(root: string): void {
  writeFileSync(join(root, 'package.json'), '{"type":"module"}');
  for (const module of Object.values({ ...MOVED_WORKERS, ...MOVED_IMPORTS })) {
    const file = join(root, builtPath(module));
    const source = readFileSync(join(ROOT, `runtime/${module}.ts`), 'utf8');
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `export const source = ${JSON.stringify(source)};`);
  }
  for (const page of ['index.html', 'feed/index.html'])
    cpSync(join(ROOT, 'runtime/dashboard/ui', page), join(root, 'runtime/dashboard/dist', page));
}

describe('the paths that a running earlier release loads', () => {
  it.each([
    ['mesh/page/page.worker', 'new DashboardAuth('],
    ['mesh/team-page/page.worker', 'new DashboardAuth('],
    ['mesh/dashboard/dashboard.worker', 'new DashboardAuth('],
    ['inspector/server/inspector.worker', 'serveOnLoopback(dashboardServer)'],
    ['inspector/stepper/machine-file.worker', 'FromWorker'],
    ['system/threads/actor-thread.worker', 'parentPort'],
    ['charts/layout/layout', / (function|const) jsonLayoutOf\b/],
    ['inspector/feed/feed', / (function|const) createFeed\b/],
    ['inspector/feed/feed-server', / (function|const) serveFeed\b/],
    ['inspector/inspector', / (function|const) joinInspector\b/],
    ['inspector/server/sessions', 'export class Sessions'],
    ['inspector/stepper/stepper', / (function|const) inspectMachine\b/],
  ])('include %s', (old, expected) => {
    using folder = scratch();
    writePackage(folder.path);
    writeOldPaths(folder.path);
    expect(createRequire(`${folder.path}/`)(`./runtime/${old}.js`).source).toMatch(expected);
  });

  it.each(['index.html', 'feed/index.html'])("include the dashboard's %s", (page) => {
    using folder = scratch();
    writePackage(folder.path);
    writeOldPaths(folder.path);
    expect(readFileSync(folder.file(`runtime/inspector/dist/${page}`))).toEqual(
      readFileSync(join(ROOT, 'runtime/dashboard/ui', page)),
    );
  });

  it('fail the build if their module has moved again', () => {
    using folder = scratch();
    expect(() => writeOldPaths(folder.path)).toThrow('has moved. Update .ci/old-paths.ts.');
  });
});
