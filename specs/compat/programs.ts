/** Runs the programs in `documented/` with the library of this checkout. */
import { chmodSync, cpSync, readFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { ROOT, dependOn, frozen } from './releases.ts';

/** Creates the files that the manual has its reader create before this example. */
async function prepare(source: string, cwd: string): Promise<void> {
  const manifest = { name: 'shop', version: '1.0.0', health: { warmupMs: 20, stableMs: 20 } };
  put(cwd, { 'shop/index.html': '<h1>shop</h1>', 'shop/mesh.json': JSON.stringify(manifest) });
  if (!source.includes('hello-1.spore')) return;
  const app = frozen('hello');
  const mesh = (...args) =>
    execa(process.execPath, [join(ROOT, 'runtime/cli/main.ts'), ...args], { cwd });
  await mesh('keygen', 'me');
  await mesh('trust', 'add', 'me.pub');
  await mesh('build', '-m', `${app}.json`, `${app}.mjs`, '--key', 'me.key', '-o', 'hello-1.spore');
}

/**
 * These programs assume an idle computer. `thread-placed.ts` waits forever if 0.2 seconds of work take longer than its
 * heartbeat timeout of two seconds, which happens next to the other scenarios.
 */
function prioritize(pid: number): void {
  try {
    setPriority(pid, constants.priority.PRIORITY_HIGH);
  } catch {
    // Only root may raise a priority. Other users also skip the scenarios that cause most of the load.
  }
}

/**
 * Copies `folder` to a project that depends on this checkout, runs one of its programs in an empty directory, and returns
 * the output. Throws if the program fails or writes to stderr.
 */
export async function runProgram(folder: string, name: string): Promise<string> {
  using project = scratch();
  dependOn(ROOT, project.path);
  cpSync(folder, project.path, { recursive: true });
  const file = project.file(name);

  using place = scratch();
  chmodSync(place.path, 0o711);
  const source = readFileSync(file, 'utf8');
  await prepare(source, place.path);
  // Some programs crash on purpose.
  const program = execa(process.execPath, ['--disable-warning=SupervisorWarning', file], {
    cwd: place.path,
    env: { ...minimalEnv(), MESH_APPS_DIR: place.file('apps') },
  });
  prioritize(program.pid);
  program.stdout.on('data', (text) => String(text).includes('Ctrl-C') && program.kill('SIGINT'));
  const hasEnded = () => program.exitCode !== null || program.signalCode !== null;
  const [{ stdout, stderr }] = await Promise.all([
    program,
    until(hasEnded, `${file} ends`),
  ]).finally(() => program.kill('SIGKILL'));
  if (stderr !== '') throw new Error(`${file} wrote to stderr: ${stderr}`);
  return stdout;
}
