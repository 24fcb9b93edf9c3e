/**
 * A state folder that was copied, such as a backup that somebody tries out beside its original, or moved.
 */
import { cpSync, mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { startMesh } from '../../runtime/mesh/mesh.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { checkHome, formerPath, writeHomeRecord } from '../../runtime/system/home-record.ts';
import { tryLock } from '../../runtime/system/sqlite/file-lock.sqlite.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { scratch } from '../support/scratch.ts';
import { codeThrownBy, errorWith } from '../support/thrown-code.ts';
import { until } from '../support/until.ts';

const pidOf = async (mesh) => (await mesh.ps()).find(({ state }) => state === 'healthy')?.pid;
const isLiving = (pid) => {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
};

it("a copied state directory starts its own processes, and leaves the original's running", async () => {
  await using world = await meshWorld();
  const original = await world.start({ nodes: 1 });
  await deploy(original, await world.spore({ version: '1.0.0' }), { min: 1, max: 1 });
  const pid = await pidOf(original);
  const home = world.file('copy');
  cpSync(world.home, home, { recursive: true, filter: (path) => !/\.sock$|\/pipes\//.test(path) });
  const copy = await startMesh({ home, port: 0, nodes: 1 });
  await until(async () => (await pidOf(copy)) !== undefined, 'the copy serves');
  expect(await pidOf(copy)).not.toBe(pid);
  await copy.stop();
  expect(await pidOf(original)).toBe(pid);
  expect(isLiving(pid)).toBe(true);
});

it('a moved state directory stops the processes started under its old path, and serves again', async () => {
  await using world = await meshWorld();
  const before = await world.start({ nodes: 1 });
  await deploy(before, await world.spore({ version: '1.0.0' }), { min: 1, max: 1 });
  const pid = await pidOf(before);
  await before.detach();
  const home = world.file('moved');
  renameSync(world.home, home);
  const mesh = await startMesh({ home, port: 0, nodes: 1 });
  await until(async () => (await pidOf(mesh)) !== undefined, 'it serves again');
  expect(isLiving(pid)).toBe(false);
  await mesh.stop();
});

/** A state folder whose apps keep data outside of it, and a copy. */
function copied(folder) {
  const paths = homePaths(folder.file('home'));
  mkdirSync(folder.file('kept/shop'), { recursive: true });
  mkdirSync(paths.home);
  symlinkSync(folder.file('kept'), paths.data);
  writeHomeRecord(paths);
  const copy = homePaths(folder.file('copy'));
  cpSync(paths.home, copy.home, { recursive: true, verbatimSymlinks: true });
  return { paths, copy };
}

it("a copied state directory does not write to the original's data", () => {
  using folder = scratch();
  const { copy, paths } = copied(folder);
  expect(formerPath(copy)).toBe(paths.home);
  expect(codeThrownBy(() => checkHome(copy))).toBe('MESH_ERR_CONTROL_COPY');
  expect(codeThrownBy(() => checkHome(paths))).toBe('nothing');
});

it('a copied state directory cannot take the identity of a running server', () => {
  using folder = scratch();
  const { copy, paths } = copied(folder);
  mkdirSync(copy.server);
  writeFileSync(join(copy.server, 'machine.json'), '{}');
  const running = tryLock(paths.lock);
  expect(() => checkHome(copy)).toThrow(errorWith('MESH_ERR_CONTROL_COPY', 'multi-server'));
  running.release();
});

it('a release reports a state directory that a newer release wrote', () => {
  using folder = scratch();
  const paths = homePaths(folder.path);
  writeFileSync(folder.file('home.json'), '{"version":3,"path":"/","release":"9.0.0"}');
  expect(() => checkHome(paths)).toThrow(errorWith('MESH_ERR_CONTROL_HOME_UNUSABLE', '9.0.0'));
});
