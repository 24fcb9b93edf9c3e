/** The frozen releases: where their files are, and how to get their sources. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { put } from '../support/scratch.ts';
import previous from './documented/release.json' with { type: 'json' };
import releases from './releases.json' with { type: 'json' };

export const ROOT = join(import.meta.dirname, '../..');

/** The commit of the only release that runs beside this one. */
export const PREVIOUS_RELEASE: string = previous.commit;
export const PREVIOUS_VERSION: string = previous.version;

/** The commits at which releases were frozen, oldest first. Each has a folder with what it stored. */
const RELEASES: readonly string[] = releases.map(({ commit }) => commit);

/** The options of a spec for this release. Each commit checks the oldest and the newest release, and the nightly proof checks all. */
export const tagsOfRelease = (release: string) => ({
  tags: [RELEASES[0], RELEASES.at(-1)].includes(release) ? [] : ['nightly'],
});

export const frozen = (...path: string[]): string => join(import.meta.dirname, ...path);

/** A file of what the previous release's manual shows. */
export const documented = (...path: string[]): string => frozen('documented', ...path);

export const filesIn = (folder: string, pattern: string | string[]): string[] =>
  fs.globSync(pattern, { cwd: folder }).toSorted();

export const SOURCES = ['package.json', 'actors', 'machines', 'runtime', 'supervisor'];

/** Extracts files of a release from the Git history, and gives them the packages of this checkout. */
export function checkOut(release: string, folder: string, paths = SOURCES): string {
  const input = execFileSync('git', ['-C', ROOT, 'archive', release, ...paths], { maxBuffer: 1e9 });
  fs.mkdirSync(folder, { recursive: true });
  execFileSync('tar', ['-x', '-C', folder], { input });
  fs.symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
  return folder;
}

/**
 * Returns a checkout that all specs of a run share, and must not change. Node caches the compiled sources by
 * their paths, so only the first of a release's programs takes seconds to start.
 */
export function sharedCheckOut(release: string): string {
  const shared = join(tmpdir(), `release-${release}`);
  if (fs.existsSync(shared)) return shared;

  const own = checkOut(release, `${shared}-${process.pid}`);
  try {
    fs.renameSync(own, shared);
  } catch (error) {
    // Another spec was faster.
    if (error.code !== 'ENOTEMPTY') throw error;
  }
  return shared;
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
