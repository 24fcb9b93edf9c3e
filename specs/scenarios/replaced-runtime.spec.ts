/** A runtime that is replaced by another one, under load: what clients notice of it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { get } from 'node:https';
import { connect, createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { connectControl, type ControlClient } from '../../runtime/mesh/control/client.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { theAuthority } from '../runtime/edge/edge-certificates.ts';
import { startPebble } from '../runtime/edge/pebble.ts';
import { MESH_MAIN, end, mesh, meshUp } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { http2Load, socketLoad, steadyLoad } from '../support/mesh/steady-load.ts';
import { deploymentOf, meshWorld, type MeshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';
import { eventually, until } from '../support/until.ts';

const SERVICE = fileURLToPath(
  new URL('../support/sample-services/echo-service.mjs', import.meta.url),
);
const HOLDER = fileURLToPath(new URL('../support/mesh/socket-holder.py', import.meta.url));

const HOST = 'hello.test';
const PER_SECOND = repetitions(90, 250);
const SWITCHES = repetitions(2, 10);
/** Switches of the version before which the runtime is replaced. */
const REPLACED_BEFORE = [SWITCHES / 2, SWITCHES];

interface Ports {
  /** Of the edge on this machine, and one where it speaks TLS. */
  readonly own: number;
  readonly tls: number;
}

/** Resolves to the status or the error of a request on a new TLS connection. */
const visit = ({ tls }: Ports): Promise<unknown> =>
  new Promise((resolve) => {
    const beganMs = Date.now();
    const to = { host: '127.0.0.1', port: tls, servername: HOST, headers: { host: HOST } };
    get({ ...to, agent: false, rejectUnauthorized: false }, (response) =>
      resolve(response.resume().statusCode),
    ).on('error', ({ message }) => resolve(`${message}, after ${Date.now() - beganMs} ms`));
  });

/** Every request needs a handshake, and therefore the certificate. */
function handshakeLoad(ports: Ports) {
  const visits: Promise<unknown>[] = [];
  const timer = setInterval(() => visits.push(visit(ports)), 40).unref();
  return {
    async stop() {
      clearInterval(timer);
      const failed = (await Promise.all(visits)).filter((status) => status !== 200);
      return { sent: visits.length, failures: failed.map((one) => `HTTPS: ${String(one)}`) };
    },
  };
}

/** All ways in which clients come, each with its share of the load. */
const LOADS = [
  ({ own }: Ports) =>
    steadyLoad(`http://127.0.0.1:${own}/hello/`, PER_SECOND / 3, {
      maxSeconds: 600,
      mayReconnect: true,
      // On a busy machine a runtime takes long to start.
      timeoutMs: 300_000,
    }),
  ({ own }: Ports) => socketLoad(`ws://127.0.0.1:${own}/hello/`, PER_SECOND / 3),
  ({ tls }: Ports) => http2Load(tls, HOST, PER_SECOND / 3),
  handshakeLoad,
];

/** Writes the settings of a mesh that speaks TLS, too. */
async function configure(world: MeshWorld, edgeThreads = 1): Promise<Ports> {
  const authority = theAuthority();
  const { cert, key } = authority.issue(`DNS:${HOST}`);
  writeFileSync(world.file('cert.pem'), cert + authority.intermediate);
  writeFileSync(world.file('key.pem'), key);
  const ports = { own: await freePort(), tls: await freePort() };
  writeFileSync(
    world.file('mesh.toml'),
    `home = "home"\nport = ${ports.own}\nnodes = 2\nedge_threads = ${edgeThreads}\n` +
      `listen = ["127.0.0.1:${ports.tls}"]\n` +
      '[[certificates]]\ncert = "cert.pem"\nkey = "key.pem"\n',
  );
  return ports;
}

