/** The frozen releases, and how their programs run with the library of any checkout. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { CORRECTED } from './corrected.ts';
import releases from './releases.json' with { type: 'json' };

export const ROOT = join(import.meta.dirname, '../..');

/** The commit of 0.6.0, the only release that runs beside this one. */
export const PREVIOUS_RELEASE = 'bca6c5dc';

/** Commits, oldest first. Each has a folder, with only the files that differ from those of earlier releases. */
export const RELEASES: readonly string[] = releases.map(({ commit }) => commit);

/** Whether the same version was frozen again at a later commit. */
export function isSuperseded(release: string): boolean {
  const [own, next] = releases.slice(RELEASES.indexOf(release));
  return own.commit === release && own.version === next?.version;
}

/** The options of a spec for this release. Each commit checks the oldest and the newest release, and the nightly proof checks all. */
export const tagsOfRelease = (release: string) => ({
  tags: [RELEASES[0], RELEASES.at(-1)].includes(release) ? [] : ['nightly'],
});

/** The results in this file that were wrong up to this release or a later one. */
export const correctedIn = (release: string, file: string): string[] =>
  CORRECTED.filter((entry) => entry.file === file)
    .filter((entry) => RELEASES.indexOf(entry.release) >= RELEASES.indexOf(release))
    .flatMap(({ results }) => results);

export const frozen = (...path: string[]): string => join(import.meta.dirname, ...path);

export const filesIn = (folder: string, pattern: string | string[]): string[] =>
  fs.globSync(pattern, { cwd: folder }).toSorted();

/**
 * The text of a program without its comments, or false if there is no such file. Both packages resolve to the same
 * modules, so a program that only changes the package's name is not frozen and run a second time.
 */
export const codeOf = (file: string) =>
  fs.existsSync(file) &&
  fs
    .readFileSync(file, 'utf8')
    .replaceAll(/^\s*(\/\/|\/?\*).*\n| \/\/ .*/gm, '')
    .replaceAll("from 'mycelium-actors", "from 'mycelium-mesh");

export const git = (...args: string[]): string =>
  execFileSync('git', ['-C', ROOT, ...args], { encoding: 'utf8' });

export const SOURCES = ['package.json', 'actors', 'machines', 'runtime', 'supervisor'];

/** Extracts files of a release from the Git history, and gives them the packages of this checkout. */
export function checkOut(release: string, folder: string, paths = SOURCES): string {
  const input = execFileSync('git', ['-C', ROOT, 'archive', release, ...paths], { maxBuffer: 1e9 });
  fs.mkdirSync(folder, { recursive: true });
  execFileSync('tar', ['-x', '-C', folder], { input });
  fs.symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
  return folder;
}

/** Makes `folder` a project that depends on the checkout. */
export function dependOn(checkout: string, folder: string): void {
  put(folder, { 'package.json': '{"type":"module"}' });
  fs.mkdirSync(join(folder, 'node_modules'));
  fs.symlinkSync(checkout, join(folder, 'node_modules/mycelium-mesh'));
  fs.symlinkSync(join(checkout, '.ci/actors'), join(folder, 'node_modules/mycelium-actors'));
  for (const name of ['xstate', '@xstate', 'croner', 'ws', 'pg', 'smol-toml'])
    fs.symlinkSync(join(checkout, 'node_modules', name), join(folder, 'node_modules', name));
}

/** Returns a temporary project with the subfolders `kind` of the releases, each copied over the one before. */
export function projectOf(checkout: string, kind: string, names: readonly string[]) {
  const project = scratch();
  dependOn(checkout, project.path);
  for (const folder of names.map((name) => frozen(name, kind)).filter(fs.existsSync))
    fs.cpSync(folder, project.path, { recursive: true });
  return project;
}

/** Creates the files that the manual has its reader create before this example. */
async function prepare(checkout: string, source: string, cwd: string): Promise<void> {
  const manifest = { name: 'shop', version: '1.0.0', health: { warmupMs: 20, stableMs: 20 } };
  put(cwd, { 'shop/index.html': '<h1>shop</h1>', 'shop/mesh.json': JSON.stringify(manifest) });
  if (!source.includes('hello-1.spore')) return;
  const app = frozen('hello');
  const mesh = (...args) =>
    execa(process.execPath, [join(checkout, 'runtime/cli/main.ts'), ...args], { cwd });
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

/** Runs a program in an empty directory, and returns its output. Throws if it fails or writes to stderr. */
export async function runProgram(checkout: string, file: string): Promise<string> {
  using place = scratch();
  fs.chmodSync(place.path, 0o711);
  const source = fs.readFileSync(file, 'utf8');
  await prepare(checkout, source, place.path);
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
