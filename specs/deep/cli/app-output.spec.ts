/** The commands show what an app printed when it ran its release command or failed to start. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { readDependencies, recordDependencies } from '../../../runtime/workload/dependencies.fs.ts';
import { end, mesh, meshUp, startMeshCommand, watchStderr } from '../../support/mesh/command.ts';
import { deploy, meshWorld } from '../../support/mesh/world.ts';
import { needs } from '../../support/needs.ts';

it.each([[[]], [['--detach']]])('`mesh run` %j prints the release output', async (flags) => {
  await using world = await meshWorld();
  const socket = await serveControl(await world.start({ nodes: 1 }), { home: world.home });
  const release = ['sh', '-c', 'echo tables: $((40 + 2)); echo slow: $((3 + 4)) >&2'];
  const digest = await world.spore({ version: '1.0.0', manifest: { release } });
  const args = ['run', 'hello', digest, '--home', world.home, ...flags];
  const { exitCode, stdout, stderr } = await mesh(args, { cwd: world.file('.') }).finally(() =>
    socket.close(),
  );
  expect([exitCode, stdout.includes('tables')]).toEqual([0, false]);
  expect(stderr).toMatch(/^ +tables: 42\n +slow: 7$/m);
});

const REASON = /hello: .*code 3.*cannot open table 42/;
/** After SIGUSR2, the command's monotonic clock is ahead by the three minutes for which a restore waits. */
const SKIP_WAIT = `const now = performance.now.bind(performance);
process.on('SIGUSR2', () => (performance.now = () => now() + 180_000));`;

it(
  '`mesh restore` prints why it is waiting for an app, and exits with that reason',
  needs('restic'),
  async () => {
    await using world = await meshWorld();
    const original = await world.start({ nodes: 1 });
    const binary = world.file('picky.mjs');
    writeFileSync(
      binary,
      `import { existsSync } from 'node:fs';
    import { createServer } from 'node:http';
    if (existsSync(process.env.MESH_DATA_DIR + '/broken')) {
      console.error('cannot open table 42');
      process.exit(3);
    }
    createServer((_, response) => response.end()).listen(process.env.PORT, '127.0.0.1');`,
    );
    const digest = await world.spore({ version: '1.0.0', binary, manifest: { data: true } });
    await deploy(original, digest, { min: 1, max: 1 });
    writeFileSync(`${world.home}/data/hello/broken`, '');
    const dependencies = new Map([['hello', ['db']]]);
    await recordDependencies(world.home, dependencies);
    await original.backup({ target: world.file('vault'), variables: { RESTIC_PASSWORD: 'words' } });
    await original.stop();

    const options = { cwd: world.file('.'), env: { MESH_HOME: world.file('new') } };
    const up = await meshUp(options, '--port', '0', '--nodes', '1');
    writeFileSync(world.file('skip-wait.cjs'), SKIP_WAIT);
    const env = { ...options.env, NODE_OPTIONS: `--require "${world.file('skip-wait.cjs')}"` };
    const restore = startMeshCommand(['restore', './vault'], { ...options, env, stdin: 'pipe' });
    try {
      restore.stdin.end('words');
      const printed = watchStderr(restore);
      const closed = once(restore, 'close');
      expect([await printed('table 42'), restore.exitCode]).toEqual([
        expect.stringMatching(REASON),
        null,
      ]);

      restore.kill('SIGUSR2');
      await closed;
      const lastLine = (await printed('')).trimEnd().split('\n').at(-1);
      expect([restore.exitCode, lastLine]).toEqual([1, expect.stringMatching(REASON)]);
      expect(readDependencies(world.file('new'))).toEqual(dependencies);
    } finally {
      if (restore.exitCode === null) await end(restore, 'SIGKILL');
      await end(up.child, 'SIGTERM');
    }
  },
);
