import { chmodSync, chownSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, beforeEach } from 'vitest';
import { assertSafePath } from '../../../runtime/cli/safe-folder.ts';
import { EXIT } from '../../../runtime/cli/exit-code.ts';
import { mesh } from '../../support/mesh/command.ts';
import { needs } from '../../support/needs.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';
import { errorWith, errorWithDetails } from '../../support/thrown-code.ts';

const NOBODY = 65_534;

const dir = scratchPerSpec();
/** A project with a state folder in it. */
let folder, home;
beforeEach(() => {
  [folder, home] = ['project', 'project/.mesh'].map(dir.file);
  mkdirSync(home, { recursive: true, mode: 0o700 });
});

const check = (path: string) => (): void => assertSafePath(path, 'The state folder');
const UNSAFE = 'MESH_ERR_CLI_UNSAFE_FOLDER';
const refusal = { code: UNSAFE };

describe('assertSafePath', () => {
  afterEach(() => {
    delete process.env['MESH_SAFE_HOME'];
  });

  it('accepts a path that only this user can change, even if it is new or in a sticky directory', () => {
    expect(check(home)).not.toThrow();
    expect(check(dir.file('new/.mesh'))).not.toThrow();
    chmodSync(folder, 0o1777);
    expect(check(home)).not.toThrow();
  });

  it('refuses a path that other users can write to or replace', () => {
    chmodSync(folder, 0o777);
    for (const path of [home, dir.file('project/new')])
      expect(check(path)).toThrow(errorWithDetails(UNSAFE, { path, part: folder }));
    chmodSync(folder, 0o755);
    writeFileSync(dir.file('project/mesh.toml'), '');
    chmodSync(dir.file('project/mesh.toml'), 0o666);
    expect(check(dir.file('project/mesh.toml'))).toThrow(expect.objectContaining(refusal));
  });

  it('checks the target of a symlink', () => {
    mkdirSync(dir.file('open'));
    mkdirSync(dir.file('open/home'));
    chmodSync(dir.file('open'), 0o777);
    symlinkSync(dir.file('open/home'), dir.file('link'));
    expect(check(dir.file('link'))).toThrow(errorWithDetails(UNSAFE, { part: dir.file('open') }));
  });

  it('allows the paths in MESH_SAFE_HOME and everything below them', () => {
    chmodSync(folder, 0o777);
    process.env['MESH_SAFE_HOME'] = `/elsewhere:${folder.slice(0, -1)}`;
    expect(check(home)).toThrow(expect.objectContaining(refusal));
    for (const allowed of [home, `/elsewhere:${folder}`, '*']) {
      process.env['MESH_SAFE_HOME'] = allowed;
      expect(check(home)).not.toThrow();
    }
  });

  it('refuses a directory or parent directory that another user owns', needs('root'), () => {
    chownSync(home, NOBODY, NOBODY);
    expect(check(home)).toThrow(errorWith(UNSAFE, 'uid 65534'));
    chownSync(home, 0, 0);
    chownSync(folder, NOBODY, NOBODY);
    expect(check(home)).toThrow(errorWithDetails(UNSAFE, { part: folder }));
  });

  it('refuses a directory that is writable by a group with other members', needs('root'), () => {
    chownSync(folder, 0, NOBODY);
    chmodSync(folder, 0o775);
    expect(check(home)).toThrow(errorWith(UNSAFE, 'mode 775'));
    chownSync(folder, 0, 0);
    expect(check(home)).not.toThrow();
  });

  it('refuses an apps directory that another user created first', needs('root'), async () => {
    const apps = dir.file('apps');
    mkdirSync(apps);
    chownSync(apps, NOBODY, NOBODY);
    const env = { MESH_APPS_DIR: apps };
    const { exitCode, stderr } = await mesh(['--home', home, 'ps'], { cwd: folder, env });
    expect(exitCode).toBe(EXIT.verification);
    expect(stderr).toMatch(new RegExp(`${apps}[^/].*uid 65534[^]*${UNSAFE}`));
  });
});
