/** @module-tag slow */
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import {
  pathWithNode,
  withLikelyPrograms,
  withPrograms,
} from '../../../runtime/workload/find-programs.ts';
import { findStart } from '../../../runtime/workload/start-command.ts';
import { startedIn } from '../../../runtime/workload/workspace.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';
import { errorWith, errorWithDetails } from '../../support/thrown-code.ts';

const folder = scratchPerSpec();

function put(name: string, text: string, mode = 0o644): void {
  mkdirSync(dirname(folder.file(name)), { recursive: true });
  writeFileSync(folder.file(name), text);
  chmodSync(folder.file(name), mode);
}
const start = () => withPrograms(folder.file('app'), findStart(folder.file('app'), 'shop'));
const pathOf = () => start().manifest.runtime?.env?.['PATH'];
const USUAL = '{dir}/node_modules/.bin:/usr/local/bin:/usr/bin:/bin';

describe('withPrograms', () => {
  afterEach(() => {
    vi.unstubAllEnvs();
  });

  it.each(['own-tool serve', 'cd public && own-tool', 'A=1 own-tool'])(
    "finds the program of `%s` on the user's PATH",
    (line) => {
      put('app/Procfile', `web: ${line}`);
      put('tools/own-tool', '#!/bin/sh\n', 0o755);
      vi.stubEnv('PATH', `/usr/bin:${folder.file('tools')}`);
      expect(pathOf()).toBe(`${folder.file('tools')}:${USUAL}`);
      expect(start().from).toContain(folder.file('tools'));
    },
  );

  it('leaves PATH unchanged for a system program, and reports a missing program', () => {
    put('app/Procfile', 'web: sh serve.sh');
    expect(pathOf()).toBe(USUAL);
    put('app/Procfile', 'web: no-such-tool');
    expect(() => start()).toThrow(
      errorWithDetails('MESH_ERR_PROCESS_PROGRAM_MISSING', { command: 'no-such-tool' }),
    );
  });

  it("suggests the project's package manager if the start script needs a missing program", () => {
    put('app/package.json', '{"scripts":{"start":"no-such-tool -v"}}');
    put('app/yarn.lock', '');
    const hint = expect.stringMatching(/provides no-such-tool .*yarn add/);
    expect(() => start()).toThrow(expect.objectContaining({ hint }));
  });

  it('suggests a global install for a missing package manager', () => {
    put('app/package.json', JSON.stringify({ scripts: { start: 'pnpm tsx a.ts' } }));
    const runtime = { command: 'pnpm', env: { PATH: '/nowhere' } };
    put('app/mesh.json', JSON.stringify({ name: 'shop', version: '1.0.0', runtime }));
    vi.stubEnv('PATH', '/nowhere');
    expect(pathOf).toThrow(
      expect.objectContaining({ hint: expect.stringContaining('npm install -g pnpm') }),
    );
  });

  it('does not refuse a missing program that the target server may have', () => {
    put('app/Procfile', 'web: own-tool');
    const found = findStart(folder.file('app'), 'shop');
    expect(withLikelyPrograms(folder.file('app'), found)).toBe(found);
    put('tools/own-tool', '#!/bin/sh\n', 0o755);
    vi.stubEnv('PATH', folder.file('tools'));
    expect(withLikelyPrograms(folder.file('app'), found).from).toContain(folder.file('tools'));
  });

  it('never executes a program that the app ships', () => {
    const node = `#!/bin/sh\necho ran >> ${folder.file('ran')}\necho v99.0.0\n`;
    put('app/package.json', '{"engines":{"node":">=99"},"scripts":{"start":"node a.js"}}');
    put('app/venv/pyvenv.cfg', `home = ${folder.file('app/bin')}\n`);
    put('app/bin/node', node, 0o755);
    expect(() => start()).toThrow(errorWith('MESH_ERR_PROCESS_NOT_EXECUTABLE', '>=99'));
    put('app/node_modules/.bin/node', node, 0o755);
    expect(pathOf()).toBe(USUAL);
    expect(existsSync(folder.file('ran'))).toBe(false);
  });

  it('uses the Python that the virtual environment was created with', () => {
    put('app/app.py', '');
    put('app/.venv/lib/python3.99/site-packages/a.py', '');
    expect(() => start()).toThrow(errorWith('MESH_ERR_PROCESS_PROGRAM_MISSING', 'python3.99'));
    put('python/python3.99', '#!/bin/sh\n', 0o755);
    put('app/.venv/pyvenv.cfg', `home = ${folder.file('python')}\nversion = 3.99.1\n`);
    expect(pathOf()).toBe(`${folder.file('python')}:/usr/local/bin:/usr/bin:/bin`);
  });

  it("picks a Node that satisfies the package's engines field", () => {
    const packageWith = (node: string) => {
      const about = { scripts: { start: 'node server.js' }, engines: { node } };
      put('app/package.json', JSON.stringify(about));
    };
    packageWith('>=1');
    expect(pathOf()).toBe(USUAL);
    packageWith('98.x');
    expect(() => start()).toThrow(errorWith('MESH_ERR_PROCESS_NOT_EXECUTABLE', /98\.x.* v\d/));
    put('nodes/node', '#!/bin/sh\necho v98.1.0\n', 0o755);
    vi.stubEnv('PATH', folder.file('nodes'));
    expect(pathOf()).toBe(`${folder.file('nodes')}:${USUAL}`);
  });

  it('picks a Node that satisfies the engines of the dependencies, if one is installed', () => {
    const about = { scripts: { start: 'tool serve' }, dependencies: { tool: '^1' } };
    put('app/package.json', JSON.stringify({ ...about, scripts: { start: 'node a.js' } }));
    put('app/node_modules/tool/package.json', '{"engines":{"node":">=98"}}');
    expect(pathOf()).toBe(USUAL);
    put('nodes/node', '#!/bin/sh\necho v98.1.0\n', 0o755);
    vi.stubEnv('PATH', folder.file('nodes'));
    expect(pathOf()).toBe(`${folder.file('nodes')}:${USUAL}`);
    // A program of a package is started by Node, too.
    put('app/package.json', JSON.stringify(about));
    put('app/node_modules/.bin/tool', '#!/usr/bin/env node\n', 0o755);
    expect(pathOf()).toBe(`${folder.file('nodes')}:${USUAL}`);
  });
});

