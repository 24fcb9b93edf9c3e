/**
 * Apps on a server as `mesh setup --install none` leaves it: the mesh is root, and bubblewrap is not installed.
 * @module-tag slow
 */
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, symlinkSync } from 'node:fs';
import { beforeAll, describe, expect, it } from 'vitest';
import type { Finding } from '../../runtime/cli/commands/help/doctor-checks.ts';
import { programOnPath } from '../../runtime/workload/process/program.ts';
import { end, mesh, meshUp } from '../support/mesh/command.ts';
import { needs } from '../support/needs.ts';
import { put, scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const here = needs('root', 'mount', 'bwrap', 'python3');
const TOOLS = [
  'sh',
  'true',
  'mount',
  'unshare',
  'setsid',
  'setpriv',
  'prlimit',
  'chown',
  'find',
  'rm',
  'chmod',
];
const SERVE = `import http.server as s, os; s.HTTPServer(('127.0.0.1', int(os.environ['PORT'])), s.SimpleHTTPRequestHandler).serve_forever()`;

describe('a server without bubblewrap', here, () => {
  let folder: string;
  const options = () => ({
    cwd: folder,
    env: { MESH_HOME: `${folder}/home`, MESH_APPS_DIR: `${folder}/apps` },
  });
  const type = (...args: string[]) => mesh(args, options());
  const exec = async (...args: string[]) => (await type('exec', 'blog', '--', ...args)).stdout;
  async function isolation(): Promise<Finding | undefined> {
    const answer = JSON.parse((await type('doctor', '--json')).stdout);
    const findings: Finding[] = answer.error?.details.findings ?? answer;
    return findings.find(({ check }) => check === 'isolation');
  }

  beforeAll(async () => {
    if (here.skip === true) return undefined;
    const made = scratch();
    folder = made.path;
    chmodSync(folder, 0o755);
    mkdirSync(`${folder}/bin`);
    for (const name of TOOLS) symlinkSync(programOnPath(name), `${folder}/bin/${name}`);
    const python = execFileSync('/usr/bin/python3', [
      '-c',
      'import sys; print("python3.%d" % sys.version_info[1], end="")',
    ]);
    put(`${folder}/blog`, {
      Procfile: 'web: python -m serve',
      'mesh.json': '{ "health": { "stableMs": 0 } }',
      [`.venv/lib/${String(python)}/site-packages/serve.py`]: SERVE,
      [`.venv/lib/${String(python)}/site-packages/tool.py`]: 'print("tool ran")',
      '.venv/bin/tool': '#!/Users/ada/blog/.venv/bin/python\nimport tool',
    });
    const { cwd, env } = options();
    const { child } = await meshUp(
      { cwd, env: { ...env, PATH: `${folder}/bin` } },
      '--port',
      '0',
      '--nodes',
      '1',
    );
    expect(await type('run', 'blog', 'blog')).toMatchObject({ exitCode: 0 });
    return async () => {
      await end(child, 'SIGTERM');
      made[Symbol.dispose]();
    };
  });

  it("gives the app's user a name", async () => {
    expect(await exec('id', '-un')).toBe('blog\n');
  });

  it("lets exec call the Procfile's programs, also from a shell", async () => {
    expect(await exec('.venv/bin/tool')).toBe('tool ran\n');
    expect(await exec('sh', '-c', 'cd /; tool; python -c "import tool"')).toBe(
      'tool ran\ntool ran\n',
    );
  });

  it('names the directory that apps cannot enter', async () => {
    chmodSync(folder, 0o700);
    const { stderr } = await type('exec', 'blog', '--', 'true');
    chmodSync(folder, 0o755);
    expect(stderr).toContain(`chmod o+x ${folder}`);
  });

  it('reports the isolation that the running apps have, before and after bubblewrap is installed', async () => {
    // The doctor itself has bubblewrap on its PATH.
    expect(await isolation()).toMatchObject({
      verdict: 'notice',
      advice: expect.stringContaining('install'),
    });
    symlinkSync(programOnPath('bwrap'), `${folder}/bin/bwrap`);
    expect(await isolation()).toMatchObject({
      verdict: 'notice',
      advice: expect.stringContaining('mesh restart blog'),
    });
    await type('restart', 'blog');
    await until(async () => (await isolation())?.verdict === 'ok', 'the old instance has stopped');
  });
});
