// Packs `mycelium-actors` from dist/ and prints the file's path: `npm run pack:actors [FOLDER]`. Like `npm pack`, it
// writes to the folder in which the command was typed by default.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { buildActors } from './build-actors.ts';
import { ROOT } from './manifest.ts';

const to = resolve(process.env['INIT_CWD'] ?? '.', process.argv[2] ?? '.');
const folder = mkdtempSync(join(tmpdir(), 'mycelium-actors-'));
try {
  await buildActors(join(ROOT, 'dist'), folder);
  mkdirSync(to, { recursive: true });
  const args = ['pack', folder, '--offline', '--loglevel=error'];
  const name = execFileSync('npm', args, { cwd: to, encoding: 'utf8' });
  process.stdout.write(join(to, name));
} finally {
  rmSync(folder, { recursive: true, force: true });
}
