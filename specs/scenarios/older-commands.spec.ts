/** This release's command with real meshes of 0.5.0 and 0.6.0, and their commands with its mesh. */
import { chmodSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { connectMesh } from '../../runtime/index.ts';
import { VERSION } from '../../runtime/system/version.ts';
import { PREVIOUS_RELEASE, sharedCheckOut } from '../compat/releases.ts';
import { MESH_MAIN } from '../support/mesh/command.ts';
import { needs } from '../support/needs.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';
import { expectRefusal } from '../support/thrown-code.ts';
import { eventually, nextOutput } from '../support/until.ts';

const RELEASE_050 = '4318d715';

/** As sshd(8): a shell runs the words that follow the host. */
const SSH = `#!/bin/sh
while [ $# -gt 0 ] && [ "$1" != -- ]; do shift; done
shift 2
exec /bin/sh -c "$*"
`;

/** A state directory, a static site, and the command of a release. */
function worldWith(release: string) {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  chmodSync(folder.path, 0o711);
  const home = folder.file('home');
  const older = join(sharedCheckOut(release), 'runtime/cli/main.ts');
  put(folder.path, {
    'site/index.html': 'Hello',
    'site/mesh.json': '{ "health": { "stableMs": 0 } }',
    'apps.toml': 'project = "blog"\napps.blog-web = { source = "site", formerName = "web" }',
    'bin/ssh': SSH,
    'bin/mesh': `#!/bin/sh\nexec ${process.execPath} "$SERVER_MESH" "$@"\n`,
  });
  for (const name of ['ssh', 'mesh']) chmodSync(folder.file(`bin/${name}`), 0o755);

  const env = {
    ...minimalEnv(),
    PATH: `${folder.file('bin')}:${process.env.PATH}`,
    XDG_CONFIG_HOME: folder.file('config'),
    MESH_HOME: home,
    MESH_APPS_DIR: folder.file('apps'),
  };
  const start = (program: string, args: string[], server = '') =>
    execa(process.execPath, [program, ...args], {
      cwd: folder.path,
      env: { ...env, SERVER_MESH: server },
      extendEnv: false,
      stdin: 'ignore',
      reject: false,
    });
  return {
    home,
    older,
    run: (program: string, ...args: string[]) => start(program, args),
    overSsh: (client: string, server: string, ...args: string[]) =>
      start(client, ['--host', 'root@alpha', ...args], server),
    async up(program: string) {
      const child = start(program, ['up', '--json', '--port', '0', '--nodes', '1']);
      stack.defer(async () => void (child.kill(), await child));
      const { pid, edgeUrl } = JSON.parse(String((await nextOutput(child.stdout))[0]));
      const page = async (app: string) => (await fetch(`${edgeUrl}/${app}/`)).text();
      return { pid, page, ended: child.then(() => undefined) };
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

function expectTooOld({ exitCode, stdout, stderr }) {
  expect([exitCode, stdout], stderr).toEqual([1, '']);
  expect(stderr.match(/MESH_ERR_\w+/)?.[0], stderr).toBe('MESH_ERR_CONTROL_TOO_OLD');
  expect(stderr).toMatch(/0\.5\.0.*0\.6\.0/);
}

describe('a mesh of 0.5.0', needs('git', 'an earlier release'), () => {
  it('is refused by commands and scripts, and can be stopped and replaced', async () => {
    await using world = worldWith(RELEASE_050);
    const { home, older, run, overSsh } = world;
    const before = await world.up(older);
    expect((await run(older, 'run', 'site', 'site')).exitCode).toBe(0);

    for (const line of ['stop site', 'job run site', 'apply', 'upgrade --plan', 'upgrade'])
      expectTooOld(await run(MESH_MAIN, ...line.split(' ')));
    await expectRefusal(connectMesh({ home }), 'MESH_ERR_CONTROL_TOO_OLD');
    for (const server of [older, MESH_MAIN])
      for (const line of ['run site site', 'apply', 'apply --plan'])
        expectTooOld(await overSsh(MESH_MAIN, server, ...line.split(' ')));
    // The first releases did not record themselves in the state directory.
    const record = readFileSync(join(home, 'home.json'), 'utf8');
    put(home, { 'home.json': '' });
    const refused = await run(MESH_MAIN, 'stop', 'site');
    put(home, { 'home.json': record });
    expectTooOld(refused);
    expect(JSON.parse((await run(older, 'history', 'site', '--json')).stdout)).toHaveLength(1);
    expect(await before.page('site')).toBe('Hello');

    expect(refused.stderr).toContain(`kill ${before.pid}`);
    process.kill(before.pid);
    await before.ended;
    expect((await run(MESH_MAIN, 'ps')).stderr).toContain('MESH_ERR_CONTROL_UNREACHABLE');
    const after = await world.up(MESH_MAIN);
    await eventually(async () => expect(await after.page('site')).toBe('Hello'));
    expect((await run(MESH_MAIN, 'stop', 'site')).exitCode).toBe(0);
  });
});

describe('a mesh of 0.6.0', needs('git', 'an earlier release'), () => {
  it('takes commands, names the steps of its upgrade, and is not downgraded', async () => {
    await using world = worldWith(PREVIOUS_RELEASE);
    const { home, older, run, overSsh } = world;
    const { page } = await world.up(older);
    const succeeds = async (running) => {
      const result = await running;
      expect(result.exitCode, result.stderr).toBe(0);
      return result;
    };
    await succeeds(overSsh(MESH_MAIN, older, 'apply', '--plan'));
    await succeeds(overSsh(MESH_MAIN, older, 'apply'));
    await succeeds(run(MESH_MAIN, 'run', 'site', 'site', '--strategy', 'stop_first'));
    const { plan } = await (await connectMesh({ home })).status('site');
    const site = { values: [], packages: [plan.digest], path: [] };
    put(home, { 'earlier-release.json': JSON.stringify({ release: '0.2.0', apps: { site } }) });

    const planned = await succeeds(run(MESH_MAIN, 'upgrade', '--plan', '--json'));
    expect(JSON.parse(planned.stdout)).toEqual([hostname()]);
    expect(planned.stderr).toMatch(/site: .*drainTimeoutMs/);
    expect(JSON.parse((await succeeds(run(MESH_MAIN, 'upgrade', '--json'))).stdout)).toMatchObject({
      version: VERSION,
      steps: [{ app: 'site', step: expect.stringContaining('drainTimeoutMs') }],
    });

    await succeeds(overSsh(older, MESH_MAIN, 'apply', '--plan'));
    const { startedAt } = await (await connectMesh({ home })).info();
    expect((await run(older, 'upgrade')).stderr).toContain('MESH_ERR_CLI_UPGRADE');
    expect(await (await connectMesh({ home })).info()).toMatchObject({ startedAt });
    expect([await page('site'), await page('blog-web')]).toEqual(['Hello', 'Hello']);
  });
});
