// Builds the web UIs if their output is stale: the inspector from runtime/library/inspector/ui into
// runtime/library/inspector/dist, and the feed from runtime/dashboard/ui/feed into
// runtime/library/inspector/dist/feed. The package ships them prebuilt. A clone builds each one on first
// use.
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

const sources = join(ROOT, 'runtime', 'library', 'inspector', 'ui');

/** The default output folder, next to the code that serves the UI. */
const PAGE = join(ROOT, 'runtime', 'library', 'inspector', 'dist');

/** Checks the sources of both UIs, because they share styles, and the code that lays out their charts. */
function isFresh(out: string): boolean {
  const page = join(out, 'index.html');
  if (!existsSync(page)) return false;
  const builtAt = statSync(page).mtimeMs;
  return [sources, join(ROOT, 'runtime', 'library', 'charts')].every((folder) =>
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

/** Like `buildPage`, for the message feed. */
export const buildFeed = (out = join(PAGE, 'feed')) =>
  buildPage(out, join(ROOT, 'runtime', 'dashboard', 'ui', 'feed'));

export async function buildPage(out = PAGE, from = sources): Promise<void> {
  if (isFresh(out)) return;
  const { build } = await import('vite');
  mkdirSync(out, { recursive: true });
  const built = mkdtempSync(join(out, '.new-'));
  try {
    await build({
      root: from,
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
