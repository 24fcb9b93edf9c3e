/** The commands of a whole life, typed one after the other against a mesh that `mesh up` serves. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { describe, expect, it } from 'vitest';
import { serve } from '../../runtime/cli/serve.ts';
import { createLogger } from '../../runtime/mesh/telemetry/logger.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { end, mesh, meshUp, startMeshCommand, watchStderr } from '../support/mesh/command.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { SERVICE } from '../support/mesh/world.ts';
import { scratch, type Scratch } from '../support/scratch.ts';
import { eventually, nextOutput, until } from '../support/until.ts';

/** A shell in a folder of its own, with MESH_HOME at its default. */
function shell(dir: Scratch) {
  const cwd = dir.path;
  const type = (...args: string[]) => mesh(args, { cwd });
  return {
    cwd,
    type,
    home: dir.file('.mesh'),
    /** Succeeds, or the spec fails with what it said. */
    ok: async (...args: string[]): Promise<string> => {
      const { exitCode, stdout, stderr } = await type(...args);
      expect([exitCode, exitCode === 0 ? '' : stderr]).toEqual([0, '']);
      return stdout.trim();
    },
    start: (...args: string[]): ChildProcess => startMeshCommand(args, { cwd }),
    manifest: (version: string, mode?: string): string => {
      const name = `manifest-${version}.json`;
      const env = {
        PATH: `${dirname(process.execPath)}:/usr/bin:/bin`,
        SAMPLE_VERSION: version,
        ...(mode === undefined ? {} : { SAMPLE_MODE: mode }),
      };
      const runtime = { command: 'node', args: ['{binary}'], env };
      const health = { warmupMs: 20, stableMs: 20 };
      writeFileSync(dir.file(name), JSON.stringify({ name: 'hello', version, runtime, health }));
      return name;
    },
  };
}
type Shell = ReturnType<typeof shell>;

/** Made with `mesh keygen`, trusted, built, published: the digest. */
async function published(at: Shell, version: string, mode?: string): Promise<string> {
  const file = `hello-${version}.spore`;
  const manifest = at.manifest(version, mode);
  await at.ok('build', '-m', manifest, SERVICE, '--key', 'alice.key', '-o', file);
  return at.ok('publish', file);
}

async function trusted(at: Shell): Promise<void> {
  await at.ok('keygen', 'alice');
  await at.ok('trust', 'add', 'alice.pub');
}

const up = ({ cwd }: Shell, ...args: string[]) => meshUp({ cwd }, '--port', '0', ...args);

describe('mesh keygen, trust, build, verify, publish', () => {
  it('work without a running mesh, and print only data', async () => {
    using dir = scratch();
    const at = shell(dir);
    expect(await at.ok('keygen', 'alice')).toBe('alice.key\nalice.pub');
    expect(statSync(dir.file('alice.key')).mode & 0o777).toBe(0o600);
    const id = await at.ok('trust', 'add', 'alice.pub');
    expect(id).toMatch(/^[0-9a-f]{64}$/);
    expect(JSON.parse(await at.ok('trust', 'ls', '--json'))).toMatchObject([{ name: 'alice', id }]);
    const digest = await published(at, '1.0.0');
    expect(digest).toMatch(/^[0-9a-f]{64}$/);
    expect(await at.ok('publish', 'hello-1.0.0.spore')).toBe(digest);
    expect(await at.ok('verify', 'hello-1.0.0.spore', '--digest', digest)).toBe(
      ['format', 'digest', 'signature', 'trust', 'policy']
        .map((name) => `ok    ${name}`)
        .join('\n'),
    );
    await at.ok('trust', 'rm', 'alice');
    const untrusted = await at.type('verify', 'hello-1.0.0.spore', '--json');
    expect(untrusted.exitCode).toBe(4);
    expect(JSON.parse(untrusted.stdout)).toMatchObject({
      error: {
        code: 'MESH_ERR_CLI_VERIFICATION_FAILED',
        message: expect.stringContaining('trust'),
      },
    });
    const bytes = readFileSync(dir.file('hello-1.0.0.spore'));
    bytes.writeUInt8(bytes.readUInt8(200) ^ 1, 200);
    writeFileSync(dir.file('changed.spore'), bytes);
    expect((await at.type('publish', 'changed.spore')).exitCode).toBe(4);
    expect((await at.type('run', 'hello', 'hello-1.0.0.spore')).exitCode).toBe(5);
  });
});

