import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { text as textOf } from 'node:stream/consumers';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { COMMANDS } from '../../runtime/cli/command-table.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import type { InstanceView } from '../../runtime/workload/mesh-status.ts';
import { createFakeMesh, type FakeMesh } from '../support/control/fake-mesh.ts';
import { DIGEST_2 } from '../support/control/records.ts';
import { startCommandHost } from '../support/mesh/command-host.ts';
import { MESH_MAIN, mesh, startMeshCommand } from '../support/mesh/command.ts';
import { scratch } from '../support/scratch.ts';

/** A served mesh of records in `.mesh` of a scratch folder. */
async function world(fake: FakeMesh = createFakeMesh()) {
  const dir = scratch();
  const server = await serveControl(fake, { home: dir.file('.mesh') });
  return {
    fake,
    dir,
    mesh: (...args: string[]) => mesh(args, { cwd: dir.path }),
    [Symbol.asyncDispose]: async () => {
      await server.close();
      dir[Symbol.dispose]();
    },
  };
}

const json = (text: string): unknown => JSON.parse(text) as unknown;

describe('mesh COMMAND -', () => {
  // What an argument says can be read by everybody on the machine.
  it.each([
    [
      ['up', '--join', '-'],
      'mesh1.x',
      'The invitation is invalid: part of it is missing or was changed',
    ],
    [['msg', 'post', '-'], 'x'.repeat(70_000), 'The input on stdin is larger than 65536 bytes.'],
  ])('reads stdin: %s', async (args, text, expected) => {
    using dir = scratch();
    const child = startMeshCommand(args, { cwd: dir.path, stdin: 'pipe' });
    child.stdin?.on('error', () => {}).end(text);
    expect(await textOf(child.stderr as NodeJS.ReadableStream)).toContain(expected);
  });
});

describe('mesh COMMAND --json with a closed stdin', () => {
  it('prints the rows of ps with exactly the fields that scripts use', async () => {
    await using at = await world();
    const { exitCode, stdout, stderr } = await at.mesh('ps', '--json');
    expect([exitCode, stderr]).toEqual([0, '']);
    expect(json(stdout)).toEqual(await at.fake.ps());
    expect(Object.keys((json(stdout) as object[])[0] ?? {})).toEqual(
      'app node instance role state pid port digest version restarts since identity'.split(' '),
    );
  });

  it.each([
    ['status', (fake: FakeMesh) => fake.status('hello')],
    ['history', (fake: FakeMesh) => fake.history('hello')],
  ] as const)('prints %s as the mesh returns it', async (command, expected) => {
    await using at = await world();
    const { exitCode, stdout } = await at.mesh(command, 'hello', '--json');
    expect(exitCode).toBe(0);
    expect(json(stdout)).toEqual(await expected(at.fake));
  });

  it('prints the tree', async () => {
    await using at = await world();
    const { stdout } = await at.mesh('tree', '--json');
    expect(json(stdout)).toEqual(await at.fake.describe());
  });

  it.each([
    [['scale', 'hello', '--min', '1', '--max', '3']],
    [['restart', 'hello']],
    [['rollback', 'hello']],
    [['run', 'hello', DIGEST_2, '--min', '1', '--max', '2']],
  ])('prints the deployment at the end of %j', async (args) => {
    await using at = await world();
    const { exitCode, stdout } = await at.mesh(...args, '--json');
    expect(exitCode).toBe(0);
    expect(json(stdout)).toMatchObject({ app: 'hello', generation: 2, outcome: 'succeeded' });
  });

  it('prints a line for each step of a followed run', async () => {
    await using at = await world();
    const { stdout } = await at.mesh('run', 'hello', DIGEST_2, '--json', '--follow');
    const steps = stdout.trim().split('\n').map(json);
    expect(steps).toMatchObject([{ serving: 0 }, { serving: 1 }, { serving: 2 }]);
  });

  it('stops and removes an app', async () => {
    await using at = await world();
    expect(json((await at.mesh('stop', 'hello', '--json')).stdout)).toMatchObject({
      intent: 'stop',
    });
    expect(json((await at.mesh('rm', 'hello', '--json')).stdout)).toEqual({
      app: 'hello',
      removed: true,
    });
  });

  it('prints JSON for doctor, explain, completion and trust ls', async () => {
    await using at = await world();
    const doctor = await at.mesh('doctor', '--json', '--port', '0');
    expect((json(doctor.stdout) as { check: string }[]).map(({ check }) => check)).toContain(
      'mesh',
    );
    const explained = await at.mesh('explain', 'MESH_ERR_CLI_USAGE', '--json');
    expect(json(explained.stdout)).toMatchObject({ code: 'MESH_ERR_CLI_USAGE', exitCode: 2 });
    expect(json((await at.mesh('completion', 'bash', '--json')).stdout)).toMatchObject({
      shell: 'bash',
    });
    expect(json((await at.mesh('trust', 'ls', '--json')).stdout)).toEqual([]);
    expect(json((await at.mesh('logs', 'hello', '--json')).stdout)).toEqual([]);
  });

  it('prints the error of every command as JSON', async () => {
    using dir = scratch();
    await using commands = startCommandHost(dir.path);
    for (const { name } of COMMANDS) {
      const args = [...name.split(' '), '--no-such-option', '--json'];
      const { exitCode, stdout, stderr } = await commands.run(args);
      expect([exitCode, stderr], name).toEqual([2, '']);
      expect(json(stdout).error, name).toMatchObject({
        code: 'MESH_ERR_CLI_USAGE',
        message: expect.stringMatching(/^unknown option|^required option/),
        hint: expect.stringMatching(/mesh --help|Usage: mesh/),
      });
    }
  });
});

