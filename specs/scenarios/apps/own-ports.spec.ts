/** Programs that listen at a port of their own, whatever PORT says. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { listeningPorts } from '../../../runtime/workload/process/tcp-listeners.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { needs } from '../../support/needs.ts';
import { put, scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';

// Probe without our own code, so that a bug in it fails these specs instead of skipping them.
const user = process.getuid?.() === 0 ? '' : '--user --map-current-user';
const probe = spawnSync('sh', [
  '-c',
  `command -v pasta && unshare --net ${user} test -w /dev/net/tun`,
]);
const missing = 'pasta cannot run (allow namespaces and /dev/net/tun)';
const NEEDS_NETWORK =
  probe.status === 0
    ? needs('prlimit', 'a raisable limit')
    : { skip: true, meta: { needs: missing }, ...needs('pasta') };

/** It answers `/PORT` with what that port of its loopback says. */
const program = (reply: string, listen: string, manifest = {}) => ({
  'mesh.json': JSON.stringify({ health: { stableMs: 0, startTimeoutMs: 120_000 }, ...manifest }),
  'server.js': `
    const http = require('node:http');
    const server = http.createServer(({ url }, response) => {
      if (url === '/') return response.end('${reply}');
      fetch('http://127.0.0.1:' + url.slice(1)).then((one) => one.text(), () => 'nobody').then((text) => response.end(text));
    });
    ${listen};`,
});

async function serve(port: number, reply: string) {
  const server = createServer((_, response) => response.end(reply)).listen(port, '127.0.0.1');
  await once(server, 'listening');
  return { [Symbol.dispose]: () => void server.close().closeAllConnections() };
}

let world: AppWorld;
beforeAll(async () => void (world = await appWorld()));
afterAll(() => world[Symbol.asyncDispose]());

describe('a program that listens on a fixed port', () => {
  it('is served, and replaced by its next version without a failed request', async () => {
    const listen = `server.listen(${await freePort()}, '127.0.0.1')`;
    await world.deploy('shop', program('one', listen));
    const answers = new Set<string>();
    const deployed = world.deploy('shop', program('two', listen));
    const asked = until(
      async () => answers.add(await world.ask('shop')).has('two'),
      'the new version',
    );
    await Promise.all([deployed, asked]);
    expect([...answers]).toEqual(['one', 'two']);
  });

  it('is not retried in a network namespace if it fails its health check', async () => {
    const listen = `server.removeAllListeners('request').on('request', (_, response) => response.writeHead(500).end());
      process.on('SIGTERM', () => process.exit(0));
      server.listen(process.env.PORT, '127.0.0.1')`;
    world.put('sick', program('', listen, { health: { startTimeoutMs: 3_000 } }));
    const { stderr } = await world.run('run', 'sick', 'sick');
    expect(stderr).toContain('passed no health check in time');
    expect(stderr).not.toContain('namespace');
    await world.run('stop', 'sick');
  });

  it(
    'is not mistaken for a daemon when it exits in a network namespace',
    NEEDS_NETWORK,
    async () => {
      world.put('quit', program('', ''));
      const { stderr } = await world.run('run', 'quit', 'quit');
      expect(stderr).toContain('retrying in its own network namespace');
      expect(stderr).toContain('failed: The process exited with code 0.');
      await world.run('stop', 'quit');
    },
  );

  it('is served on ::1', needs('ipv6'), async () => {
    await world.deploy('six', program('six', `server.listen(process.env.PORT, '::1')`));
    expect(await world.ask('six')).toBe('six');
  });

  it('is reached at PORT once it also listens there', async () => {
    const side = `http.createServer(({ url }, response) => {
      if (url === '/go') server.listen(process.env.PORT, '127.0.0.1');
      response.end('side');
    }).listen(${await freePort()}, '127.0.0.1')`;
    await world.deploy('late', program('app', side));
    expect(await world.ask('late', '/go')).toBe('side');
    await until(async () => (await world.ask('late')) === 'app', 'the app itself');
  });

  it.each([
    [
      'for its metrics, and is served at PORT',
      (port) =>
        program(
          'mine',
          `http.createServer((_, response) => response.end('side')).listen(${port}, () => server.listen(process.env.PORT))`,
        ),
    ],
    ['that is already in use', (port) => program('mine', `server.listen(${port}, '127.0.0.1')`)],
    [
      'that it does not declare',
      (port) => program('mine', `server.on('error', () => {}).listen(${port})`),
    ],
    ['that its manifest names', (port) => program('mine', `server.listen(${port})`, { port })],
  ])('gets a port %s', NEEDS_NETWORK, async (_, filesFor) => {
    const port = await freePort();
    using _other = await serve(port, 'other');
    await world.deploy(`app-${port}`, filesFor(port));
    expect(await world.ask(`app-${port}`)).toBe('mine');
  });

  it(
    'reaches the server from its network namespace, outlives the runtime, and leaves nothing behind',
    NEEDS_NETWORK,
    async () => {
      const [port, database] = [await freePort(), await freePort()];
      using _other = await serve(port, 'other');
      using _database = await serve(database, 'rows');
      await world.deploy('apart', program('mine', `server.listen(${port})`));
      expect(await world.ask('apart', `/${database}`)).toBe('rows');
      const pid = await world.pidOf('apart');
      await world.restart('SIGKILL');
      expect(await world.ask('apart', `/${database}`)).toBe('rows');
      expect(await world.pidOf('apart')).toBe(pid);

      let later = 9_300 + (port % 600);
      while (listeningPorts().has(later)) later++;
      using _later = await serve(later, 'later');
      await until(
        async () => (await world.ask('apart', `/${later}`)) === 'later',
        'a port that opened later',
      );

      const { port: forwarded } = (await world.mesh().control.ps()).find(
        ({ app }) => app === 'apart',
      );
      expect(listeningPorts().has(forwarded)).toBe(true);
      await world.run('stop', 'apart');
      await until(() => !listeningPorts().has(forwarded), 'the end of what forwards its port');
    },
  );
});