/** Replaces the certificate files with an ACME CA. `env` makes the mesh trust the CA's API. */
async function useAcme(world: MeshWorld, { tls }: Ports) {
  const pebble = await startPebble(world, tls);
  const [settings] = readFileSync(world.file('mesh.toml'), 'utf8').split('[[certificates]]');
  const acme = `acme_email = "me@example.com"\nacme_directory = "${pebble.directoryUrl}"\n`;
  writeFileSync(world.file('mesh.toml'), settings + acme);
  return { ...pebble, env: { NODE_EXTRA_CA_CERTS: pebble.apiRoot } };
}

async function switchVersion(
  { spore }: MeshWorld,
  control: ControlClient,
  version: string,
): Promise<void> {
  const digest = await spore({
    version,
    binary: SERVICE,
    manifest: { health: { path: '/', stableMs: 300 } },
  });
  const hosts = [{ host: HOST, path: '/' }];
  const { generation } = await control.run({ app: 'hello', digest, min: 2, max: 2, hosts });
  const { deployment } = await deploymentOf(control, 'hello', generation);
  expect(deployment.outcome).toBe('succeeded');
}

/** Without those of the last version, which may still end. */
const instancesOf = async (control: ControlClient): Promise<readonly (number | null)[]> =>
  (await control.ps())
    .filter(({ role }) => role === 'active')
    .map(({ pid }) => pid)
    .toSorted();

/** Switches versions under load; `replace` resolves once another runtime serves. */
async function failuresOf(
  world: MeshWorld,
  ports: Ports,
  replace: () => Promise<void>,
): Promise<readonly string[]> {
  const control = connectControl(world.home);
  await switchVersion(world, control, '0.0.0');
  await eventually(async () => expect(await visit(ports)).toBe(200));
  const loads = LOADS.map((start) => start(ports));
  for (let turn = 1; turn <= SWITCHES; turn++) {
    if (REPLACED_BEFORE.includes(turn)) {
      const before = await instancesOf(control);
      await replace();
      await eventually(async () => expect(await instancesOf(control)).toEqual(before));
    }
    await switchVersion(world, control, `${turn}.0.0`);
  }
  const results = await Promise.all(loads.map(async (load) => load.stop()));
  expect(results.every(({ sent }) => sent > SWITCHES * 10)).toBe(true);
  return results.flatMap(({ failures }) => failures);
}

async function up(at: { readonly cwd: string; readonly env?: object }, ...app: readonly string[]) {
  const { child, pid } = await meshUp(at, ...app);
  expect(pid).toBe(child.pid);
  return child;
}

/** Resolves once the runtime serves again that was to be replaced. */
async function failToUpgrade(world: MeshWorld, control: ControlClient): Promise<void> {
  const { startedAt } = await control.info();
  // It ends without having read that it may go on.
  const script = world.file('ends.mjs');
  writeFileSync(
    script,
    `import { writeSync } from 'node:fs';
     writeSync(3, \`ready \${process.pid}\\n\`);
     setTimeout(() => process.exit(1), 1_000);`,
  );
  await control.upgrade({ program: [process.execPath, script] });
  await eventually(async () => expect((await control.info()).startedAt).not.toBe(startedAt));
}