describe('mesh up', () => {
  it('deploys an app at startup, and keeps running if that fails', async () => {
    using dir = scratch();
    const at = shell(dir);
    const { child, edgeUrl: url } = await up(at, 'hello', SERVICE, '--host', 'hello.test');
    const status = async (): Promise<number> => (await fetch(`${url}/hello/version`)).status;
    await until(async () => (await status()) === 200, 'the app');
    expect(await at.ok('status', 'hello')).toContain('\nhosts: hello.test\n');
    expect(await end(child, 'SIGTERM')).toBe(0);

    writeFileSync(dir.file('broken.mjs'), 'process.exit(Number(process.env.CODE));');
    const app = 'other broken.mjs --host other.test';
    const again = at.start(...`up --port 0 ${app} -e CODE=7 -e A=b=c`.split(' '));
    const waitForOutput = watchStderr(again);
    const output = await waitForOutput(`Try again with: mesh run ${app} --env CODE=… --env A=…\n`);
    expect(output).toContain('exit code: 7');
    expect(await at.ok('status')).toContain('hello');
    expect(await end(again, 'SIGTERM')).toBe(0);
    expect(processesOf(homeIdOf(at.home))).toEqual([]);
  });

  it('reports only the shutdown when stopped during a deployment', async () => {
    using dir = scratch();
    const at = shell(dir);
    writeFileSync(dir.file('silent.mjs'), 'setInterval(() => {}, 1_000);');
    const child = at.start('up', '--port', '0', 'silent', 'silent.mjs');
    const waitForOutput = watchStderr(child);
    await waitForOutput('pending');
    const closed = once(child, 'close');
    expect(await end(child, 'SIGTERM')).toBe(0);
    await closed;
    expect((await waitForOutput('')).trimEnd().split('\n').at(-1)).toMatch(/^SIGTERM: stopping\./);
    expect(processesOf(homeIdOf(at.home))).toEqual([]);
  });

  it('serves deployed apps, shows why a version failed, and exits leaving nothing behind', async () => {
    using dir = scratch();
    const at = shell(dir);
    await trusted(at);
    const first = await published(at, '1.0.0');
    const { child, edgeUrl: url, adminUrl } = await up(at, '--nodes', '2', '--admin-port', '0');
    expect(await at.ok('run', 'hello', first, '--min', '1', '--max', '2')).toContain('succeeded');
    expect((await fetch(`${url}/hello/version`)).status).toBe(200);

    const none = await at.type('rollback', 'hello', '--json');
    expect(none.exitCode).toBe(3);
    expect(none.stdout).toContain('MESH_ERR_FABRIC_NO_ROLLBACK');

    const broken = await published(at, '2.0.0', 'exit:3');
    const failed = await at.type('run', 'hello', broken);
    expect(failed.exitCode).toBe(1);
    expect(failed.stderr).toMatch(/still serving: [0-9a-f]{12}/);
    expect(failed.stderr).toContain('MESH_ERR_CLI_DEPLOYMENT_REVERTED');
    // The slots report again only after the deployment has ended.
    await eventually(async () => {
      const status = JSON.parse(await at.ok('status', 'hello', '--json'));
      expect(status.state).toBe('running');
      expect(status.deployments.map(({ outcome }) => outcome)).toContain('reverted');
    });

    await at.ok('run', 'hello', await published(at, '3.0.0'), '--max', '2');
    await at.ok('rollback', 'hello');
    await at.ok('scale', 'hello', '--min', '1', '--max', '1');
    await at.ok('restart', 'hello');

    const metrics = await (await fetch(`${adminUrl}/metrics`)).text();
    expect(metrics).toMatch(/^mesh_edge_requests_total\{app="hello",code="2xx"\} [1-9]/m);
    expect(metrics).toMatch(/^mesh_workload_up\{app="hello",role="active"\} 1$/m);
    expect(metrics).toMatch(/^mesh_deploy_seconds_count\{outcome="reverted"\} 1$/m);
    expect(await at.ok('logs', 'hello', '--lines', '5')).not.toBe('');
    // The replaced instance may still be stopping.
    await eventually(async () => expect(JSON.parse(await at.ok('ps', '--json'))).toHaveLength(1));

    const homeId = homeIdOf(at.home);
    expect(await end(child, 'SIGTERM')).toBe(0);
    expect(processesOf(homeId)).toEqual([]);
    expect((await at.type('ps')).exitCode).toBe(5);
    expect(await at.ok('logs', 'hello', '--lines', '5')).not.toBe('');
  });

  it('scales to zero and back', async () => {
    using dir = scratch();
    const at = shell(dir);
    await trusted(at);
    const { child, edgeUrl: url } = await up(at, '--nodes', '2');
    await at.ok('run', 'hello', await published(at, '1.0.0'), '--min', '2', '--max', '2');
    await at.ok('scale', 'hello', '--min', '0', '--max', '0');
    await until(async () => (await at.ok('ps', '--json')) === '[]', 'nothing runs');
    expect(processesOf(homeIdOf(at.home))).toEqual([]);
    expect(JSON.parse(await at.ok('status', 'hello', '--json'))).toMatchObject({
      state: 'stopped',
      why: 'It is scaled to zero.',
      endpoints: [],
    });
    expect((await fetch(`${url}/hello/version`)).status).toBe(503);

    await at.ok('scale', 'hello', '--min', '2', '--max', '2');
    expect(JSON.parse(await at.ok('ps', '--json'))).toHaveLength(2);
    expect((await fetch(`${url}/hello/version`)).status).toBe(200);
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  it('refuses a second mesh in the same folder, but not after the first was killed', async () => {
    using dir = scratch();
    const at = shell(dir);
    const first = await up(at, '--nodes', '1');
    const second = await at.type('up', '--port', '0', '--json');
    expect(second.exitCode).toBe(6);
    expect(JSON.parse(second.stdout)).toMatchObject({
      error: {
        code: 'MESH_ERR_CONTROL_ALREADY_RUNNING',
        details: { pid: first.child.pid },
      },
    });
    await end(first.child, 'SIGKILL');
    const third = await up(at, '--nodes', '1');
    expect(await at.ok('ps', '--json')).toBe('[]');
    expect(await end(third.child, 'SIGINT')).toBe(130);
  });

  it('exits immediately on a second signal', async () => {
    using dir = scratch();
    const at = shell(dir);
    await trusted(at);
    const digest = await published(at, '1.0.0', 'ignore_sigterm');
    const { child } = await up(at, '--nodes', '2');
    await at.ok('run', 'hello', digest);
    const homeId = homeIdOf(at.home);
    const ended = once(child, 'exit');
    child.kill('SIGTERM');
    // What comes within a second is the same wish, passed on by npm.
    child.kill('SIGTERM');
    // The second signal is chosen to come after that second.
    await new Promise((resolve) => setTimeout(resolve, 1_200));
    child.kill('SIGTERM');
    await ended;
    expect(child.exitCode).toBe(0);
    expect(processesOf(homeId)).toEqual([]);
  });
});

describe('mesh run', () => {
  it('only detaches on Ctrl-C, and the deployment continues', async () => {
    using dir = scratch();
    const at = shell(dir);
    await trusted(at);
    const digest = await published(at, '1.0.0', 'never_healthy');
    const { child } = await up(at, '--nodes', '1');
    const follower = at.start('run', 'hello', digest);
    const waitForOutput = watchStderr(follower);
    await waitForOutput('0/1 ready');
    expect(await end(follower, 'SIGINT')).toBe(130);
    await waitForOutput('Detached: the deployment hello generation 1');
    const { state } = JSON.parse(await at.ok('status', 'hello', '--json')) as { state: string };
    expect(state).toBe('deploying');
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  it('exits from following logs with the exit code of the received signal', async () => {
    using dir = scratch();
    const at = shell(dir);
    await trusted(at);
    const { child } = await up(at, '--nodes', '1');
    await at.ok('run', 'hello', await published(at, '1.0.0'));
    const follower = at.start('logs', 'hello', '-f', '--json');
    const [line] = (await nextOutput(follower.stdout as NodeJS.ReadableStream)) as [Buffer];
    expect(JSON.parse(line.toString().split('\n')[0] ?? '')).toMatchObject({
      instance: expect.stringMatching(/^hello-/) as string,
    });
    expect(await end(follower, 'SIGTERM')).toBe(143);
    expect(await end(child, 'SIGTERM')).toBe(0);
  });
});

describe('mesh doctor, explain', () => {
  it('fail for a failed check or an unknown code', async () => {
    using dir = scratch();
    const at = shell(dir);
    const holder = createServer().listen(0, '127.0.0.1');
    await once(holder, 'listening');
    const { port } = holder.address() as AddressInfo;
    const sick = await at.type('doctor', '--port', String(port), '--json');
    holder.close();
    expect(sick.exitCode).toBe(1);
    expect(JSON.parse(sick.stdout)).toMatchObject({
      error: { code: 'MESH_ERR_CLI_UNHEALTHY', message: expect.stringMatching(/: edge port\.$/) },
    });
    const unknown = await at.type('explain', 'MESH_ERR_CLI_USAG', '--json');
    expect(unknown.exitCode).toBe(3);
    expect(JSON.parse(unknown.stdout)).toMatchObject({
      error: {
        code: 'MESH_ERR_CLI_UNKNOWN_CODE',
        message: expect.stringContaining('Did you mean MESH_ERR_CLI_USAGE?') as string,
      },
    });
  });
});

describe('serve', () => {
  it('rejects when the mesh stops by itself, and leaves nothing behind', async () => {
    using dir = scratch();
    const served = serve({
      mesh: { home: dir.path, port: 0, nodes: 1 },
      adminPort: null,
      logger: createLogger({ level: 'silent' }),
      onServing: async ({ tree }) => tree.stop(),
      onStopping: () => undefined,
    });
    await expect(served).rejects.toMatchObject({ code: 'MESH_ERR_CLI_MESH_ENDED' });
    expect(processesOf(homeIdOf(dir.path))).toEqual([]);
  });
});
