/** The temporary folder and the environment of a test run. */
import { spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** With this export condition, `mycelium-mesh` resolves to the sources instead of dist/. */
export const SOURCE_CONDITION = 'mycelium-source';

const variablesFor = (folder: string) => ({
  TMPDIR: folder,
  // Chromium writes to these two.
  XDG_CACHE_HOME: join(folder, 'cache'),
  XDG_CONFIG_HOME: join(folder, 'config'),
  NODE_COMPILE_CACHE: join(import.meta.dirname, '../../node_modules/.cache/compiled'),
  NODE_OPTIONS: `--conditions=${SOURCE_CONDITION}`,
});

/** A minimal environment for a process that a spec starts, with none of the developer's own settings. */
export const minimalEnv = (): Record<string, string> => ({
  PATH: process.env['PATH'] ?? '',
  MESH_APPS_DIR: process.env['MESH_APPS_DIR'] ?? '',
  ...variablesFor(tmpdir()),
});

/** Vitest's `globalSetup`: creates the temporary folder that holds all files of the run, and removes it at the end. */
export function setup(): void {
  // The name is short, because the path of a Unix socket is limited to 107 bytes.
  const folder = mkdtempSync(join(tmpdir(), 'm'));
  const isRoot = process.getuid?.() === 0;
  // When the specs run as root, apps run as other users and create temporary files too.
  chmodSync(folder, isRoot ? 0o1733 : 0o700);
  // `needs` finds servers such as nginx in /usr/sbin, which is not on an ordinary user's PATH on Debian.
  process.env['PATH'] += ':/usr/sbin';
  Object.assign(process.env, variablesFor(folder));
  // npm would otherwise ask the registry again for each of hundreds of pinned packages.
  if (!process.env['MESH_SOAK']) process.env['npm_config_prefer_offline'] = 'true';
  // Vitest skips the teardown after Ctrl-C, so this uses the exit event.
  process.once('exit', () => {
    // Unpacked apps are read-only, and an interrupted spec may leave a file system mounted.
    if (!isRoot) spawnSync('chmod', ['-R', 'u+rwX', folder]);
    spawnSync('rm', ['-rf', '--one-file-system', folder], { stdio: 'inherit' });
  });
}