describe('mesh', () => {
  it('prints data on stdout and progress on stderr', async () => {
    await using at = await world();
    const { stdout, stderr } = await at.mesh('run', 'hello', DIGEST_2);
    expect(stdout).toBe('hello generation 2 succeeded: 1.0.0 222222222222\n');
    expect(stderr.split('\n')).toEqual([
      'hello generation 2 (1.0.0): 1/2 ready, 0/2 serving, pending',
      'hello generation 2 (1.0.0): 2/2 ready, 1/2 serving, pending',
      'hello generation 2 (1.0.0): 2/2 ready, 2/2 serving, succeeded',
      '2 of 2 instances are healthy after 1.5s.',
      '',
    ]);
  });

  it.each([
    [{ state: 'failed', why: 'Reworded.', whyCode: 'run_failed' }, /mesh job run hello/],
    [{ state: 'degraded', why: 'Reworded.', whyCode: 'volume_unavailable' }, /^$/],
  ])('chooses the advice for the status %j', async (verdict, advice) => {
    const fake = createFakeMesh();
    const status = { ...(await fake.status('hello')), ...verdict };
    await using at = await world({ ...fake, status: async () => status });
    expect((await at.mesh('status', 'hello')).stderr).toMatch(advice);
  });

  it('lists all apps if status is given no app', async () => {
    await using at = await world();
    await at.mesh('run', 'another', DIGEST_2);
    const { stdout } = await at.mesh('status');
    expect(stdout.split('\n').map((line) => line.split(/ +/).slice(0, 5).join(' '))).toEqual([
      'APP STATE SERVING VERSION DIGEST',
      'another running 0 1.0.0 222222222222',
      'hello running 0 1.0.0 111111111111',
      '',
    ]);
    const { stdout: rows } = await at.mesh('status', '--json');
    expect((json(rows) as { app: string }[]).map(({ app }) => app)).toEqual(['another', 'hello']);
  });

  it('lists the running apps that were signed with a removed key, and stops them on request', async () => {
    const fake = createFakeMesh();
    await using at = await world(fake);
    await at.mesh('keygen', 'me');
    const id = (await at.mesh('trust', 'add', 'me.pub')).stdout.trim();
    fake.apps = async () => [{ ...(await fake.status('hello')), signedBy: id }];
    const removed = await at.mesh('trust', 'rm', id.slice(0, 12));
    expect(removed.stdout).toBe(`${id}\nhello: still running, signed by this key\n`);
    expect(removed.stderr).toContain('mesh stop hello');
    await at.mesh('trust', 'add', 'me.pub');
    expect((await at.mesh('trust', 'rm', 'me', '--stop')).stdout).toBe(`${id}\nhello: stopped\n`);
    expect(fake.calls).toContainEqual({ method: 'stop', argument: 'hello' });
  });

  it('prints only data and errors with --progress quiet', async () => {
    await using at = await world();
    const { stderr } = await at.mesh('run', 'hello', DIGEST_2, '--progress', 'quiet');
    expect(stderr).toBe('');
  });

  it('lists instances in 80 columns', async () => {
    await using at = await world();
    const [head, ...rows] = (await at.mesh('ps')).stdout.trimEnd().split('\n');
    expect(head?.split(/ +/)).toEqual('INSTANCE NODE STATE PORT VERSION RESTARTS AGE'.split(' '));
    expect(rows.map((row) => row.split(/ +/)[0])).toEqual(['hello-1', 'hello-2']);
    expect(Math.max(...rows.map(({ length }) => length))).toBeLessThanOrEqual(80);
  });

  it('measures the instances of all servers once if there is no terminal', async () => {
    const fake = createFakeMesh();
    const [row] = await fake.ps();
    const rows = [
      { ...row, instance: 'hello-1', node: 'node-1', pid: process.pid },
      { ...row, instance: 'hello-2', node: 'node-1', pid: null },
      { ...row, instance: 'hello-3', node: 'beta', pid: 1 },
    ] as InstanceView[];
    let cpuMs = 0;
    // The clocks of two machines have nothing to do with each other.
    const answer = (server: string, instance: string, startMs: number, share: number) => ({
      machine: server,
      answer: {
        atMs: startMs + cpuMs,
        instances: { [instance]: { cpuMs: cpuMs * share, memoryBytes: 2 ** 20 } },
      },
    });
    const instanceUsage = async () => {
      cpuMs += 1_000;
      const answers = [answer('alpha', 'hello-1', 5e6, 0.5), answer('beta', 'hello-3', 0, 1.5)];
      return { answers, silent: ['gamma'] };
    };
    await using at = await world({ ...fake, ps: async () => rows, instanceUsage });
    const { exitCode, stdout, stderr } = await at.mesh('top', '--json');
    expect([exitCode, stderr]).toEqual([
      0,
      'gamma is unreachable, so its data is missing from this output.\n',
    ]);
    expect(json(stdout)).toMatchObject([
      { instance: 'hello-3', cpuPercent: 150, memoryBytes: 2 ** 20 },
      { app: 'hello', instance: 'hello-1', cpuPercent: 50 },
      { instance: 'hello-2', cpuPercent: null, memoryBytes: null },
    ]);
    expect((await at.mesh('top')).stdout).toMatch(/^INSTANCE +NODE +PID +CPU +MEMORY\n/);
  });

  it('merges logs by timestamp', async () => {
    await using at = await world();
    const ago = (minutes: number) => new Date(Date.now() - minutes * 60_000).toISOString();
    mkdirSync(at.dir.file('.mesh/logs/hello'), { recursive: true });
    const write = (name: string, text: string) =>
      writeFileSync(at.dir.file(`.mesh/logs/hello/${name}.log`), text);
    write('hello-1', `${ago(60)} old\n${ago(5)} first\n  at x\n${ago(1)} fourth\n`);
    write('hello-2', `${ago(3)} third\n`);
    write('hello-3', 'now\n');
    const { stdout, stderr } = await at.mesh('logs', 'hello', '--since', '10m');
    expect(stdout.match(/\w+$/gm)).toEqual(['first', 'x', 'third', 'fourth', 'now']);
    expect(stdout).toMatch(/^(?:\d\d-\d\d )?\d\d:\d\d:\d\d hello-1 /);
    expect(stderr).toBe('');
    const all = json((await at.mesh('logs', 'hello', '--lines', '1', '--json')).stdout);
    expect(all).toMatchObject([{ instance: 'hello-2' }, { instance: 'hello-1' }, { line: 'now' }]);
  });

  it('suggests the next command if there is nothing to list', async () => {
    await using at = await world(createFakeMesh({ empty: true }));
    const { exitCode, stdout, stderr } = await at.mesh('ps');
    expect([exitCode, stdout]).toEqual([0, '']);
    expect(stderr).toContain('mesh run shop ./shop');
    expect((await at.mesh('ps', '--json')).stdout).toBe('[]\n');
  });

  it('shows what a reverted deployment left behind', async () => {
    await using at = await world();
    at.fake.next = {
      outcome: 'reverted',
      reason: {
        code: 'MESH_ERR_INSTANCE_EXITED',
        message: 'hello-9 exited before it was healthy.',
        node: 'node-2',
        instance: 'hello-9',
        exitCode: 3,
        lastProbe: 'connection refused',
        logTail: Array.from({ length: 25 }, (_, index) => `line ${String(index + 1)}`),
      },
    };
    const { exitCode, stdout, stderr } = await at.mesh('run', 'hello', DIGEST_2);
    expect([exitCode, stdout]).toEqual([1, '']);
    const lines = stderr.split('\n');
    expect(
      lines.slice(lines.indexOf('last 20 lines of the log of hello-9 on node-2:') + 1),
    ).toEqual([
      ...Array.from({ length: 20 }, (_, index) => `  line ${String(index + 6)}`),
      'exit code: 3',
      'last probe: connection refused',
      'still serving: 111111111111',
      'error: The deployment hello generation 2 was reverted: ' +
        'hello-9 exited before it was healthy.',
      '  hint: Fix the error above, then build and deploy again.',
      '  code: MESH_ERR_CLI_DEPLOYMENT_REVERTED (mesh explain MESH_ERR_CLI_DEPLOYMENT_REVERTED)',
      '',
    ]);
    const again = await at.mesh('restart', 'hello', '--json');
    expect(again.exitCode).toBe(1);
    expect(json(again.stdout)).toMatchObject({
      error: {
        code: 'MESH_ERR_CLI_DEPLOYMENT_REVERTED',
        details: { deployment: { outcome: 'reverted' }, reason: { exitCode: 3 } },
      },
    });
  });

  it.each([
    ['failed', 'MESH_ERR_CLI_DEPLOYMENT_FAILED', 1],
    ['superseded', 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN', 6],
    ['stopped', 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN', 6],
  ] as const)('ends a run that %s with %s', async (outcome, code, expected) => {
    await using at = await world();
    at.fake.next = { outcome, reason: null };
    const { exitCode, stdout } = await at.mesh('run', 'hello', DIGEST_2, '--json');
    expect(exitCode).toBe(expected);
    expect(json(stdout)).toMatchObject({ error: { code } });
  });

  it('stops following a deployment after --timeout', async () => {
    await using at = await world();
    at.fake.beforeEnd = () => new Promise(() => undefined);
    const args = ['run', 'hello', DIGEST_2, '--timeout', '1', '--json'];
    const { exitCode, stdout } = await at.mesh(...args);
    expect(exitCode).toBe(7);
    expect(json(stdout)).toMatchObject({ error: { code: 'MESH_ERR_CLI_TIMED_OUT' } });
  });

  it('does not wait with --detach', async () => {
    await using at = await world();
    const { exitCode, stdout } = await at.mesh('run', 'hello', DIGEST_2, '--detach');
    expect([exitCode, stdout]).toEqual([0, '2\n']);
    expect(at.fake.calls.map(({ method }) => method)).toEqual(['run']);
  });

  it('exits cleanly if its reader closes the pipe early', async () => {
    await using at = await world();
    const script = 'set -o pipefail; "$0" "$1" ps | head -1; echo "$?"';
    const bash = execa({ cwd: at.dir.path, stripFinalNewline: false });
    const { stdout, stderr } = await bash('bash', ['-c', script, process.execPath, MESH_MAIN]);
    expect(stdout).toMatch(/^INSTANCE +NODE .*\n0\n$/);
    expect(stderr).toBe('');
  });

  it('uses colours only on a terminal, and never with NO_COLOR', async () => {
    await using at = await world();
    const escape = '\u001B[';
    expect((await at.mesh('tree')).stdout).not.toContain(escape);
    const cwd = at.dir.path;
    const forced = await mesh(['tree'], { cwd, env: { FORCE_COLOR: '1' } });
    expect(forced.stdout).toContain(escape);
    const without = await mesh(['tree'], { cwd, env: { NO_COLOR: '1' } });
    expect(without.stdout).not.toContain(escape);
  });

  it('starts without output streams', async () => {
    using dir = scratch();
    const args = ['-c', '"$0" "$1" trust ls <&- >&- 2>&-', process.execPath, MESH_MAIN];
    const { status } = spawnSync('bash', args, { cwd: dir.path });
    expect(status).toBe(0);
  });

  it('prefers flags to environment variables, and variables to the project file', async () => {
    using dir = scratch();
    writeFileSync(dir.file('mesh.toml'), 'home = "from-file"\n');
    const homeOf = async (args: string[], env: Record<string, string>) => {
      const { stdout } = await mesh(['ps', '--json', ...args], { cwd: dir.path, env });
      return (json(stdout) as { error: { message: string } }).error.message;
    };
    expect(await homeOf([], {})).toContain(dir.file('from-file/mesh.sock'));
    expect(await homeOf([], { MESH_HOME: 'from-env' })).toContain(dir.file('from-env/mesh.sock'));
    expect(await homeOf(['--home', 'said'], { MESH_HOME: 'from-env' })).toContain(
      dir.file('said/mesh.sock'),
    );
  });
});
