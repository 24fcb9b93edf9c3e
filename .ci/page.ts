// Builds the web UIs if their output is stale: the inspector, the dashboard (which includes the inspector's pages)
// and the feed. The packages ship them prebuilt. A clone builds each one on first use.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './manifest.ts';

const INSPECTOR_UI = join(ROOT, 'runtime/library/inspector/ui');
const DASHBOARD_UI = join(ROOT, 'runtime/dashboard/ui');
/** Every UI includes parts of the inspector, and the code that lays out charts. */
const SHARED_SOURCES = [INSPECTOR_UI, join(ROOT, 'runtime/library/charts')];

function isFresh(out: string, sources: string): boolean {
  const page = join(out, 'index.html');
  if (!existsSync(page)) return false;
  const builtAt = statSync(page).mtimeMs;
  return [...new Set([sources, ...SHARED_SOURCES])].every((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).every(
      (name) => statSync(join(folder, name)).mtimeMs <= builtAt,
    ),
  );
}

/**
 * Moves the build into the served folder. index.html is renamed last, so a concurrent request or
 * build sees either the old UI or the new one.
 */
function moveIn(built: string, out: string): void {
  const assets = readdirSync(join(built, 'assets'));
  mkdirSync(join(out, 'assets'), { recursive: true });
  for (const name of assets) renameSync(join(built, 'assets', name), join(out, 'assets', name));
  renameSync(join(built, 'index.html'), join(out, 'index.html'));
  for (const name of readdirSync(join(out, 'assets')))
    if (!assets.includes(name)) rmSync(join(out, 'assets', name), { force: true });
}

// Each UI is built into the package at `root`, next to the code that serves it.
export const buildPage = (root = ROOT) =>
  buildUi(join(root, 'runtime/library/inspector/dist'), INSPECTOR_UI);
export const buildDashboard = (root = ROOT) =>
  buildUi(join(root, 'runtime/dashboard/dist'), DASHBOARD_UI);
export const buildFeed = (root = ROOT) =>
  buildUi(join(root, 'runtime/dashboard/dist/feed'), DASHBOARD_UI, 'feed');

async function buildUi(out: string, sources: string, entryFolder = '.'): Promise<void> {
  if (isFresh(out, sources)) return;

  const { build } = await import('vite');
  mkdirSync(out, { recursive: true });
  const built = mkdtempSync(join(out, '.new-'));
  try {
    await build({
      root: join(sources, entryFolder),
      base: './',
      configFile: false,
      logLevel: 'error',
      // Omit the source locations of a development build, even when a spec runs this.
      oxc: { jsx: { runtime: 'automatic', importSource: 'preact', development: false } },
      build: { outDir: built, emptyOutDir: true, target: 'es2022', modulePreload: false },
    });
    moveIn(built, out);
  } finally {
    rmSync(built, { recursive: true, force: true });
  }
}