it.each([
  ['127.0.0.53', ['192.0.2.53', 'fe80::1%2', '127.0.0.1'], ['192.0.2.53']],
  ['127.0.0.53', [], ['169.254.2.3']],
  ['127.0.0.1', ['192.0.2.53'], ['169.254.2.3']],
  ['192.0.2.1', ['192.0.2.53'], ['192.0.2.1']],
])(
  'chooses name servers if the server has %s, and systemd-resolved %j',
  needs('root', 'pasta'),
  (own, upstream, expected) => {
    const listOf = (servers) => servers.map((one) => `nameserver ${one}\n`).join('');
    using folder = scratch();
    put(folder.path, { own: listOf([own]), 'run/systemd/resolve/resolv.conf': listOf(upstream) });
    const module = import.meta.resolve('../../../runtime/workload/process/own-network.ts');
    const code = `const { openNetwork } = await import('${module}');
    using network = await openNetwork('1000', { inward: [], outward: [] }, process.cwd());
    const [file, ...args] = [...network.enter('/').flat(), 'cat', '/etc/resolv.conf'];
    (await import('node:child_process')).execFileSync(file, args, { stdio: 'inherit' });`;
    const setup = 'mount --bind own /etc/resolv.conf && mount --bind run /run && exec "$@"';
    // pasta exits with the pid namespace.
    const apart = ['--net', '--pid', '--fork', '--mount-proc', 'sh', '-c', setup, 'sh'];
    const options = { cwd: folder.path, encoding: 'utf8' } as const;
    const { stdout, stderr } = spawnSync(
      'unshare',
      [...apart, process.execPath, '-e', code],
      options,
    );
    expect(stdout.match(/(?<=nameserver ).*/g), stderr).toEqual(expected);
  },
);

it('reports why pasta failed on a server without a default route', needs('root', 'pasta'), () => {
  const module = import.meta.resolve('../../../runtime/workload/process/own-network.ts');
  const code = `const { openNetwork } = await import('${module}');
    await openNetwork('1000', { inward: [], outward: [] }, null).catch(({ code, message }) => console.log(code, message));`;
  // Without this capability, as in many containers, pasta cannot create its tun device.
  const limited = ['--net', 'setpriv', '--bounding-set=-net_admin', process.execPath, '-e', code];
  expect(spawnSync('unshare', limited, { encoding: 'utf8' }).stdout).toMatch(
    /^MESH_ERR_PROCESS_SPAWN_FAILED .*\b(tun|TUNSETIFF)\b/,
  );
});

it("reports why the routes of an image's network failed", needs('root', 'pasta'), () => {
  using folder = scratch();
  writeFileSync(folder.file('ip'), '#!/bin/sh\necho No such table >&2; exit 1', { mode: 0o755 });
  const module = import.meta.resolve('../../../runtime/workload/process/own-network.ts');
  const code = `const { openNetwork } = await import('${module}');
    await openNetwork('1000', { inward: [], outward: [] }, null, true).catch(({ message }) => console.log(message));`;
  const apart = ['--net', '--pid', '--fork', '--mount-proc', process.execPath, '-e', code];
  const env = { PATH: `${folder.path}:${process.env.PATH}` };
  const { stdout, stderr } = spawnSync('unshare', apart, { encoding: 'utf8', env });
  expect(stdout, stderr).toMatch(/ip reported: No such table$/m);
});

it(
  'keeps a namespace whose setup takes longer than the timeout of one tool',
  needs('root', 'pasta'),
  () => {
    const module = import.meta.resolve('../../../runtime/workload/process/own-network.ts');
    const code = `const { openNetwork } = await import('${module}');
    using network = await openNetwork('1000', { inward: [], outward: [] }, null);
    await (await import('node:timers/promises')).setTimeout(10_500);
    const [file, ...args] = [...network.enter('/').flat(), 'echo', 'entered'];
    (await import('node:child_process')).execFileSync(file, args, { stdio: 'inherit' });`;
    const apart = ['--net', '--pid', '--fork', '--mount-proc', process.execPath, '-e', code];
    const { stdout, stderr } = spawnSync('unshare', apart, { encoding: 'utf8' });
    expect(stdout, stderr).toBe('entered\n');
  },
);