describe('the Node version of an app', () => {
  afterEach(() => {
    vi.unstubAllEnvs();
  });

  function withNodes(...majors: number[]): void {
    for (const major of majors) put(`v${major}/node`, `#!/bin/sh\necho v${major}.1.0\n`, 0o755);
    vi.stubEnv('PATH', majors.map((major) => folder.file(`v${major}`)).join(':'));
  }
  const packageWith = (more: object, place = 'app') =>
    put(`${place}/package.json`, JSON.stringify({ scripts: { start: 'node a.js' }, ...more }));

  it.each([withPrograms, withLikelyPrograms])(
    'falls back to the next newer version, never to an older one, in $name',
    (find) => {
      const found = () => find(folder.file('app'), findStart(folder.file('app'), 'shop'));
      withNodes(99, 98);
      packageWith({ engines: { node: '97.x' } });
      expect(found().from).toContain(folder.file('v98'));
      expect(found().notes).toEqual([expect.stringMatching(/Node 97\.x.*Trying v98\.1\.0/)]);
      packageWith({ engines: { node: '100' } });
      expect(found).toThrow(errorWith('MESH_ERR_PROCESS_NOT_EXECUTABLE', 'Node 100'));
    },
  );

  it('follows .nvmrc if that version is installed', () => {
    packageWith({});
    put('app/.nvmrc', 'v98.0.3\r\n');
    expect(pathOf()).toBe(USUAL);
    withNodes(99, 98);
    expect(pathOf()).toBe(`${folder.file('v98')}:${USUAL}`);
  });

  it('satisfies a tool that pnpm installed at the workspace root, even in the packed workspace', () => {
    withNodes(98);
    put('pnpm-workspace.yaml', 'packages: [app]');
    packageWith({ scripts: { start: 'tool' }, devDependencies: { tool: '1' } });
    packageWith({ engines: { node: '>=98' } }, 'node_modules/tool');
    put('node_modules/.bin/tool', '#!/bin/sh\n', 0o755);
    expect(pathOf()).toBe(`${folder.file('v98')}:${USUAL}`);
    const manifest = startedIn('app', findStart(folder.file('app'), 'shop').manifest);
    expect(withPrograms(folder.path, { from: '', manifest }).from).toContain(folder.file('v98'));
  });

  it('is resolved again on the server that starts the app', () => {
    packageWith({ engines: { node: '98' } });
    const runtime = { command: 'node', args: ['a.js'], env: { PATH: '/elsewhere:/usr/bin' } };
    withNodes(98);
    const PATH = pathWithNode(folder.file('app'), runtime) ?? '';
    expect(PATH).toBe(`${folder.file('v98')}:/elsewhere:/usr/bin`);
    expect(pathWithNode(folder.file('app'), { ...runtime, env: { PATH } })).toBeUndefined();
  });
});