describe('mesh upgrade', () => {
  it.each([
    ['settings', 'mesh.toml', 'ports = 80', 'did you mean port?'],
    ['a certificate', 'key.pem', 'half of a key', 'contains no PEM private key'],
  ])('reports that a new runtime cannot use %s, and the old one keeps running', async (...row) => {
    const [, file, content, message] = row;
    await using world = await meshWorld();
    const at = { cwd: world.file('.') };
    await configure(world);
    const child = await up(at);
    writeFileSync(world.file(file), content);
    const { exitCode, stdout } = await mesh(['upgrade', '--json', '--home', world.home], at);
    expect([exitCode, JSON.parse(stdout)]).toMatchObject([
      1,
      {
        error: {
          code: 'MESH_ERR_CLI_UPGRADE',
          message: expect.stringContaining(message) as string,
        },
      },
    ]);
    expect(await connectControl(world.home).info()).toMatchObject({ pid: child.pid });
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  // The specs above also keep the old runtime after the new one has failed.
  it(
    'fails no request when a new runtime exits before it serves',
    { ...needs('openssl'), ...NIGHTLY },
    async () => {
      await using world = await meshWorld();
      const ports = await configure(world);
      const at = { cwd: world.file('.') };
      const child = await up(at);
      const control = connectControl(world.home);
      await switchVersion(world, control, '1.0.0');
      const before = await instancesOf(control);
      // The one that goes on has replaced another one itself.
      expect(await mesh(['upgrade'], at)).toMatchObject({ exitCode: 0 });
      const { pid } = await control.info();
      const loads = LOADS.map((start) => start(ports));
      await failToUpgrade(world, control);
      expect(await control.info()).toMatchObject({ pid });
      const results = await Promise.all(loads.map(async (load) => load.stop()));
      expect(results.flatMap(({ failures }) => failures)).toEqual([]);
      expect(await mesh(['upgrade'], at)).toMatchObject({ exitCode: 0 });
      await eventually(async () => expect(await instancesOf(control)).toEqual(before));
      const answer = await fetch(`http://127.0.0.1:${ports.own}/hello/`);
      expect(await answer.text()).toBe('1.0.0\n');
      expect(await end(child, 'SIGTERM')).toBe(0);
    },
  );

  it('fails no new connection to a service address', async () => {
    await using world = await meshWorld();
    const at = { cwd: world.file('.') };
    await configure(world);
    const child = await up(at);
    await switchVersion(world, connectControl(world.home), '1.0.0');
    const port = Number(readFileSync(`${world.home}/services/hello`, 'utf8'));
    const call = async () => {
      const socket = connect(port, '127.0.0.1');
      // Some connections have been accepted but are still silent when the old runtime closes.
      setTimeout(() => socket.write('GET / HTTP/1.0\r\n\r\n'), 50);
      return (await text(socket).catch(String)).split('\r\n')[0];
    };
    const calls = [];
    const timer = setInterval(() => calls.push(call()), 10);
    try {
      for (let turn = 0; turn < 2; turn++) {
        expect(await mesh(['upgrade'], at)).toMatchObject({ exitCode: 0 });
        const enough = calls.length + 50;
        await until(() => calls.length > enough);
      }
    } finally {
      clearInterval(timer);
    }
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['HTTP/1.1 200 OK']));
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  it('does not deploy the app of `mesh up` again when a new runtime has failed', async () => {
    await using world = await meshWorld();
    const at = { cwd: world.file('.') };
    await configure(world);
    const write = (name: string, answer: string): void =>
      writeFileSync(
        world.file(name),
        `import { createServer } from 'node:http';
         createServer((_, response) => response.end('${answer}')).listen(process.env.PORT, '127.0.0.1');`,
      );
    write('hello.mjs', 'first');
    const child = await up(at, 'hello', 'hello.mjs');
    const control = connectControl(world.home);
    const deployments = async (): Promise<readonly string[]> =>
      (await control.history('hello')).map(({ outcome }) => outcome);
    await eventually(async () => expect(await deployments()).toEqual(['succeeded']));
    write('hello.mjs', 'changed');
    await failToUpgrade(world, control);
    // Another one would have begun before it.
    write('other.mjs', 'second');
    expect(await mesh(['run', 'hello', 'other.mjs'], at)).toMatchObject({ exitCode: 0 });
    expect(await deployments()).toEqual(['succeeded', 'succeeded']);
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  it('answers a request that waits for an instance which only the new runtime starts', async () => {
    await using world = await meshWorld();
    const at = { cwd: world.file('.') };
    const { own } = await configure(world);
    let isOpen = true;
    await using gate = createServer((socket) => socket.on('error', () => {}).end(`${isOpen}`));
    await once(gate.listen(0, '127.0.0.1'), 'listening');
    const binary = world.file('gated.mjs');
    writeFileSync(
      binary,
      `import { createServer } from 'node:http';
       import { connect } from 'node:net';
       import { text } from 'node:stream/consumers';
       import { setTimeout } from 'node:timers/promises';
       while ((await text(connect(${gate.address().port}, '127.0.0.1'))) !== 'true') await setTimeout(100);
       createServer((_, response) => response.end('hello')).listen(process.env.PORT, '127.0.0.1');`,
    );
    const child = await up(at);
    const control = connectControl(world.home);
    // As long as a busy machine may take.
    const manifest = { health: { startTimeoutMs: 300_000, stableMs: 0 } };
    const digest = await world.spore({ version: '1.0.0', binary, manifest });
    const { generation } = await control.run({ app: 'hello', digest, min: 1, max: 1 });
    await deploymentOf(control, 'hello', generation);
    isOpen = false;
    process.kill((await instancesOf(control))[0], 'SIGKILL');
    await eventually(async () => expect((await control.status('hello')).endpoints).toEqual([]));
    // The edge asks for the body once it has the request.
    const headers = { expect: '100-continue', 'content-length': 1 };
    const asked = request({
      host: '127.0.0.1',
      port: own,
      path: '/hello/',
      method: 'POST',
      headers,
      agent: false,
    });
    const answered = once(asked, 'response');
    await once(asked, 'continue');
    asked.end('!');
    expect(await mesh(['upgrade'], at)).toMatchObject({ exitCode: 0 });
    isOpen = true;
    expect(await text((await answered)[0])).toBe('hello');
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  it('unlocks the state directory when the old runtime dies before systemd knows the new one', async () => {
    await using world = await meshWorld();
    await configure(world);
    // The runtime that calls it dies instead of telling.
    const script = `#!/bin/sh\ncase $1 in MAINPID=*) echo "\${1#*=}" > pid; kill -9 $PPID; esac\n`;
    writeFileSync(world.file('systemd-notify'), script, { mode: 0o755 });
    const env = { NOTIFY_SOCKET: 'socket', PATH: `${world.file('.')}:${process.env.PATH}` };
    const at = { cwd: world.file('.') };
    const control = connectControl(world.home);
    const first = await up({ ...at, env });
    await switchVersion(world, control, '1.0.0');
    const before = await instancesOf(control);
    // All who write to its output have ended.
    const closed = once(first, 'close');
    first.stdout.resume();
    await control.upgrade({ program: [process.execPath, MESH_MAIN] });
    await closed;
    expect(readFileSync(world.file('pid'), 'utf8')).toMatch(/^\d+\n$/);
    const third = await up(at);
    await eventually(async () => expect(await instancesOf(control)).toEqual(before));
    expect(await end(third, 'SIGTERM')).toBe(0);
  });

  it('is refused while another upgrade is in progress', async () => {
    await using world = await meshWorld();
    const at = { cwd: world.file('.') };
    await configure(world);
    const child = await up(at);
    const script = world.file('waits.mjs');
    const started = world.file('pid');
    writeFileSync(
      script,
      `import { writeFileSync } from 'node:fs';
       writeFileSync(${JSON.stringify(started)}, String(process.pid));
       setTimeout(() => process.exit(1), 60_000);`,
    );
    const first = connectControl(world.home).upgrade({ program: [process.execPath, script] });
    const refused = expect(first).rejects.toMatchObject({ code: 'MESH_ERR_CLI_UPGRADE' });
    await eventually(() => expect(readFileSync(started, 'utf8')).not.toBe(''));
    expect(await mesh(['upgrade'], at)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/another upgrade[^]*MESH_ERR_CLI_UPGRADE/i) as string,
    });
    process.kill(Number(readFileSync(started, 'utf8')));
    await refused;
    expect(await mesh(['upgrade'], at)).toMatchObject({ exitCode: 0 });
    expect(await end(child, 'SIGTERM')).toBe(0);
  });

  // The spec of the service manager below also switches a runtime with ACME certificates.
  const RUNTIMES = [
    ['a runtime whose edge has two processes', 2, false],
    ['a runtime with ACME certificates', 1, true],
  ];
  it.each(RUNTIMES.slice(0, repetitions(1, 2)))(
    'replaces %s under load without a failed request',
    needs('openssl', 'pebble'),
    async (...row) => {
      const [, threads, hasAcme] = row;
      await using world = await meshWorld();
      const ports = await configure(world, threads);
      await using acme = hasAcme ? await useAcme(world, ports) : undefined;
      const at = { cwd: world.file('.'), env: { ...acme?.env } };
      const child = await up(at);
      const failures = await failuresOf(world, ports, async () => {
        const { exitCode, stderr } = await mesh(['upgrade'], at);
        expect([exitCode, stderr]).toEqual([0, '']);
      });
      expect(failures).toEqual([]);
      // The process that was started first is the one to stop.
      expect(await end(child, 'SIGTERM')).toBe(0);
      expect(processesOf(homeIdOf(world.home))).toEqual([]);
    },
  );
});

/** Starts `mesh up` as a service manager does; `started` resolves to its process id once it has begun. */
function hold(world: MeshWorld, ports: Ports, env = {}, ...options: readonly string[]) {
  const command = [process.execPath, MESH_MAIN, 'up', ...options];
  const holder = spawn('python3', [HOLDER, `${ports.own},${ports.tls}`, ...command], {
    cwd: world.file('.'),
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const lines = createInterface({ input: holder.stdout })[Symbol.asyncIterator]();
  return {
    ended: once(holder, 'exit'),
    started: async (): Promise<number> => Number((await lines.next()).value),
  };
}

describe('a service manager that holds the sockets', needs('openssl', 'python3'), () => {
  it('finds the apps unchanged after a runtime failed to serve', async () => {
    await using world = await meshWorld();
    const ports = await configure(world);
    const adminPort = await freePort();
    const { started, ended } = hold(world, ports, {}, '--admin-port', `${adminPort}`);
    const control = connectControl(world.home);
    const serving = async (pid: number): Promise<void> =>
      eventually(async () => expect(await control.info()).toMatchObject({ pid }));
    const first = await started();
    await serving(first);
    await switchVersion(world, control, '1.0.0');
    const before = await instancesOf(control);
    process.kill(first, 'SIGKILL');
    // The next one has begun, and finds its port taken.
    await started();
    const other = createServer().listen(adminPort, '127.0.0.1');
    await once(other, 'listening');
    const third = await started();
    other.close();
    await serving(third);
    await eventually(async () => expect(await instancesOf(control)).toEqual(before));
    process.kill(third, 'SIGINT');
    await ended;
    expect(processesOf(homeIdOf(world.home))).toEqual([]);
  });

  it('has the mesh stop the apps when the server shuts down', async () => {
    await using world = await meshWorld();
    const ports = await configure(world);
    for (const tool of ['systemctl', 'systemd-notify'])
      writeFileSync(world.file(tool), '#!/bin/sh\necho stopping\n', { mode: 0o755 });
    const PATH = `${world.file('.')}:${process.env['PATH']}`;
    const { started, ended } = hold(world, ports, { PATH, NOTIFY_SOCKET: world.file('notify') });
    const control = connectControl(world.home);
    const first = await started();
    await eventually(() => control.info());
    await switchVersion(world, control, '1.0.0');
    const before = await instancesOf(control);
    process.kill(first, 'SIGTERM');
    const second = await started();
    const left = before.filter((pid) => existsSync(`/proc/${pid}`));
    await eventually(() => control.info());
    process.kill(second, 'SIGINT');
    await ended;
    expect(left).toEqual([]);
  });

  it('restarts the runtime under load without a failed request', needs('pebble'), async () => {
    await using world = await meshWorld();
    const ports = await configure(world, 2);
    await using acme = await useAcme(world, ports);
    const holder = hold(world, ports, acme.env);
    const control = connectControl(world.home);
    let pid = 0;
    const started = async (): Promise<void> => {
      pid = await holder.started();
      await eventually(async () => expect(await control.info()).toMatchObject({ pid }));
    };
    await started();
    const failures = await failuresOf(world, ports, async () => {
      process.kill(pid, 'SIGTERM');
      await started();
    });
    expect(failures).toEqual([]);
    process.kill(pid, 'SIGINT');
    await holder.ended;
    expect(processesOf(homeIdOf(world.home))).toEqual([]);
  });
});
