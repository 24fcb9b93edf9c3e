/** A mesh whose stdout and stderr lead nowhere serves on, and ends as one that is read. */
import { spawn, type StdioOptions } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { MESH_MAIN, end } from '../support/mesh/command.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { deploymentOf, meshWorld, type MeshWorld } from '../support/mesh/world.ts';
import { until } from '../support/until.ts';

/** Serves one instance; `command` has the program and its first arguments. */
async function served(at: MeshWorld, command: readonly string[], stdio: StdioOptions) {
  const digest = await at.spore({ version: '1.0.0' });
  const [program = '', ...args] = command;
  const env = { PATH: process.env['PATH'], MESH_HOME: at.home, MESH_LOG: 'debug' };
  const child = spawn(program, args, { stdio, env });
  const control = connectControl(at.home);
  await until(() => control.info().then(Boolean, () => false), 'the mesh answers');
  const plan = await control.run({ app: 'hello', digest, min: 1, max: 1 });
  await deploymentOf(control, 'hello', plan.generation);
  expect(processesOf(homeIdOf(at.home))).toHaveLength(1);
  return { child, control };
}

const UP = [process.execPath, MESH_MAIN, 'up', '--port', '0', '--nodes', '1', '--json'];

describe('mesh up', () => {
  it.each([
    ['SIGTERM', 0],
    ['SIGINT', 130],
    ['SIGHUP', 129],
  ] as const)(
    'shuts down cleanly on %s after its output pipes were closed',
    async (signal, exitCode) => {
      await using at = await meshWorld();
      const { child, control } = await served(at, UP, ['ignore', 'pipe', 'pipe']);
      child.stdout?.destroy();
      child.stderr?.destroy();
      await control.restart('hello');
      await until(async () => (await control.info()).logFailure !== undefined, 'it has found out');
      expect(await end(child, signal)).toBe(exitCode);
      expect(processesOf(homeIdOf(at.home))).toEqual([]);
    },
  );

  it('serves without a log on a full disk, reports that, and shuts down cleanly', async () => {
    await using at = await meshWorld();
    const full = openSync('/dev/full', 'w');
    const { child, control } = await served(at, UP, ['ignore', full, full]);
    closeSync(full);
    expect((await control.info()).logFailure).toMatchObject({ code: 'ENOSPC' });
    expect(await end(child, 'SIGTERM')).toBe(0);
    expect(processesOf(homeIdOf(at.home))).toEqual([]);
  });

  it('shuts down cleanly when its terminal is closed', async () => {
    await using at = await meshWorld();
    const command = ['script', '-qec', UP.join(' '), '/dev/null'];
    const { child, control } = await served(at, command, 'ignore');
    child.kill('SIGKILL');
    await until(
      () =>
        control.info().then(
          () => false,
          () => true,
        ),
      'the mesh has ended',
    );
    await until(() => processesOf(homeIdOf(at.home)).length === 0, 'nothing is left');
  });
});
